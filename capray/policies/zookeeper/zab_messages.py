"""The messages between ZooKeeper servers, named after the QuorumPacket types of version 3.8.

The protocol is described in Junqueira, Reed and Serafini, "Zab: High-performance broadcast for
primary-backup systems" (DSN 2011). A transaction's id, the zxid, is `epoch << 32 | counter`. Some
messages here also carry the epoch, because two simulated servers share one connection whichever of
them leads. Real ZooKeeper opens a new socket for each leader.
"""

from typing import Any

from capray.policies.common.distributed_locks import Line
from capray.replica import ACK, CONTROL, READ, RESPONSE, WRITE, Message, majority, messages_in
from capray.replica.messages import QuietMessage

LOOKING, FOLLOWING, LEADING = range(3)  # QuorumPeer.ServerState
# The operations of transactions. The leader turns a CHECK_AND_SET into a SET or an ERROR before it
# proposes it.
SET, CREATE_SESSION, CLOSE_SESSION, ACQUIRE, RELEASE, CHECK_AND_SET, RECONFIG, ERROR = range(8)
LOCAL_SESSION = -1  # stands for the id of any session that only its own server knows
COUNTER_BITS = 32
COUNTER = (1 << COUNTER_BITS) - 1


def make_zxid(epoch: int, counter: int = 0) -> int:
    """Combine a leader's epoch and a counter into a transaction id (zxid)."""
    return epoch << COUNTER_BITS | counter


def epoch_of(zxid: int) -> int:
    """Return the epoch in which the transaction `zxid` was proposed."""
    return zxid >> COUNTER_BITS


def starts_epoch(zxid: int) -> bool:
    """Return whether `zxid` marks the start of an epoch, and so belongs to no transaction."""
    return not zxid & COUNTER


def is_majority_mask(server_mask: int, nodes: int) -> bool:
    """Return whether the bit mask `server_mask` holds a majority of `nodes` servers (QuorumMaj)."""
    return server_mask.bit_count() >= majority(nodes)


# ---- election ------------------------------------------------------------------------------------
class Notification(Message, frozen=True):
    """A server's vote for `leader`, with that candidate's last zxid and epoch.

    `round` is the election's number (electionEpoch), and `state` is the sender's state.
    `ensemble` and `revision` describe the sender's configuration file, as in `Configure`, if the
    operator has changed that file.
    """

    kind = CONTROL
    leader: int
    zxid: int
    epoch: int
    round: int
    state: int
    ensemble: int = 0
    revision: int = -1


# ---- transactions --------------------------------------------------------------------------------
class Proposal(Message, frozen=True):
    """A transaction that the leader proposes (PROPOSAL), which is also its record in the log.

    `node` and `id` identify the client's request. The other fields depend on `op`:

    - SET writes `value` to `key`.
    - CREATE_SESSION creates a session whose id is the zxid and whose timeout is `value`.
    - CLOSE_SESSION closes `session`.
    - ACQUIRE and RELEASE add `session` to the queue of the lock `key`, or remove it.
    - RECONFIG makes the servers in the bit mask `value` the new ensemble.
    - ERROR changes nothing, and `value` is the error for the client.
    """

    kind = WRITE
    size = 150
    zxid: int
    node: int
    id: int
    op: int
    key: str
    value: Any
    session: int


class Ack(Message, frozen=True):
    """A server's acknowledgement that all transactions up to `zxid` are on its disk (ACK)."""

    kind = ACK
    size = 60
    zxid: int


class Commit(Message, frozen=True):
    """The leader's notice that a quorum has logged the transaction `zxid` (COMMIT)."""

    kind = RESPONSE
    size = 60
    zxid: int


class Inform(QuietMessage, frozen=True):
    """A committed transaction, which the leader sends to each observer (INFORM)."""

    kind = WRITE
    size = Proposal.size
    txn: Proposal

    def may_cause_reaction(self, receiver: int) -> bool:
        """Return False for another server's write or new session, which an observer only logs."""
        return receiver == self.txn.node or self.txn.op not in (SET, CREATE_SESSION)


class Forward(Message, frozen=True):
    """A client's write, which the client's server forwards to the leader (REQUEST)."""

    kind = WRITE
    size = 150
    id: int
    op: int
    key: str
    value: Any
    session: int


class Sync(Message, frozen=True):
    """A client's sync() request, which the leader answers once its open proposals are committed."""

    kind = READ
    size = 60
    id: int


