"""Kafka's metadata log, its records, and the state of brokers and topic partitions they produce.

Every node builds an `Image` from the committed records, as in MetadataImage and
PartitionRegistration.merge. `Epochs` is used by both the metadata log and the brokers' logs.
"""

from collections.abc import Callable

import msgspec

from capray.replica import Replica

NOBODY = -1
# Every fetch lists all topic partitions, so unused ones would slow down a trial with many keys.
MOST_INITIAL_PARTITIONS = 1_000


def initial_partition_names(workload_keys: int) -> list[str]:
    """Return the topic partitions that exist when a trial starts. Others are created on demand."""
    return [f"k{number}" for number in range(min(workload_keys, MOST_INITIAL_PARTITIONS))]


def partition_number(name: str) -> int:
    """Return the number at the end of a topic partition's name, or 0 if the name has no number."""
    return int(name[len(name.rstrip("0123456789")) :] or 0)


class Broker(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The metadata record of a broker's registration.

    Each registration has a new `epoch`. A `fenced` broker cannot lead or join an ISR, and neither
    can a broker that has asked for a controlled shutdown (`shuts_down`).
    """

    node: int
    epoch: int
    incarnation: int
    fenced: bool
    shuts_down: bool = False


class Partition(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The metadata record of a topic partition: its replicas, in-sync replicas (`isr`) and leader.

    `elr` lists the eligible leader replicas, which have left the ISR but hold every committed
    record. `last_leader` is the previous leader while there is no leader. `leader_epoch` increases
    whenever the leader changes, and `epoch` increases with every change.
    """

    name: str
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    leader: int
    leader_epoch: int = 0
    epoch: int = 0
    elr: tuple[int, ...] = ()
    last_leader: int = NOBODY


Record = Broker | Partition | None  # None is a new controller's first record, which is a no-op


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """An entry of the KRaft metadata log."""

    epoch: int  # the epoch of the controller that wrote the entry
    record: Record


class Image:
    """The state of all brokers and topic partitions that results from the metadata records."""

    def __init__(self, brokers: dict[int, Broker], partitions: dict[str, Partition]) -> None:
        self.brokers = brokers
        self.partitions = partitions

    def copy(self) -> Image:
        return Image(self.brokers.copy(), self.partitions.copy())

    def apply(self, record: Record) -> None:
        if isinstance(record, Broker):
            self.brokers[record.node] = record
        elif isinstance(record, Partition):
            self.partitions[record.name] = record

    def lives(self, node: int) -> bool:
        """Return whether a broker may lead (ClusterControlManager.isActive)."""
        broker = self.brokers.get(node)
        return broker is not None and not (broker.fenced or broker.shuts_down)

    def alive(self) -> tuple[int, ...]:
        """Return the brokers that clients are told about, which are those that are not fenced."""
        return tuple(node for node, broker in self.brokers.items() if not broker.fenced)

    def leader_of(self, name: str) -> tuple[int, int]:
        """Return a topic partition's leader and leader epoch, or -1 for both if it does not
        exist.
        """
        partition = self.partitions.get(name)
        return (NOBODY, NOBODY) if partition is None else (partition.leader, partition.leader_epoch)


class Epochs:
    """The offset at which each leader epoch begins in a log (LeaderEpochFileCache)."""

    def __init__(self) -> None:
        self.starts: list[tuple[int, int]] = []  # epoch, its first offset

    @property
    def last(self) -> int:
        return self.starts[-1][0] if self.starts else 0

    def note(self, epoch: int, offset: int) -> None:
        if not self.starts or epoch > self.last:
            self.starts.append((epoch, offset))

    def cut(self, end: int) -> None:
        """Forget the leader epochs that begin at or after `end`, where the log was truncated."""
        while self.starts and self.starts[-1][1] >= end:
            self.starts.pop()

    def end_of(self, epoch: int, log_end: int) -> tuple[int, int]:
        """Return the log's newest epoch up to `epoch`, and the offset where it ends
        (endOffsetFor).
        """
        known, end = 0, log_end
        for started, offset in reversed(self.starts):
            if started <= epoch:
                known = started
                break
            end = offset
        return known, end

    def parts(self, epoch: int, offset: int, log_end: int) -> tuple[int, int] | None:
        """Return the epoch and offset at which a follower's log diverges, or None if it matches.

        The follower's log ends at `offset` in `epoch` (Partition.readRecords, divergingEpoch).
        """
        known, end = self.end_of(epoch, log_end)
        return (known, end) if known < epoch or end < offset else None


class MetadataLog:
    """The entries of the KRaft metadata log on one node, after KafkaRaftLog.

    The entries before offset `commit` are committed. The callback `committed` receives the offset
    and the record of each newly committed entry.
    """

    def __init__(self, owner: Replica, committed: Callable[[int, Record], None]) -> None:
        self.owner = owner
        self.committed = committed
        self.entries: list[Entry] = []
        self.epochs = Epochs()
        self.commit = 0

    @property
    def end(self) -> int:
        return len(self.entries)

    def take(self, offset: int, entries: tuple[Entry, ...]) -> None:
        """Replace everything from `offset` onward with `entries`, in memory only."""
        del self.entries[offset:]
        self.epochs.cut(offset)
        for entry in entries:
            self.epochs.note(entry.epoch, self.end)
            self.entries.append(entry)

    def save(self, offset: int, entries: tuple[Entry, ...]) -> None:
        """Replace everything from `offset` onward with `entries`, and sync the change to disk."""
        self.take(offset, entries)
        self.owner.persist(("metadata", offset, entries))

    def commit_to(self, end: int) -> None:
        for offset in range(self.commit, min(end, self.end)):
            self.commit = offset + 1
            self.committed(offset, self.entries[offset].record)
