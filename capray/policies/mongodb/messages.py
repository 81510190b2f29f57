"""The messages between the members of a MongoDB replica set, and between drivers and members.

Every request is a `Question` and every response is an `Answer`. Both name their connection and
carry a sequence number, which connections.py uses to match a response to its request.
"""

from typing import Any, Final

import msgspec

from capray.replica import ACK, READ, RESPONSE, WRITE, Message, messages_in

Position = tuple[int, int]  # an oplog position: a term and a cluster time in microseconds
NOWHERE: Final = (0, 0)
FIRST: Final = (1, 0)  # the entry with which the set was initiated
NOBODY: Final = -1
PRIMARY, SECONDARY, ARBITER, UNKNOWN = "primary", "secondary", "arbiter", "unknown"
# The states of a member with an empty disk, before and after it has received the configuration.
STARTUP, STARTUP2 = "startup", "startup2"
QUIESCING = "ShutdownInProgress"  # the error with which a quiescing member answers hello
NOT_PRIMARY = "NotWritablePrimary"  # the member rejected the command without executing it
STEPPED_DOWN = "PrimarySteppedDown"  # the command was executed but may be rolled back


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An oplog entry, which holds the new value of one document, or None if it was deleted.

    An entry without a key is a no-op. `write` holds the client and its transaction number, by which
    the primary recognizes a retried write.
    """

    at: Position
    key: str | None = None
    value: Any = None
    write: tuple[int, int] | None = None


class Question(Message, frozen=True):
    """A request on the connection named `line`. Each response to it repeats its `number`."""

    line: str
    number: int


class Answer(Message, frozen=True):
    """A response, which carries the connection name and the number of its request."""

    line: str
    number: int


# ---- between members -----------------------------------------------------------------------------
class Heartbeat(Question, frozen=True):
    """The command replSetHeartbeat. `leads` says whether the sender is the primary."""

    term: int
    leads: bool


class Status(Answer, frozen=True):
    """The response to a heartbeat. A new primary reports PRIMARY even during its catch-up."""

    term: int
    state: str
    last: Position
    progress: Progress
    committed: Position
    is_frozen: bool = False  # whether it refuses to stand after rs.stepDown() or rs.freeze()


class AskVote(Question, frozen=True):
    """The command replSetRequestVotes, with the candidate's term and last oplog position."""

    term: int
    last: Position
    dry_run: bool


class Vote(Answer, frozen=True):
    term: int
    granted: bool


class StepUp(Question, frozen=True):
    """The command replSetStepUp, which asks a secondary to call an election without a dry run.

    The sender does not wait for a response.
    """

    term: int


class Freeze(Question, frozen=True):
    """An operator's rs.freeze(), which keeps a secondary from standing. A `for_us` of 0 undoes it."""

    term: int
    for_us: int


class Fetch(Question, frozen=True):
    """A request for the oplog entries after `after`, as an exhaust cursor that streams batches."""

    kind = READ
    term: int
    after: Position


class Batch(Answer, frozen=True):
    """The oplog entries after position `after`, sent by a sync source.

    The batch also carries the sender's commit point, its primary and its own sync source.
    """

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
    """The response of a sync source whose oplog does not contain the reader's last entry.

    `ends` holds the source's last position in each term, from which the reader finds the common
    point.
    """

    term: int
    ends: tuple[Position, ...]


class Progress(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The oplog positions up to which a member has applied, written and journaled its entries."""

    member: int
    applied: Position = NOWHERE
    written: Position = NOWHERE
    durable: Position = NOWHERE


class Report(Question, frozen=True):
    """The command replSetUpdatePosition, with the progress of the sender and its live peers."""

    kind = ACK
    term: int
    members: tuple[Progress, ...]


class Noted(Answer, frozen=True):
    """The acknowledgement of a progress report."""

    term: int


# ---- between a driver and a member ---------------------------------------------------------------
class Hello(Question, frozen=True):
    """A driver's streaming hello command, with which it monitors a member.

    The member responds at once and after every change of its state. Without a change, it responds
    again after `first_us` and then every `every_us`.
    """

    client = True
    every_us: int
    first_us: int


class Greeting(Answer, frozen=True):
    """The response to a hello command. `state` is PRIMARY only if the member accepts writes.

    `term` takes the place of MongoDB's electionId. `version` counts the member's changes of state,
    like topologyVersion.
    """

    kind = RESPONSE
    client = True
    state: str
    term: int
    version: int
    last_write: int


class Read(Question, frozen=True):
    """A find command for one document. `after` is its afterClusterTime, or 0 if it has none."""

    kind = READ
    client = True
    key: str
    concern: str
    secondary_ok: bool
    after: int


class Write(Question, frozen=True):
    """A write of one document. `f` names the operation, and `after` is the $clusterTime."""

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
    """The response to a read or a write. `time` is the command's operationTime.

    `outcome` is `ok`, `fail` or `info` (unknown), as in a history.
    """

    kind = RESPONSE
    client = True
    outcome: str
    value: Any
    error: str | None
    time: int
    version: int


MESSAGES = messages_in(__name__)
