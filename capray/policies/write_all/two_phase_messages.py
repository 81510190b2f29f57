"""The messages, log records and in-memory state of two-phase commit.

The protocol itself is in `replica.py`. The records follow Gray 1978 (section 5.8.3.3) and
Bernstein, Hadzilacos and Goodman 1987 (section 7.4). With presumed abort (Mohan, Lindsay and
Obermarck 1986), an abort record need not be synced, and the coordinator remembers a commit until
every participant has acknowledged it.
"""

from collections import deque
from typing import Any

import msgspec

from capray.replica import ACK, WRITE, Message, messages_in

Tid = tuple[int, int, int]  # a transaction id: (coordinator, request id, attempt)
# A transaction's age is (the coordinator's clock at the request, coordinator, request id). A
# smaller value is older.
Age = tuple[int, int, int]
WAITING, PREPARING, DECIDED, LOGGED = range(4)


class OfWrite(Message, frozen=True):
    """The base class of messages and log records about one attempt to write."""

    tid: Tid


class OfKey(OfWrite, frozen=True):
    """The base class of messages that also name the key to be written."""

    key: str


class Prepare(OfWrite, frozen=True):
    """The request to lock a key and vote on a write. A participant logs this message as its yes
    vote.
    """

    kind = WRITE
    age: Age
    key: str
    value: Any


class Vote(OfWrite, frozen=True):
    """A participant's vote on a write.

    `version` is the participant's current version of the key in a yes vote, and 0 in a no vote.

    A yes vote means that the key is locked and the write is logged. A no vote means that an older
    write holds the lock, or that the participant has refused the write.
    """

    kind = ACK
    yes: bool
    version: int


class Commit(OfKey, frozen=True):
    """The decision to commit a write. A participant also logs this message."""

    kind = WRITE
    version: int


class Confirm(OfWrite, frozen=True):
    """A participant's acknowledgement that it has applied and logged a commit."""

    kind = ACK


class Abort(OfKey, frozen=True):
    """The decision to abort a write. A participant logs this message without syncing it."""


class Inquire(OfKey, frozen=True):
    """The request of a participant in doubt for the decision about a write."""


class Decision(OfKey, frozen=True):
    """The coordinator's commit record. The write is committed as soon as this record is synced."""

    kind = WRITE
    value: Any
    version: int


MESSAGES = messages_in(__name__)  # The classes below are logged but never sent.


class End(OfWrite, frozen=True):
    """The coordinator's log record that every participant has acknowledged a commit."""


class Refusal(OfWrite, frozen=True):
    """A participant's log record that it will never vote yes on a write."""


class Transaction(msgspec.Struct):
    """The coordinator's state of one write.

    `missing` is a bit mask of the nodes whose vote, or later whose acknowledgement, is outstanding.
    """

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
    """The state of one key on one node: the committed value, the lock's holder and the waiters."""

    value: Any = None
    version: int = 0
    tid: Tid | None = None  # the transaction that wrote `value`
    superseded: tuple[Any, ...] = ()  # the value that `value` replaced
    holder: Tid | None = None
    age: Age = (0, 0, 0)  # the age of the lock's holder
    pending: Any = None  # the value that the lock's holder wants to write
    reads: list[int] = []  # the ids of local reads that wait for the lock
    older: list[Prepare] = []  # other coordinators' waiting writes, all older than the holder
    # This node's own writes that wait for the lock. They hold no lock on any node yet.
    queue: deque[Transaction] = msgspec.field(default_factory=deque)

    def take(self, tid: Tid, value: Any, version: int) -> None:
        self.superseded = () if self.value is None else (self.value,)
        self.value, self.version, self.tid = value, version, tid

    def lock(self, tid: Tid, age: Age, value: Any) -> None:
        self.holder, self.age, self.pending = tid, age, value

    def forget(self, tid: Tid) -> None:
        """Remove the write `tid` from the writes that wait for this key's lock."""
        self.older = [each for each in self.older if each.tid != tid]

    def unlock(self) -> None:
        self.holder, self.pending = None, None
