"""A orders all writes. Who has a lease answers reads from its copy."""

from typing import Any

from capray.replica import Activity, Message, Replica, Request

PATIENCE = 800_000  # microseconds that A waits for a silent machine
RENEW = 200_000  # so often a new lease is asked for


class Write(Message, frozen=True):
    origin: int  # whose client asked
    id: int
    key: str
    value: Any
    place: int = 0  # in A's order; 0: it has none yet


class Kept(Message, frozen=True):
    place: int


class Done(Message, frozen=True):
    id: int


class Renew(Message, frozen=True):
    asked: int


class Lease(Message, frozen=True):
    asked: int
    newest: tuple[Write, ...]  # all that A has


class Leases(Replica):
    name = "leases"
    claims = "regular"  # nobody reads what was overwritten
    has_leader = True
    MESSAGES = (Write, Kept, Done, Renew, Lease)

    def lease_ends(self, asked: int) -> int:
        """A lease has come just now, at self.elapsed. It was asked for
        at `asked`. When does it end, by the same clock?"""
        return self.elapsed + 5_000_000  # your turn

    def __init__(self, *about: Any) -> None:
        super().__init__(*about)
        self.data: dict[str, Write] = {}
        self.place = self.until = 0
        self.open: dict[int, tuple[Write, set[int]]] = {}
        self.waiting: set[int] = set()

    def on_request(self, request: Request) -> None:
        id, key = request.id, request.key
        if request.f == "write":
            self.waiting.add(id)
            self.send(0, Write(self.node, id, key, request.value))
        elif self.node == 0 or self.elapsed < self.until:
            self.when_synced(self.reply, id, "ok", self.peek(key))
        else:
            self.reply(id, "fail", error="no lease")

    def on_message(self, src: int, message: Any) -> None:
        if isinstance(message, Renew):
            lease = Lease(message.asked, tuple(self.data.values()))
            self.when_synced(self.send, src, lease)
        elif isinstance(message, Lease):
            for write in message.newest:
                self.keep(write)
            self.until = max(self.until, self.lease_ends(message.asked))
        elif isinstance(message, Write) and self.node == 0:
            self.order(message)
        elif isinstance(message, Write):
            self.keep(message)
            self.send(0, Kept(message.place))
        elif isinstance(message, Kept) and message.place in self.open:
            _, have_it = self.open[message.place]
            have_it.add(src)
            if len(have_it) == self.nodes:
                self.finish(message.place)
        elif isinstance(message, Done) and message.id in self.waiting:
            self.waiting.remove(message.id)
            self.reply(message.id, "ok")

    def order(self, new: Write) -> None:
        write = Write(
            new.origin, new.id, new.key, new.value, self.place + 1
        )
        self.keep(write)
        self.open[write.place] = write, set()
        self.persist(write)  # what follows waits for the disk
        self.send(0, Kept(write.place))
        self.send_all(tuple(range(1, self.nodes)), write)
        self.later(PATIENCE, self.finish, write.place)

    def finish(self, place: int) -> None:
        if place in self.open:
            write, _ = self.open.pop(place)
            self.send(write.origin, Done(write.id))

    def renew(self) -> None:
        self.send(0, Renew(self.elapsed))
        self.later(RENEW, self.renew)

    def keep(self, write: Write) -> None:
        older = self.data.get(write.key)
        self.place = max(self.place, write.place)
        if older is None or older.place < write.place:
            self.data[write.key] = write
            gone = (older.value,) if older else ()
            self.applied(write.key, write.value, (write.place,), gone)

    def on_start(self) -> None:
        self.role("leader" if self.node == 0 else "follower")
        if self.node:
            self.renew()

    def on_restart(self, journal: list[Write]) -> None:
        for write in journal:
            self.keep(write)
        self.on_start()

    def peek(self, key: str) -> Any:
        return self.data[key].value if key in self.data else None

    def describe_activity(self) -> Activity:
        return Activity(
            "asks for leases" if self.node else "orders all writes"
        )
