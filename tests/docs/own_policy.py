"""Asynchronous primary-copy replication (Stonebraker 1979): node 0 orders the writes, and every
node serves reads from its own replica."""

from typing import Annotated, Any

from msgspec import Meta, structs

from capray.replica import Message, Replica, Request, Settings


class Write(Message, frozen=True):
    origin: int  # The node that received the client's request.
    request: int
    key: str
    value: Any
    number: int = 0  # The sequence number from the primary, or 0 before the primary assigns it.


class PrimaryCopySettings(Settings, frozen=True):
    give_up_us: Annotated[
        int, Meta(description="how long a node waits for the primary to return a write")
    ] = 800_000


class PrimaryCopy(Replica):
    name = "primary-copy"
    claims = "reads succeed on every node but can be stale, and writes need the primary"
    has_leader = True
    Settings = PrimaryCopySettings
    MESSAGES = (Write,)

    def __init__(self, node: int, nodes: int, settings: Any, stream: Any) -> None:
        super().__init__(node, nodes, settings, stream)
        self.data: dict[str, Write] = {}
        self.waiting: set[int] = set()

    def on_start(self) -> None:
        self.role("leader" if self.node == 0 else "follower")

    def on_restart(self, journal: list[Any]) -> None:
        for write in journal:
            self.store(write)
        self.on_start()
        for peer in (peer for peer in range(self.nodes) if peer != self.node):
            self.connect(peer)

    def on_request(self, request: Request) -> None:
        if request.f == "read":  # Wait for the disk, so that a value once read is durable.
            self.when_synced(self.reply, request.id, "ok", self.peek(request.key))
        else:
            self.waiting.add(request.id)
            self.send(0, Write(self.node, request.id, request.key, request.value))
            self.later(self.settings.give_up_us, self.give_up, request.id)

    def give_up(self, request: int) -> None:
        if request in self.waiting:  # Otherwise the reply is already waiting for the disk.
            self.waiting.remove(request)
            self.reply(request, "info", error="no answer from the primary")

    def on_connected(self, peer: int) -> None:
        for write in self.data.values() if self.node == 0 else ():
            self.send(peer, write)  # Resend what the previous connection may have lost.

    def on_message(self, src: int, write: Any) -> None:
        if write.number == 0:  # Only the primary receives writes without a number.
            write = structs.replace(
                write, number=1 + max((known.number for known in self.data.values()), default=0)
            )
        self.store(write)
        # On the primary, the effects after this call wait until the disk has synced.
        self.persist(write, sync=self.node == 0)
        self.send_all(tuple(range(1, self.nodes)) if self.node == 0 else (), write)
        if write.origin == self.node and write.request in self.waiting:
            self.waiting.remove(write.request)
            self.cancel_later(self.give_up, write.request)
            self.reply(write.request, "ok")

    def store(self, write: Write) -> None:
        older = self.data.get(write.key)
        if older is None or older.number < write.number:
            self.data[write.key] = write
            self.applied(
                write.key, write.value, (write.number,), () if older is None else (older.value,)
            )

    def peek(self, key: str) -> Any:
        return self.data[key].value if key in self.data else None
