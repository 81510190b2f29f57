"""The first machine, A, orders all writes and answers all reads.
Where A is silent, the others answer a read from their copies."""

from typing import Any

from capray.replica import Activity, Message, Replica, Request


class Ask(Message, frozen=True):
    """A client's request, on its way to A. A read has no value."""

    id: int
    f: str
    key: str
    value: Any


class Answer(Message, frozen=True):
    id: int
    value: Any


class Copy(Message, frozen=True):
    place: int  # in A's order
    key: str
    value: Any


class Copies(Replica):
    name = "copies"
    claims = "linearizable"  # one truth: "Break it" holds it to that
    has_leader = True
    MESSAGES = (Ask, Answer, Copy)

    def __init__(self, *about: Any) -> None:
        super().__init__(*about)
        self.data: dict[str, Copy] = {}
        self.waiting: set[int] = set()
        self.place = 0

    def on_request(self, request: Request) -> None:
        self.waiting.add(request.id)
        self.send(0, Ask(request.id, request.f, request.key, request.value))
        self.later(500_000, self.give_up, request)  # microseconds

    def give_up(self, request: Request) -> None:
        if request.id not in self.waiting:
            return
        self.waiting.remove(request.id)
        if request.f == "read":
            self.reply(request.id, "ok", self.peek(request.key))
        else:
            self.reply(request.id, "info", error="A is silent")

    def on_message(self, src: int, message: Any) -> None:
        if isinstance(message, Copy):
            self.keep(message)
            self.persist(message)
        elif isinstance(message, Answer):
            if message.id in self.waiting:
                self.waiting.remove(message.id)
                self.reply(message.id, "ok", message.value)
        elif message.f == "read":
            answer = Answer(message.id, self.peek(message.key))
            self.when_synced(self.send, src, answer)
        else:
            copy = Copy(self.place + 1, message.key, message.value)
            self.keep(copy)
            self.persist(copy)  # what follows waits for the disk
            self.send_all(tuple(range(1, self.nodes)), copy)
            self.send(src, Answer(message.id, None))

    def keep(self, copy: Copy) -> None:
        older = self.data.get(copy.key)
        self.place = max(self.place, copy.place)
        if older is None or older.place < copy.place:
            self.data[copy.key] = copy
            gone = (older.value,) if older else ()
            self.applied(copy.key, copy.value, (copy.place,), gone)

    def on_start(self) -> None:
        self.role("leader" if self.node == 0 else "follower")

    def on_restart(self, journal: list[Copy]) -> None:
        for copy in journal:
            self.keep(copy)
        self.on_start()

    def peek(self, key: str) -> Any:
        return self.data[key].value if key in self.data else None

    def describe_activity(self) -> Activity:
        return Activity(
            "keeps a copy" if self.node else "orders all writes"
        )
