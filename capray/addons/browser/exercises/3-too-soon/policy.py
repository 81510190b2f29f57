"""A keeps all data, in its memory and on its disk. The others ask A."""

from typing import Any

from capray.replica import Activity, Message, Replica, Request


class Ask(Message, frozen=True):
    id: int
    f: str
    key: str
    value: Any


class Answer(Message, frozen=True):
    id: int
    value: Any


class Keeper(Replica):
    name = "keeper"
    claims = "linearizable"
    has_leader = True
    MESSAGES = (Ask, Answer)

    def write(self, src: int, ask: Ask) -> None:
        """What a handler does after self.persist(...) waits until the
        disk has it; with sync=False nothing waits."""
        self.keep(ask)
        self.send(src, Answer(ask.id, None))  # your turn
        self.persist(ask)  # your turn

    def __init__(self, *about: Any) -> None:
        super().__init__(*about)
        self.data: dict[str, Any] = {}
        self.waiting: set[int] = set()
        self.writes = 0

    def on_request(self, request: Request) -> None:
        self.waiting.add(request.id)
        self.send(0, Ask(request.id, request.f, request.key, request.value))

    def on_message(self, src: int, message: Any) -> None:
        if isinstance(message, Answer):
            if message.id in self.waiting:
                self.waiting.remove(message.id)
                self.reply(message.id, "ok", message.value)
        elif message.f == "read":
            answer = Answer(message.id, self.peek(message.key))
            self.when_synced(self.send, src, answer)
        else:
            self.write(src, message)

    def keep(self, ask: Ask) -> None:
        gone = (self.data[ask.key],) if ask.key in self.data else ()
        self.data[ask.key] = ask.value
        self.writes += 1
        self.applied(ask.key, ask.value, (self.writes,), gone)

    def on_start(self) -> None:
        self.role("leader" if self.node == 0 else "follower")

    def on_restart(self, journal: list[Ask]) -> None:
        for ask in journal:
            self.keep(ask)
        self.on_start()

    @classmethod
    def placement(cls, key: str, nodes: int, settings: Any) -> tuple[int]:
        return (0,)

    def peek(self, key: str) -> Any:
        return self.data.get(key)

    def describe_activity(self) -> Activity:
        return Activity("asks A" if self.node else "keeps all data")
