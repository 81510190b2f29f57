"""The requests and responses between Kafka's brokers, controllers and clients.

They follow the schemas in Kafka's clients module (common/message). Each message carries the
`channel` that names its connection, and the `number` that matches a response to its request.
`error` is the error's name in Kafka's protocol, or "" on success.
"""

import msgspec

from capray.policies.kafka.kraft.metadata import Entry, Partition
from capray.policies.kafka.log import Batch
from capray.replica import ACK, READ, RESPONSE, WRITE, Message, messages_in

NOT_CONTROLLER = "NOT_CONTROLLER"
NOT_LEADER = "NOT_LEADER_OR_FOLLOWER"
UNKNOWN_PARTITION = "UNKNOWN_TOPIC_OR_PARTITION"
FENCED_EPOCH = "FENCED_LEADER_EPOCH"
UNKNOWN_EPOCH = "UNKNOWN_LEADER_EPOCH"
TIMED_OUT = "REQUEST_TIMED_OUT"
TOO_FEW = "NOT_ENOUGH_REPLICAS"
TOO_FEW_AFTER = "NOT_ENOUGH_REPLICAS_AFTER_APPEND"
OUT_OF_RANGE = "OFFSET_OUT_OF_RANGE"
STALE_BROKER = "STALE_BROKER_EPOCH"
INVALID_REQUEST = "INVALID_REQUEST"
INVALID_VERSION = "INVALID_UPDATE_VERSION"
NOT_PREFERRED = "PREFERRED_LEADER_NOT_AVAILABLE"


class Question(Message, frozen=True):
    """The base class of all Kafka requests."""

    channel: str
    number: int


class Answer(Message, frozen=True):
    """The base class of all Kafka responses."""

    channel: str
    number: int
    error: str


class AskVersions(Question, frozen=True):
    """The ApiVersions request, which is the first request on a new connection."""


class Versions(Answer, frozen=True):
    pass


# ---- KRaft voters and observers ------------------------------------------------------------------
class Vote(Question, frozen=True):
    """A KRaft vote request from a node whose log ends at `end`. `pre` marks a pre-vote."""

    epoch: int
    last_epoch: int
    end: int
    pre: bool


class Voted(Answer, frozen=True):
    epoch: int
    leader: int
    granted: bool


class BeginQuorumEpoch(Question, frozen=True):
    """The announcement that the sender has been elected leader of the KRaft quorum."""

    epoch: int


class EndQuorumEpoch(Question, frozen=True):
    """A leader's resignation, which names the other voters, the most advanced first."""

    epoch: int
    successors: tuple[int, ...]


class QuorumEpochBegun(Answer, frozen=True):
    """The response to `BeginQuorumEpoch` or `EndQuorumEpoch`."""

    epoch: int
    leader: int


class FetchMetadata(Question, frozen=True):
    """A request for the metadata log from offset `end`. `commit` is the sender's commit offset."""

    epoch: int
    last_epoch: int
    end: int
    commit: int


class FetchedMetadata(Answer, frozen=True):
    """A response with metadata log entries. If the logs diverge, `parts` holds the epoch and the
    offset at which they diverge.
    """

    epoch: int
    leader: int
    commit: int
    parts: tuple[int, int] | None
    entries: tuple[Entry, ...]


# ---- from a broker to the active controller ------------------------------------------------------
class RegisterBroker(Question, frozen=True):
    """A broker's registration. `previous_epoch` comes from its clean-shutdown marker, or is -1."""

    incarnation: int
    previous_epoch: int = -1


class BrokerRegistered(Answer, frozen=True):
    epoch: int


class BrokerHeartbeat(Question, frozen=True):
    """A broker's heartbeat to the controller. `offset` is how far it has read the metadata log."""

    epoch: int
    offset: int
    wants_shutdown: bool = False


class HeartbeatHeard(Answer, frozen=True):
    fenced: bool
    may_shut_down: bool = False


class AlterPartition(Question, frozen=True):
    """A leader's request to change a topic partition's ISR, with each member's broker epoch."""

    broker_epoch: int
    partition: str
    leader_epoch: int
    epoch: int
    isr: tuple[int, ...]
    broker_epochs: tuple[int, ...]


class PartitionAltered(Answer, frozen=True):
    partition: Partition | None


class CreatePartition(Question, frozen=True):
    name: str


class PartitionCreated(Answer, frozen=True):
    pass


class Reassign(Question, frozen=True):
    """A request to reorder replicas, so that each named topic partition has a new preferred leader."""

    preferred: dict[str, int]


class ElectLeaders(Question, frozen=True):
    """A request to make the preferred replicas of the named topic partitions their leaders."""

    names: tuple[str, ...]


class AdminResult(Answer, frozen=True):
    """The response to `Reassign` or `ElectLeaders`."""


# ---- between replicas ----------------------------------------------------------------------------
class Position(msgspec.Struct, frozen=True, array_like=True):
    """A follower's fetch offset in a topic partition, which acknowledges all earlier records."""

    name: str
    offset: int
    last_epoch: int
    leader_epoch: int


class Fetch(Question, frozen=True):
    kind = ACK
    broker_epoch: int
    positions: tuple[Position, ...]


class Fetched(msgspec.Struct, frozen=True, array_like=True):
    """One topic partition's part of a fetch response. `parts` is set if the logs diverge."""

    name: str
    error: str
    high_watermark: int
    parts: tuple[int, int] | None = None
    batches: tuple[Batch, ...] = ()


class FetchAnswer(Answer, frozen=True):
    kind = WRITE
    partitions: tuple[Fetched, ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 100 + 100 * sum(len(b.values) for part in self.partitions for b in part.batches)


# ---- from clients to brokers ---------------------------------------------------------------------
class AskMetadata(Question, frozen=True):
    """A client's request for the live brokers and for the leaders of the named topic partitions."""

    names: tuple[str, ...]


class ClusterMetadata(Answer, frozen=True):
    """A metadata response. `leaders` holds each topic partition's name, leader and leader epoch."""

    nodes: tuple[int, ...]
    leaders: tuple[tuple[str, int, int], ...]


class Produce(Question, frozen=True):
    """A producer's request to append a batch.

    `acks` is 0 for no response, 1 for the leader's acknowledgement, or -1 to wait up to `timeout`
    microseconds for all in-sync replicas.
    """

    kind = WRITE
    name: str
    acks: int
    timeout: int
    batch: Batch


class Produced(Answer, frozen=True):
    """A produce response, with the first record's offset, or with the current leader on an
    error.
    """

    kind = RESPONSE
    offset: int
    leader: int = -1
    leader_epoch: int = -1


class Consume(Question, frozen=True):
    """A consumer's fetch from `offset`, which waits up to `wait` microseconds for committed
    records.
    """

    kind = READ
    name: str
    offset: int
    leader_epoch: int
    wait: int


class Consumed(Answer, frozen=True):
    kind = RESPONSE
    high_watermark: int
    batches: tuple[Batch, ...] = ()
    leader: int = -1
    leader_epoch: int = -1


class AskEpochEnd(Question, frozen=True):
    """A request for the offset at which a leader epoch ends in the log (OffsetsForLeaderEpoch)."""

    name: str
    leader_epoch: int
    epoch: int


class EpochEnd(Answer, frozen=True):
    epoch: int
    end: int


MESSAGES = tuple(kind for kind in messages_in(__name__) if kind not in (Question, Answer))
