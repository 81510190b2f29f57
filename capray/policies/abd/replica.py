"""The atomic register over majorities: Attiya, Bar-Noy and Dolev, JACM 1995; with many writers:
Lynch and Shvartsman, FTCS 1997.

Decides: which value of a key is the newest, by majorities: there is no leader, no election and no
failure detector.
May not know: who is reachable.

Each operation has two rounds, and each waits for a majority.
- A write asks for the largest tag, then stores its value with (tag + 1, own signature).
- A read asks for tags and values, then stores the largest back before it answers (`write_back`).
  Without that it is a regular register (Lamport, "On interprocess communication", 1986): a write
  that is under way, or was given up, is read and then not read any more.

So it is linearizable, and available on the side that holds a majority. Channels are reliable: what
a broken connection may have lost is sent again.

Both papers' writers do one thing at a time and never crash. These nodes' clients do many, and
restart. So that no tag is given twice:
- a node numbers its writes of a key above those that it has under way;
- a write is on its own disk before it is sent (Guerraoui and Levy, ICDCS 2004: the writer logs
  first);
- a node that has restarted signs with a new number as well: others may have read a write of its last
  life from its memory, and have kept it, before its disk had it.
All others too persist what they store before they acknowledge it, also where another operation has
brought it: what that writes down may still be on its way to the disk.

Of the two papers of 1995 and 1997 only abstracts were at hand: their phases are told as later
accounts have them (Attiya, "Robust simulation of shared memory: 20 years after", EATCS Bulletin
2010).
"""

from __future__ import annotations

from typing import Any

from mypy_extensions import mypyc_attr

from capray.policies.abd.messages import Ask, Newest, Store, Stored, Tag
from capray.policies.abd.settings import AbdSettings
from capray.replica import Doing, Replica, Request, majority

Held = tuple[Any, ...]  # a tag and the value that it orders
NOTHING: Held = ((0, 0), None)  # what a replica without a value holds
AGAIN_US = 100_000  # from the end of a connection to the next try


class PendingOperation:
    """A client's operation under way: the newest tag and value that have been seen, and who has
    answered the round."""

    __slots__ = ("answered", "f", "key", "storing", "tag", "value", "written")

    def __init__(self, f: str, key: str, written: Any, held: Held, me: int) -> None:
        self.f = f
        self.key = key
        self.written = written  # what it asks to write
        self.tag: Any = held[0]
        self.value = held[1]
        self.answered = 1 << me  # a bit for each node: a datagram may come twice
        self.storing = False


