"""The messages and disk records of Omni-Paxos (haraldng/omnipaxos 0.2.2, messages.rs).

A ballot is a number and the node that owns it, so ballots are unique and totally ordered. A
message's size is nominal: a header plus 64 bytes per log entry, as in the etcd policy.
"""

from typing import Any

import msgspec

from capray.replica import ACK, WRITE, Message, messages_in

Ballot = tuple[int, int]  # number, node
NO_BALLOT: Ballot = (0, -1)  # below all others
HEAD_BYTES = 100
ENTRY_BYTES = 64


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A read or a write in the replicated log, with the node and the id of the client's request."""

    node: int
    request: int
    reads: bool
    key: str
    value: Any


class HeartbeatRequest(Message, frozen=True):
    """A server's request for another server's ballot in one round of the leader election."""

    round: int


class HeartbeatReply(Message, frozen=True):
    """A server's own ballot, the ballot that it follows, and whether it is content with that
    leader.

    In the paper's election, `happy` means that the server reached a quorum in its last round.
    """

    kind = ACK
    round: int
    ballot: Ballot
    leader: Ballot
    happy: bool


class PrepareRequest(Message, frozen=True):
    """A follower's request to be prepared again, because it may have missed messages
    (PrepareReq).
    """

    ballot: Ballot


class Prepare(Message, frozen=True):
    """A new leader's request for a promise, with the state of the leader's own log.

    `accepted_in` is the ballot in which the leader last accepted entries. `length` and `decided`
    are the lengths of its whole log and of the decided prefix.
    """

    ballot: Ballot
    accepted_in: Ballot
    length: int
    decided: int


class WithEntries(Message, frozen=True):
    """The base class of messages that carry log entries."""

    entries: tuple[Entry, ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return HEAD_BYTES + ENTRY_BYTES * len(self.entries)


class Promise(WithEntries, frozen=True):
    """A follower's promise to accept no lower ballot, with the state of the follower's log.

    `entries` holds the follower's log from index `start` on, which the leader may lack.
    """

    kind = ACK
    ballot: Ballot
    accepted_in: Ballot
    length: int
    decided: int
    start: int


class AcceptSync(WithEntries, frozen=True):
    """The leader's order to replace the follower's log from index `start` on with `entries`.

    `session` counts the AcceptSync messages that the leader has sent to this follower.
    """

    kind = WRITE
    ballot: Ballot
    session: int
    decided: int
    start: int


class AcceptDecide(WithEntries, frozen=True):
    """The leader's order to append `entries`, together with the decided length of the log.

    Without entries, this is the paper's Decide message. `count` numbers the messages of a session,
    and the session's AcceptSync has the number 1.
    """

    kind = WRITE
    ballot: Ballot
    session: int
    count: int
    decided: int


class Accepted(Message, frozen=True):
    """A follower's acknowledgement that the first `length` log entries are on its disk."""

    kind = ACK
    ballot: Ballot
    length: int


class NotAccepted(Message, frozen=True):
    """A follower's rejection of a leader, because the follower has promised the higher `ballot`."""

    kind = ACK
    ballot: Ballot


class Forward(WithEntries, frozen=True):
    """Client commands that a follower forwards to the leader (ProposalForward)."""

    kind = WRITE


MESSAGES = messages_in(__name__)  # The classes below are written to disk but never sent.


class Promised(Message, frozen=True):
    """The disk record of a promise to accept no ballot lower than `ballot`."""

    ballot: Ballot


class Continued(Message, frozen=True):
    """The disk record that `entries`, accepted in `ballot`, replace the log from `start` on."""

    ballot: Ballot
    start: int
    entries: tuple[Entry, ...]


class Decided(Message, frozen=True):
    """The disk record of the log's decided length. This record is written without a sync."""

    length: int