class Synced(Message, frozen=True):
    """The leader's response to a sync(), sent once all earlier proposals are committed (SYNC)."""

    kind = RESPONSE
    size = 60
    id: int


# ---- discovery and synchronisation ---------------------------------------------------------------
class FollowerInfo(Message, frozen=True):
    """A follower's first message to its leader, with its newest accepted epoch (FOLLOWERINFO)."""

    accepted: int


class NotLeading(Message, frozen=True):
    """The refusal of a follower's connection, which is a TCP reset in real ZooKeeper."""


class LeaderInfo(Message, frozen=True):
    """The leader's announcement of its new epoch (LEADERINFO)."""

    epoch: int


class AckEpoch(Message, frozen=True):
    """A follower's acceptance of `epoch`, with its current epoch and last zxid (ACKEPOCH).

    `current` is -1 if the follower had accepted this epoch before, so the leader must not count the
    follower towards the epoch's quorum.
    """

    kind = ACK
    epoch: int
    current: int
    zxid: int


class Diff(Message, frozen=True):
    """The transactions of the leader's history that a follower is missing (DIFF)."""

    kind = WRITE
    epoch: int
    missing: tuple[Proposal, ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 100 + 210 * len(self.missing)


class Trunc(Message, frozen=True):
    """The leader's order that a follower drop all transactions after `zxid` (TRUNC).

    The follower then appends the leader's transactions in `missing`.
    """

    kind = WRITE
    epoch: int
    zxid: int
    missing: tuple[Proposal, ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 100 + 210 * len(self.missing)


class Snap(Message, frozen=True):
    """A snapshot of the leader's state as of `zxid` (SNAP).

    `items` holds (key, zxid of the last change, value), `sessions` holds (id, timeout), and `lines`
    holds the queue of each lock.
    """

    kind = WRITE
    epoch: int
    zxid: int
    items: tuple[tuple[str, int, Any], ...]
    sessions: tuple[tuple[int, int], ...]
    lines: tuple[tuple[str, Line], ...] = ()

    @property
    def size(self) -> int:  # type: ignore[override]
        return 100 + 100 * (len(self.items) + len(self.lines)) + 20 * len(self.sessions)


class NewLeader(Message, frozen=True):
    """The leader's request that a follower persist the history it received (NEWLEADER).

    `ensemble` is the bit mask of all servers, including the observers.
    """

    epoch: int
    ensemble: int = 0


class UpToDate(Message, frozen=True):
    """The leader's notice that a quorum follows, so the follower may serve clients (UPTODATE)."""

    epoch: int


# ---- members -----------------------------------------------------------------------------------
class Reconfig(Message, frozen=True):
    """An operator's `reconfig` request to the leader, with bit masks of the servers that change."""

    fault: int
    joining: int
    leaving: int


class Answer(Message, frozen=True):
    """The leader's reason for rejecting a reconfiguration."""

    why: str


class Configure(Message, frozen=True):
    """An operator's order to restart the server after `wait_us` with a new list of servers.

    `ensemble` is the bit mask of the servers. The value 0 instead asks for the receiver's list.
    `revision` orders the versions of the operator's configuration file.
    """

    ensemble: int
    wait_us: int
    revision: int = -1


# ---- liveness ------------------------------------------------------------------------------------
class Ping(Message, frozen=True):
    """The heartbeat that the leader sends to each follower twice per tick (PING)."""

    size = 60


class Pong(Message, frozen=True):
    """A follower's response to a ping, which lists its live client sessions (the touch table)."""

    kind = ACK
    sessions: tuple[int, ...]


class Revalidate(Message, frozen=True):
    """A follower's question whether a reconnected client's session is still alive (REVALIDATE)."""

    session: int


class Revalidated(Message, frozen=True):
    """The leader's response that says whether a session is still alive (REVALIDATE)."""

    session: int
    valid: bool


MESSAGES = messages_in(__name__)


# ---- Other disk records, each stored as (name, value) --------------------------------------------
ACCEPTED = "accepted"  # the file acceptedEpoch
CURRENT = "current"  # the file currentEpoch
TRUNCATED = "truncated"  # the zxid after which the log was cut off
ENSEMBLE = "ensemble"  # the bit mask of the servers in the active configuration
CONFIGURATION = "configuration"  # the ensemble and the revision in the operator's newest zoo.cfg
REQUESTED = "requested"  # the changes that the operator has yet to submit through this server
