"""The messages between Redis servers and Sentinels.

A node is identified by its number, and replication offsets count writes and pings instead of bytes.
The clients on the nodes use the messages of capray/policies/common/sql_driver.py.

Sources: replication.c (PSYNC, REPLCONF ACK) and sentinel.c (PING, INFO, hello,
is-master-down-by-addr, SLAVEOF) of Redis 7.0.
"""

from typing import Any, ClassVar, NamedTuple

from capray.replica import ACK, WRITE, Message, messages_in

Branch = tuple[int, int]  # a replication id, and the first offset written under it
Lineage = tuple[Branch, ...]  # oldest first; Redis itself remembers the last two (replid, replid2)
NOBODY = -1
REFUSED = "connection refused: Redis is not running"
NO_SENTINEL = "connection refused: Sentinel is not running"
EXITED = "connection closed by server"  # Redis ended while it executed the command.


def outcome_of(error: str | None) -> str:
    """Return the outcome that a client records for a write that ended with `error`."""
    if error is None:
        return "ok"
    return "info" if error == EXITED else "fail"


class Entry(NamedTuple):
    """A write in the Redis replication stream, or a ping from the primary if `key` is empty."""

    branch: int  # orders the writes of different replication IDs in the trial's record
    offset: int
    primary: int  # the node that accepted the write
    key: str
    value: Any

    @property
    def order(self) -> tuple[int, int, int]:
        """The sort key (branch, offset, primary) by which the trial's record orders this write."""
        return self[:3]


class Psync(Message, frozen=True):
    """The command PSYNC, by which a replica asks for the replication stream after `offset`.

    `replid` is the replica's replication ID, or -1 if the replica needs a full resynchronization.
    """

    replid: int
    offset: int


class Continue(Message, frozen=True):
    """The response +CONTINUE to PSYNC, with the backlog's entries after the replica's offset."""

    kind: ClassVar[int] = WRITE
    lineage: Lineage
    entries: list[Entry]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 100 + 100 * len(self.entries)


class FullSync(Message, frozen=True):
    """The response +FULLRESYNC to PSYNC, with a snapshot of all keys at `offset`."""

    kind: ClassVar[int] = WRITE
    lineage: Lineage
    offset: int
    rows: list[Entry]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 200 + 100 * len(self.rows)


class Feed(Message, frozen=True):
    """Consecutive entries of the replication stream, sent from a Redis server to its replica."""

    kind: ClassVar[int] = WRITE
    entries: list[Entry]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 100 * len(self.entries)


class ReplAck(Message, frozen=True):
    """The command REPLCONF ACK, by which a replica reports its replication offset."""

    kind: ClassVar[int] = ACK
    offset: int


class Ping(Message, frozen=True):
    """A Sentinel's PING to a node's Redis, or to that node's Sentinel if `sentinel` is true."""

    sentinel: bool


class Pong(Message, frozen=True):
    """The response to a Sentinel's PING.

    `quiet_us` is the time since anything was published on this Redis's channel
    `__sentinel__:hello`. A real PONG has no such field, and it does not count towards the message's
    size. It replaces the hellos that this model does not relay. `is_error` stands for the response
    MISCONF, which a Redis sends after a disk error.
    """

    sentinel: bool
    quiet_us: int = 0
    is_error: bool = False


class Subscribe(Message, frozen=True):
    """A Sentinel's command SUBSCRIBE `__sentinel__:hello`, which has its own connection."""


class Info(Message, frozen=True):
    """The command INFO, by which a Sentinel asks a Redis for its role and replication state."""


class InfoReply(Message, frozen=True):
    """The fields of a Redis's INFO response that a Sentinel reads.

    `master` is the primary that the server follows, or -1 if it is a primary itself. `link_down_us`
    is negative if the replication link has never been up. Sentinel uses `priority`, `offset` and
    `runid` to select the replica to promote.
    """

    size: ClassVar[int] = 3000
    master: int
    link_up: bool
    link_down_us: int
    priority: int
    offset: int
    runid: int


class Configuration(Message, frozen=True):
    """The content of a hello: a Sentinel's current epoch, its primary and that primary's epoch."""

    size: ClassVar[int] = 200
    sender: int
    epoch: int
    master: int
    config_epoch: int


class Publish(Configuration, frozen=True):
    """A hello that a Sentinel publishes on a Redis's channel `__sentinel__:hello`."""


class Hello(Configuration, frozen=True):
    """A hello that arrives at a Sentinel, either relayed by a Redis or sent by another Sentinel."""

    relayed: bool = False


class IsMasterDown(Message, frozen=True):
    """The command SENTINEL is-master-down-by-addr, which asks whether the primary seems down.

    If `candidate` is not -1, the message also asks for a vote for that Sentinel in `epoch`.
    """

    master: int
    epoch: int
    candidate: int


class IsMasterDownReply(Message, frozen=True):
    """The response to is-master-down-by-addr. `leader` is the sender's vote, or -1 for no vote."""

    down: bool
    leader: int
    epoch: int


class Stop(Message, frozen=True):
    """An operator's order to stop the Redis and the Sentinel on a node that is being removed."""


class Forget(Message, frozen=True):
    """The command SENTINEL RESET, which an operator sends after removing `node`."""

    node: int


class FindPrimary(Message, frozen=True):
    """An operator's check whether a node is the primary, according to its Redis and its Sentinel."""


class PrimaryFound(Message, frozen=True):
    """The primary's response to `FindPrimary`, with its Sentinel's configuration epoch."""

    config_epoch: int


class ForceFailover(Message, frozen=True):
    """The command SENTINEL FAILOVER, which a stop hook sends to the Sentinel of another node."""


class ReplicaOf(Message, frozen=True):
    """A Sentinel's command REPLICAOF, with CONFIG REWRITE. A `master` of -1 means NO ONE."""

    master: int


MESSAGES = messages_in(__name__)
