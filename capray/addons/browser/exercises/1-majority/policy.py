"""A value that every machine keeps, and none leads."""

from typing import Any

from capray.replica import Activity, Message, Replica, Request

Stamp = tuple[int, int]  # the larger is the newer: a count, a machine


class Ask(Message, frozen=True):
    id: int
    key: str


class Found(Message, frozen=True):
    id: int
    stamp: Stamp
    value: Any


class Tell(Message, frozen=True):
    id: int
    key: str
    stamp: Stamp
    value: Any


class Kept(Message, frozen=True):
    id: int


class Equals(Replica):
    name = "equals"
    claims = "linearizable"
    MESSAGES = (Ask, Found, Tell, Kept)

    def enough(self) -> int:
        """How many of the self.nodes machines must have answered."""
        return 1  # your turn

    def __init__(self, *about: Any) -> None:
        super().__init__(*about)
        self.data: dict[str, tuple[Stamp, Any]] = {}
        self.asked: dict[int, tuple[Request, list[Found]]] = {}
        self.told: dict[int, tuple[Any, set[int]]] = {}

    def on_request(self, request: Request) -> None:
        self.asked[request.id] = request, []
        for node in range(self.nodes):
            self.send(node, Ask(request.id, request.key))

    def on_message(self, src: int, message: Any) -> None:
        if isinstance(message, Ask):
            found = Found(message.id, *self.held(message.key))
            self.when_synced(self.send, src, found)
        elif isinstance(message, Tell):
            self.keep(message)
            self.persist(message)  # what follows waits for the disk
            self.send(src, Kept(message.id))
        elif isinstance(message, Found) and message.id in self.asked:
            request, answers = self.asked[message.id]
            answers.append(message)
            if len(answers) >= self.enough():
                del self.asked[message.id]
                self.tell(request, max(answers, key=lambda one: one.stamp))
        elif isinstance(message, Kept) and message.id in self.told:
            value, have_it = self.told[message.id]
            have_it.add(src)
            if len(have_it) >= self.enough():
                del self.told[message.id]
                self.reply(message.id, "ok", value)

    def tell(self, request: Request, newest: Found) -> None:
        stamp, value = newest.stamp, newest.value
        self.told[request.id] = (
            value if request.f == "read" else None,
            set(),
        )
        if request.f == "write":
            count, _ = max(stamp, self.held(request.key)[0])
            stamp, value = (count + 1, self.node), request.value
        tell = Tell(request.id, request.key, stamp, value)
        self.keep(tell)
        self.persist(tell)  # so no stamp is given twice
        for node in range(self.nodes):
            self.send(node, tell)

    def held(self, key: str) -> tuple[Stamp, Any]:
        return self.data.get(key, ((0, 0), None))

    def keep(self, tell: Tell) -> None:
        stamp, older = self.held(tell.key)
        if tell.stamp > stamp:
            self.data[tell.key] = tell.stamp, tell.value
            gone = () if older is None else (older,)
            self.applied(tell.key, tell.value, tell.stamp, gone)

    def on_restart(self, journal: list[Tell]) -> None:
        for tell in journal:
            self.keep(tell)

    def peek(self, key: str) -> Any:
        return self.held(key)[1]

    def describe_activity(self) -> Activity:
        return Activity("keeps a copy")