@mypyc_attr(allow_interpreted_subclasses=True)
class Abd(Replica):
    """A majority register; each node is a replica and coordinates its own clients' operations."""

    name = "abd"
    claims = (
        "CP: linearizable always (regular where reads do not write back); operations wait for a "
        "majority, so the minority's hang (Attiya, Bar-Noy, Dolev 1995)"
    )
    Settings = AbdSettings
    MESSAGES = (Ask, Newest, Store, Stored)

    def __init__(self, node: int, nodes: int, settings: Any, stream: Any) -> None:
        super().__init__(node, nodes, settings, stream)
        self.majority = majority(nodes)
        self.write_back: bool = settings.write_back
        self.peers = tuple(peer for peer in range(nodes) if peer != node)
        self.data: dict[str, Held] = {}
        self.numbers: dict[str, int] = {}  # by key, the number of this node's newest tag
        self.signature: Tag = (node,)  # what its tags end with
        self.running: dict[int, PendingOperation] = {}  # by request

    @classmethod
    def needs(cls, nodes: int, settings: Any) -> tuple[int | str, int | str]:
        return majority(nodes), majority(nodes)

    def peek(self, key: str) -> Any:
        return self.data.get(key, (None, None))[1]

    def doing(self) -> Doing:
        most = self.majority
        needed = f"{most} of {self.nodes} nodes"
        if not self.running:
            return Doing(f"answers when {needed} have answered it", reads=most, writes=most)
        newest = self.running[max(self.running)]
        asks = "store it" if newest.storing else "say what they hold"
        did = newest.answered.bit_count()
        says = f"{newest.f}s {newest.key}: {needed} must {asks}, {did} did"
        return Doing(says, self.peers, needs=most)

    def on_restart(self, journal: list[Any]) -> None:
        self.signature = (self.node, self.stream.below(1 << 32))
        for record in journal:
            self.data[record.key] = (record.tag, record.value)
        for key, (tag, value) in self.data.items():
            self.applied(key, value, tag)

    def on_request(self, request: Request) -> None:
        operation, key = request.id, request.key
        state = self.running[operation] = PendingOperation(
            request.f, key, request.value, self.data.get(key, NOTHING), self.node
        )
        if self.majority == 1:
            self.store(operation, state)
        self.send_all(self.peers, Ask(operation, key))

    def on_message(self, src: int, message: Any) -> None:
        what = type(message)
        if what is Ask:
            held = self.data.get(message.key, NOTHING)
            self.send(src, Newest(message.operation, held[0], held[1]))
        elif what is Newest:
            state = self.running.get(message.operation)
            if state is not None and not state.storing:
                state.answered |= 1 << src
                self.on_newest(message, state)
        elif what is Store:
            self.hold(message)
            self.when_synced(self.send, src, Stored(message.operation))
        else:
            self.on_stored(src, message.operation)

    def on_disconnected(self, peer: int) -> None:
        self.later(AGAIN_US, self.send_again, peer)

    def send_again(self, peer: int) -> None:
        """Ask a peer once more what it has not answered."""
        for operation, state in self.running.items():
            if state.answered >> peer & 1:
                continue
            if state.storing:
                self.send(peer, Store(operation, state.key, state.tag, state.value))
            else:
                self.send(peer, Ask(operation, state.key))

    def on_newest(self, message: Newest, state: PendingOperation) -> None:
        tag: Tag = message.tag
        if tag > state.tag:
            state.tag, state.value = tag, message.value
        if state.answered.bit_count() == self.majority:
            if self.write_back or state.f == "write":
                self.store(message.operation, state)
            else:
                self.answer(message.operation, state)

    def store(self, operation: int, state: PendingOperation) -> None:
        """A majority has answered: store the newest value, or a newer one."""
        key = state.key
        if state.f == "write":
            number = self.numbers[key] = 1 + max(state.tag[0], self.numbers.get(key, 0))
            state.tag, state.value = (number, *self.signature), state.written
        state.answered, state.storing = 0, True
        self.spread(Store(operation, key, state.tag, state.value))

    def spread(self, message: Store) -> None:
        """To this node's own replica without the network, then (what that writes down being on
        disk) to every other node over it."""
        self.hold(message)
        self.when_synced(self.on_stored, self.node, message.operation)
        self.send_all(self.peers, message)

    def hold(self, message: Store) -> None:
        key: str = message.key
        tag: Tag = message.tag
        held = self.data.get(key, NOTHING)
        newest: Tag = held[0]
        if tag > newest:
            self.data[key] = (tag, message.value)
            self.keep(message, held[1])
        elif tag != newest:
            self.applied(key, message.value, tag, late=True)

    def keep(self, message: Store, older: Any) -> None:
        """The value is the newest here: tell the record, and write it down before it is
        acknowledged."""
        self.applied(message.key, message.value, message.tag, () if older is None else (older,))
        self.persist(message)

    def on_stored(self, src: int, operation: int) -> None:
        state = self.running.get(operation)
        if state is None or not state.storing:
            return
        state.answered |= 1 << src
        if state.answered.bit_count() == self.majority:
            self.answer(operation, state)

    def answer(self, operation: int, state: PendingOperation) -> None:
        del self.running[operation]
        self.reply(operation, "ok", None if state.f == "write" else state.value)


@mypyc_attr(allow_interpreted_subclasses=True)
class AbdInMemory(Abd):
    """The same register without a journal and without a record of versions, as the baselines of
    `capray bench` have it."""

    name = "abd-in-memory"

    def keep(self, message: Store, older: Any) -> None:
        """Nothing to write down."""
