"""Two-phase commit's messages, log records, and what a node remembers of a transaction and of a
key; capray/policies/write_all/replica.py uses them.

Decides: nothing; the protocol is there. Sources: Gray 1978, 5.8.3.3; Bernstein, Hadzilacos and
Goodman 1987, 7.4 (which record when); Mohan, Lindsay and Obermarck 1986 (presumed abort: no record
of an abort need be synced, and a commit is remembered until all confirm it).
"""

from __future__ import annotations

from collections import deque
from typing import Any

import msgspec

from capray.replica import ACK, WRITE, Message, messages_in

Tid = tuple[int, int, int]  # coordinator, its request, attempt
# the coordinator's clock at the request, coordinator, request: smaller is older
Age = tuple[int, int, int]
WAITING, PREPARING, DECIDED, LOGGED = range(4)


class OfWrite(Message, frozen=True):
    """About one attempt to write."""

    tid: Tid


class OfKey(OfWrite, frozen=True):
    """The same, with the key that it is to write."""

    key: str


class Prepare(OfWrite, frozen=True):
    """Lock the key for this write and vote.  Also the participant's record of having voted yes."""

    kind = WRITE
    age: Age
    key: str
    value: Any


class Vote(OfWrite, frozen=True):
    """Yes: locked and logged, the key's version here being `version`. No: it gave way to an older
    write, or was refused."""

    kind = ACK
    yes: bool
    version: int


class Commit(OfKey, frozen=True):
    """The decision.  Also a participant's record of it."""

    kind = WRITE
    version: int


class Confirm(OfWrite, frozen=True):
    """The participant has applied and logged the commit."""

    kind = ACK


class Abort(OfKey, frozen=True):
    """The decision.  Also a participant's record of it, which need not be synced."""


class Inquire(OfKey, frozen=True):
    """A participant in doubt asks what became of the write."""


class Decision(OfKey, frozen=True):
    """The coordinator's commit record: once synced, the write has happened. To itself as a message:
    it is synced."""

    kind = WRITE
    value: Any
    version: int


MESSAGES = messages_in(__name__)  # what follows is written down, and not sent


class End(OfWrite, frozen=True):
    """The coordinator's record that all have confirmed: it may forget."""


class Refusal(OfWrite, frozen=True):
    """A participant's record that it will never vote yes on this write."""


class Transaction(msgspec.Struct):
    """A coordinator's write. `missing`: bits of the nodes whose vote, later whose confirmation, is
    awaited."""

    request: int
    key: str
    value: Any
    age: Age
    attempt: int = 0
    phase: int = WAITING
    missing: int = 0
    version: int = 0
    answered: bool = False
    told_at: int = 0


class Row(msgspec.Struct, eq=False):
    """A key on one node: what is committed, who holds the lock, who waits."""

    value: Any = None
    version: int = 0
    tid: Tid | None = None  # whose write `value` is
    superseded: tuple[Any, ...] = ()  # what it replaced
    holder: Tid | None = None
    age: Age = (0, 0, 0)  # the holder's
    pending: Any = None  # the holder's value
    reads: list[int] = []  # this node's clients
    older: list[Prepare] = []  # older than the holder, from other coordinators
    # this node's own, which hold nothing yet
    queue: deque[Transaction] = msgspec.field(default_factory=deque)

    def take(self, tid: Tid, value: Any, version: int) -> None:
        self.superseded = () if self.value is None else (self.value,)
        self.value, self.version, self.tid = value, version, tid

    def lock(self, tid: Tid, age: Age, value: Any) -> None:
        self.holder, self.age, self.pending = tid, age, value

    def forget(self, tid: Tid) -> None:
        """An older write does not wait here any more."""
        self.older = [each for each in self.older if each.tid != tid]

    def unlock(self) -> None:
        self.holder, self.pending = None, None
