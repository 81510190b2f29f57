"""The messages between etcd members, and the records of the write-ahead log.

They follow raftpb/raft.proto of etcd-io/raft and figure 2 of the Raft paper (Ongaro and Ousterhout,
ATC 2014). A message's size is a fixed header plus 64 bytes for each entry or row, after the 8-byte
keys and small values of etcd's benchmark.

The write-ahead log holds `HardState`, `Committed`, entries (stored as the `Append` that delivered
them) and snapshots (stored as their `InstallSnapshot`).
"""

from typing import Any, ClassVar

import msgspec

from capray.replica import ACK, READ, RESPONSE, WRITE, Message, messages_in

# `Entry.request` of a membership change, whose `key` is the action and whose `value` names the node
CONFIGURE = -2
NONE = -1  # no node: no leader known, no vote cast
ROW_BYTES = 64


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A Raft log entry that sets `key` to `value`, for the client request `request` at `node`.

    A new leader's empty entry has node -1 and no key. A negative `request` marks an internal entry.
    """

    term: int
    node: int
    request: int
    key: str
    value: Any


class Row(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One key of a snapshot, its value, and the index of the entry that wrote it."""

    key: str
    value: Any
    index: int


class HardState(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    """The write-ahead log record of a member's current term and of its vote in that term."""

    term: int
    vote: int


class Committed(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    """The write-ahead log record of the commit index, which needs no fsync by itself (MustSync)."""

    index: int


class OfLog(Message, frozen=True):
    """The base class of Raft messages that name a log position by `index` and `log_term`."""

    term: int
    index: int
    log_term: int


class OfVote(Message, frozen=True):
    """The base class of the responses to vote and pre-vote requests."""

    kind: ClassVar[int] = ACK
    term: int
    reject: bool


class PreVote(OfLog, frozen=True):
    """A query whether the receiver would vote in `term`, which changes no term (thesis, 9.6)."""


class PreVoteResponse(OfVote, frozen=True):
    """A pre-vote response. `term` is the requested term if granted, and otherwise the sender's
    term.
    """


class Vote(OfLog, frozen=True):
    """Raft's RequestVote from a candidate whose log ends at `index` and `log_term`."""


class TransferVote(Vote, frozen=True):
    """A RequestVote that the leader has asked for, so voters heed it despite the leader's lease."""


class TimeoutNow(Message, frozen=True):
    """The leader's order to start an election at once, which transfers leadership (thesis, 3.10)."""

    term: int


class VoteResponse(OfVote, frozen=True):
    """A response to RequestVote, sent once the vote is on disk.

    Since etcd 3.6, a candidate also sends this message to itself.
    """


class Heartbeat(Message, frozen=True):
    """The leader's heartbeat.

    `reader` and `round` identify the newest read that awaits confirmation. `reader` is -1 if there
    is no such read.
    """

    term: int
    commit: int
    reader: int
    round: int


class HeartbeatResponse(Message, frozen=True):
    """A follower's response to a heartbeat, which echoes the heartbeat's read round."""

    kind: ClassVar[int] = ACK
    term: int
    reader: int
    round: int


class Append(OfLog, frozen=True):
    """AppendEntries: `entries` follow the entry at `index`."""

    kind: ClassVar[int] = WRITE
    entries: tuple[Entry, ...]
    commit: int

    @property
    def size(self) -> int:  # type: ignore[override]
        return 100 + ROW_BYTES * len(self.entries)


class AppendResponse(Message, frozen=True):
    """A response to AppendEntries, which says that the log on disk matches up to `index`.

    If `reject` is set, the log does not match at `index`, and the leader should retry at `hint`,
    where the follower has `log_term`. Since 3.6, the leader also acknowledges to itself.
    """

    kind: ClassVar[int] = ACK
    term: int
    index: int
    reject: bool = False
    hint: int = 0
    log_term: int = 0


class InstallSnapshot(OfLog, frozen=True):
    """A snapshot of the store after the entry at `index` was applied."""

    kind: ClassVar[int] = WRITE
    rows: tuple[Row, ...]
    voters: tuple[int, ...] = ()  # the membership at the time of the snapshot
    learners: tuple[int, ...] = ()

    @property
    def size(self) -> int:  # type: ignore[override]
        return 1000 + ROW_BYTES * len(self.rows)


class Propose(Message, frozen=True):
    """A client's write that a follower forwards to the leader (MsgProp). It carries no term."""

    kind: ClassVar[int] = WRITE
    size: ClassVar[int] = 100 + ROW_BYTES
    entry: Entry


class ReadIndex(Message, frozen=True):
    """A request for the index that a member must apply before serving the reads of `round`."""

    kind: ClassVar[int] = READ
    round: int


class ReadIndexResponse(Message, frozen=True):
    """The leader's commit index at the time of a ReadIndex request, after leadership is
    confirmed.
    """

    kind: ClassVar[int] = RESPONSE
    term: int
    round: int
    index: int


class Promote(Message, frozen=True):
    """A request to promote the sending learner to a voter (`member promote`)."""


class Gone(Message, frozen=True):
    """rafthttp's response to a member that has been removed from the cluster (HTTP 410)."""


class Persisted(Message, frozen=True):
    """A message that a member sends to itself to learn when the current Ready is on disk."""

    kind: ClassVar[int] = ACK


class LinkHeartbeat(Message, frozen=True):
    """rafthttp's keepalive on a stream, which Raft does not see."""

    size: ClassVar[int] = 20


class Attach(Message, frozen=True):
    """rafthttp's GET request, which opens a stream from which the sender reads a peer's
    messages.
    """

    size: ClassVar[int] = 300


class Attached(Message, frozen=True):
    """The response header that tells a member that its requested rafthttp stream is open."""

    size: ClassVar[int] = 150


MESSAGES = messages_in(__name__)
