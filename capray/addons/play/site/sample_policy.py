"""A minimal policy, which the gallery's front page shows with its result in a network partition."""

from capray.replica import Message, Replica, Request


class Note(Message, frozen=True):
    key: str
    value: int


class Notes(Replica):
    MESSAGES = (Note,)

    def on_start(self) -> None:
        self.notes: dict[str, int] = {}

    def on_request(self, ask: Request) -> None:
        if ask.f == "write":
            note = Note(ask.key, ask.value)
            self.on_message(self.node, note)
            self.send_all(tuple(range(self.nodes)), note)
        self.reply(ask.id, "ok", self.notes.get(ask.key))

    def on_message(self, src: int, note: Note) -> None:
        self.notes[note.key] = note.value

    def peek(self, key: str) -> int | None:
        return self.notes.get(key)
