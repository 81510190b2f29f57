"""What the members of a replica set, and its drivers, say to each other.

Decides: the form of each command and of its answer.
May not know: when any is sent.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from capray.replica import ACK, READ, RESPONSE, WRITE, Message, messages_in

Position = tuple[int, int]  # in the oplog: a term, and the cluster time in microseconds
NOWHERE: Final = (0, 0)
FIRST: Final = (1, 0)  # the entry with which the set was initiated
NOBODY: Final = -1
PRIMARY, SECONDARY, ARBITER, UNKNOWN = "primary", "secondary", "arbiter", "unknown"
NOT_PRIMARY = "NotWritablePrimary"  # it did nothing
STEPPED_DOWN = "PrimarySteppedDown"  # it did, and cannot say whether that will last


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An entry of the oplog: the document as it is afterwards (None: deleted); without a key, a
    no-op. `write`: the session and number by which a retry is recognised."""

    at: Position
    key: str | None = None
    value: Any = None
    write: tuple[int, int] | None = None


class Question(Message, frozen=True):
    """`line` names the connection that it came by, `number` is repeated in each answer."""

    line: str
    number: int


class Answer(Message, frozen=True):
    """An answer, on the connection of its question."""

    line: str
    number: int


# ---- between members -----------------------------------------------------------------------------
class Heartbeat(Question, frozen=True):
    """replSetHeartbeat."""

    term: int
    leads: bool


class Status(Answer, frozen=True):
    """A heartbeat's answer. An elected member says PRIMARY, also before it takes writes."""

    term: int
    state: str
    last: Position
    progress: Progress
    committed: Position


class AskVote(Question, frozen=True):
    """replSetRequestVotes."""

    term: int
    last: Position
    dry_run: bool


class Vote(Answer, frozen=True):
    term: int
    granted: bool


class StepUp(Question, frozen=True):
    """replSetStepUp without a dry run; nobody waits for its answer."""

    term: int


class Fetch(Question, frozen=True):
    """A cursor on the oplog behind `after`, which the source keeps filling (exhaust)."""

    kind = READ
    term: int
    after: Position


class Batch(Answer, frozen=True):
    """What came behind `after`, and what the source says of itself with it."""

    kind = WRITE
    term: int
    after: Position
    entries: tuple[Entry, ...]
    committed: Position
    primary: int
    source: int

    @property
    def size(self) -> int:  # type: ignore[override]
        return 100 + 100 * len(self.entries)


class Diverged(Answer, frozen=True):
    """The source lacks the reader's last entry. `ends`: its own last one of each term."""

    term: int
    ends: tuple[Position, ...]


class Progress(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """How far a member has applied the oplog, and how much of it counts towards a majority."""

    member: int
    applied: Position = NOWHERE
    written: Position = NOWHERE
    durable: Position = NOWHERE


class Report(Question, frozen=True):
    """replSetUpdatePosition: of the sender, and of all whom it takes for alive."""

    kind = ACK
    term: int
    members: tuple[Progress, ...]


class Noted(Answer, frozen=True):
    """A report has arrived."""

    term: int


# ---- between a driver and a member ---------------------------------------------------------------
class Hello(Question, frozen=True):
    """Answered at once, then at each change, and after `every_us` without one; the first time
    after `first_us`."""

    client = True
    every_us: int
    first_us: int


class Greeting(Answer, frozen=True):
    """PRIMARY only of a member that takes writes; `term` stands for its electionId. `version`
    counts its changes (topologyVersion)."""

    kind = RESPONSE
    client = True
    state: str
    term: int
    version: int
    last_write: int


class Read(Question, frozen=True):
    """find. `after`: afterClusterTime."""

    kind = READ
    client = True
    key: str
    concern: str
    secondary_ok: bool
    after: int


class Write(Question, frozen=True):
    """A write of one document: `f` is that of a client's request. `after`: $clusterTime."""

    kind = WRITE
    client = True
    f: str
    key: str
    value: Any
    write: tuple[int, int] | None
    w: int | str
    j: bool
    wtimeout_us: int
    after: int


class Result(Answer, frozen=True):
    """What came of a command, in a history's terms; `time` is its operationTime."""

    kind = RESPONSE
    client = True
    outcome: str
    value: Any
    error: str | None
    time: int
    version: int


MESSAGES = messages_in(__name__)
