"""A Kafka broker's replicas and request handling, after ReplicaManager and KafkaApis.

The broker serves producers, consumers and followers, and delays a response until data is committed
or available. It also starts and stops fetcher threads as leadership moves between brokers.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from capray.policies.kafka.fetcher import Fetcher
from capray.policies.kafka.kraft.metadata import NOBODY, Image, Partition
from capray.policies.kafka.lifecycle import ControllerChannel, Lifecycle
from capray.policies.kafka.log import NO_PRODUCER
from capray.policies.kafka.messages import (
    NOT_LEADER,
    OUT_OF_RANGE,
    TIMED_OUT,
    TOO_FEW,
    TOO_FEW_AFTER,
    UNKNOWN_PARTITION,
    AskEpochEnd,
    AskMetadata,
    ClusterMetadata,
    Consume,
    Consumed,
    CreatePartition,
    EpochEnd,
    Fetch,
    FetchAnswer,
    Fetched,
    PartitionCreated,
    Position,
    Produce,
    Produced,
)
from capray.policies.kafka.partition import PartitionReplica
from capray.replica import MS

if TYPE_CHECKING:
    from capray.policies.kafka.replica import Kafka

CREATION_US = 60_000_000  # the timeout of BrokerServer's forwarding channel
SHUTDOWN_TIMEOUT_US = 300_000_000  # KafkaBroker.shutdown
CLEAN_SHUTDOWN = "clean shutdown"  # the kind of journal record that stands for the marker file


class Broker:
    """A Kafka broker, with its replicas of topic partitions and its channels to the controller."""

    def __init__(self, owner: Kafka, image: Image) -> None:
        self.owner = owner
        self.node = owner.node
        self.settings = settings = owner.settings
        self.image = image
        self.up = False  # whether the broker has loaded its replicas and accepts requests
        self.life = Lifecycle(owner, owner.quorum, settings, self.come_up)
        timeout, for_ever = settings.controller_socket_timeout_us, 1 << 60
        self.alter = ControllerChannel(owner, "alter", owner.quorum, timeout, for_ever)
        self.create = ControllerChannel(owner, "create", owner.quorum, timeout, CREATION_US)
        self.partitions: dict[str, PartitionReplica] = {}
        self.fetchers: dict[int, Fetcher] = {}
        self.parked: dict[int, Fetch] = {}  # delayed fetch requests, by follower
        self.created: set[str] = set()  # topic partitions whose creation is pending
        # whether a producer is known that does not wait for the in-sync replicas
        self.has_weak_producer = settings.acks != "all"

    @property
    def elapsed(self) -> int:
        return self.owner.elapsed

    # ---- the metadata ----------------------------------------------------------------------------
    def come_up(self) -> None:
        """Finish starting the broker once its registration appears in the committed metadata.

        The broker then loads its topic partitions, and sends a heartbeat in order to be unfenced.
        """
        if self.up or self.life.epoch == NOBODY or self.owner.quorum.commit <= self.life.epoch:
            return
        self.up = True
        for partition in list(self.image.partitions.values()):
            self.learn(partition)
        self._look_for_laggards()
        self.life.beat()

    def start(self) -> None:
        """Start the broker as already registered and with its initial topic partitions, and
        schedule its first check for lagging replicas.
        """
        self.up = True
        for partition in self.image.partitions.values():
            self.learn(partition)
        self.life.go_on(self.image.brokers[self.node].epoch)
        self.owner.later(self.owner.stream.below(self._laggards_us()), self._shrink)

    def restart(self, journal: list[Any]) -> None:
        """Rebuild the broker's logs from the records that survived in the page cache or on disk."""
        for what, name, about in journal:
            replica = self.replica(name)
            if what == "log":
                replica.log.append(about)
            else:
                replica.log.truncate(about)
        for replica in self.partitions.values():
            for batch in replica.log.batches:
                replica.tell_record(batch)

    def shut_down(self, then: Callable[[], None]) -> None:
        """Ask for a controlled shutdown, close the broker and call `then` (BrokerServer.shutdown).

        The broker also closes if the controller has not agreed after five minutes, or at once
        without controlled.shutdown.enable.
        """
        if not self.settings.controlled_shutdown_enable:
            self._close(then)
            return
        self.life.ask_to_shut_down(partial(self._close, then))
        self.owner.later(SHUTDOWN_TIMEOUT_US, self._close, then)

    def _close(self, then: Callable[[], None]) -> None:
        """Stop serving, sync all logs, and write the clean-shutdown marker (LogManager.shutdown)."""
        self.owner.cancel_later(self._close, then)
        self.up, epoch = False, self.life.epoch
        self.life.end()
        while self.fetchers:
            self.fetchers.popitem()[1].net.end()
        self.owner.persist((CLEAN_SHUTDOWN, epoch))
        self.owner.when_synced(then)

    def replica(self, name: str) -> PartitionReplica:
        if name not in self.partitions:
            self.partitions[name] = self.owner.REPLICATED(self, name)
        return self.partitions[name]

    def learn(self, partition: Partition) -> None:
        """Apply new metadata of a topic partition, as its leader or as a follower (applyDelta)."""
        if not self.up or self.node not in partition.replicas:
            return
        replica = self.replica(partition.name)
        before = replica.seen.leader
        replica.learn(partition)
        self.owner.announce(partition)
        if self.life.on_approval is not None and self.node not in replica.isr:
            self._fetch_from(before, NOBODY, replica)  # applyLocalFollowersDelta
        elif before != replica.seen.leader:
            self._fetch_from(before, replica.seen.leader, replica)
        self._answer_parked(partition.name)

    def wait_for_no_more(self) -> None:
        """Recompute the high watermarks, because a newly fenced broker may have held them back."""
        for replica in self.partitions.values():
            if replica.leads:
                replica.raise_high_watermark()

    def _fetch_from(self, old: int, new: int, replica: PartitionReplica) -> None:
        """Move a replica from the old leader's fetcher thread to the new leader's fetcher thread.

        A thread with no topic partitions left is stopped (shutdownIdleFetcherThreads).
        """
        if old in self.fetchers:
            self.fetchers[old].partitions.pop(replica.name, None)
            if not self.fetchers[old].partitions:
                self.fetchers.pop(old).net.end()
        if new not in (NOBODY, self.node):
            fetcher = self.fetchers.get(new) or Fetcher(self, new)
            self.fetchers[new] = fetcher
            fetcher.partitions[replica.name] = replica
            fetcher.paused.pop(replica.name, None)
            fetcher.act()

    def _laggards_us(self) -> int:
        return max(1, self.settings.replica_lag_time_max_us // 2)

    def _look_for_laggards(self) -> None:
        """Schedule the next check for lagging replicas, after half of replica.lag.time.max.ms.

        This is the isr-expiration task of ReplicaManager.startup.
        """
        self.owner.later(self._laggards_us(), self._shrink)

    def _shrink(self) -> None:
        self._look_for_laggards()
        for replica in list(self.partitions.values()):
            replica.shrink()

    # ---- followers -------------------------------------------------------------------------------
    def on_fetch(self, src: int, asked: Fetch) -> None:
        """Respond to a follower's fetch, or delay it until there is data or the wait time ends."""
        parts, has_news = tuple(map(self._read, asked.positions)), False
        for position, part in zip(asked.positions, parts):
            if not (part.error or part.parts):
                self.partitions[position.name].fetched_by(src, position, asked.broker_epoch)
            if part.error or part.parts or part.batches:
                has_news = True
        if has_news:
            self.owner.answer(src, asked, FetchAnswer, "", parts)
        else:
            self.parked[src] = asked
            wait = self.settings.replica_fetch_wait_max_us
            self.owner.later(wait, self._stop_waiting, src, asked.number)

    def _read(self, position: Position) -> Fetched:
        replica = self.partitions.get(position.name)
        error = NOT_LEADER if replica is None else replica.wrong_epoch(position.leader_epoch)
        if replica is None or error:
            return Fetched(position.name, error, 0)
        log, high = replica.log, replica.high_watermark
        parts = log.epochs.parts(position.last_epoch, position.offset, log.end)
        batches = () if parts else log.read(position.offset, log.end)
        return Fetched(position.name, "", high, parts, batches)

    def _stop_waiting(self, src: int, number: int) -> None:
        if src in self.parked and self.parked[src].number == number:
            self._answer_fetch(src)

    def _answer_fetch(self, src: int) -> None:
        request = self.parked.pop(src)
        parts = tuple(map(self._read, request.positions))
        self.owner.answer(src, request, FetchAnswer, "", parts)

    def _answer_parked(self, name: str) -> None:
        """Respond to the delayed follower fetches that include the topic partition `name`."""
        for src, request in list(self.parked.items()):
            if any(position.name == name for position in request.positions):
                self._answer_fetch(src)

    # ---- producers -------------------------------------------------------------------------------
    def on_produce(self, src: int, asked: Produce) -> None:
        """Append a producer's batch, and acknowledge it as `acks` requires (appendRecordsToLeader).

        A duplicate batch is not appended again, and is acknowledged with its original offset.
        """
        self.has_weak_producer |= asked.acks >= 0
        error, at = self._may_append(asked)
        if error:
            self._refuse(src, asked, error)
            return
        replica = self.partitions[asked.name]
        if at < 0:
            at = replica.log.end
            batch = replace(asked.batch, offset=at, epoch=replica.seen.leader_epoch)
            replica.append(batch)
            replica.raise_high_watermark()
            self._answer_parked(asked.name)
        if asked.acks > 0:
            self.owner.answer(src, asked, Produced, "", at)
        elif asked.acks < 0:
            self._answer_committed(src, asked, replica, at)

    def _may_append(self, request: Produce) -> tuple[str, int]:
        """Return the error for a produce request ("" if none), and a duplicate's offset (or -1)."""
        replica = self.partitions.get(request.name)
        if replica is None or not replica.leads:
            return NOT_LEADER, -1
        if request.acks < 0 and replica.lacks_replicas:
            return TOO_FEW, -1
        return (
            ("", -1) if request.batch.producer == NO_PRODUCER else replica.log.check(request.batch)
        )

    def _refuse(self, src: int, request: Produce, error: str) -> None:
        """Reject a produce request and name the current leader, or disconnect if acks=0."""
        if request.acks:
            self.owner.answer(
                src, request, Produced, error, -1, *self.image.leader_of(request.name)
            )
        else:
            self.owner.hang_up(src, request)

    def _answer_committed(
        self, src: int, request: Produce, replica: PartitionReplica, at: int
    ) -> None:
        """Respond to an acks=all request once the ISR has the batch, or on timeout
        (DelayedProduce).
        """

        def then(error: str) -> None:
            if not error and replica.lacks_replicas:
                error = TOO_FEW_AFTER
            if error:
                self._refuse(src, request, error)
            else:
                self.owner.answer(src, request, Produced, "", at)

        self._wait(replica, at + len(request.batch.values), then, request.timeout, TIMED_OUT)

    def _wait(
        self, replica: PartitionReplica, end: int, then: Callable[[str], None], us: int, error: str
    ) -> None:
        """Call `then` once the high watermark reaches `end`, or with `error` after `us`
        microseconds.

        The timeout fires 2 to 3 ms late. Kafka checks for expired operations every millisecond, and
        its other threads add 2 ms, which is the difference between acks=0 and acks=1 on a real
        broker.
        """
        if end <= replica.high_watermark:
            then("")
            return
        late = 2 * MS + self.owner.stream.below(MS)
        self.owner.later(us + late, replica.stop_waiting, replica.wait_for(end, then), error)

    # ---- consumer and metadata requests ----------------------------------------------------------
    def on_consume(self, src: int, asked: Consume) -> None:
        """Respond to a consumer's fetch with committed records, waiting briefly if there are
        none.
        """
        replica = self.partitions.get(asked.name)
        error = UNKNOWN_PARTITION if replica is None else replica.wrong_epoch(asked.leader_epoch)
        if replica is None or error:
            self._refuse_consumer(src, asked, error)
            return
        if not 0 <= asked.offset <= replica.log.end:
            self.owner.answer(src, asked, Consumed, OUT_OF_RANGE, replica.high_watermark)
            return

        def then(error: str) -> None:
            if error == NOT_LEADER:
                self._refuse_consumer(src, asked, error)
            else:
                batches = replica.committed(asked.offset)
                self.owner.answer(src, asked, Consumed, "", replica.high_watermark, batches)

        self._wait(replica, asked.offset + 1, then, asked.wait, TIMED_OUT)

    def _refuse_consumer(self, src: int, request: Consume, error: str) -> None:
        leader = self.image.leader_of(request.name)
        self.owner.answer(src, request, Consumed, error, 0, (), *leader)

    def on_epoch_end(self, src: int, asked: AskEpochEnd) -> None:
        replica = self.partitions.get(asked.name)
        error = NOT_LEADER if replica is None else replica.wrong_epoch(asked.leader_epoch)
        epoch_end = (-1, -1)
        if replica is not None and not error:
            epoch_end = replica.log.epochs.end_of(asked.epoch, replica.log.end)
        self.owner.answer(src, asked, EpochEnd, error, *epoch_end)

    def on_metadata(self, src: int, asked: AskMetadata) -> None:
        """Respond with this broker's metadata, and request the creation of unknown topic
        partitions.
        """
        known = self.image.partitions
        for name in asked.names:
            if name not in known and name not in self.created:
                self.created.add(name)
                self.create.ask(partial(self._made, name), CreatePartition, name)
        leaders = tuple(
            (name, *self.image.leader_of(name)) for name in asked.names if name in known
        )
        self.owner.answer(src, asked, ClusterMetadata, "", self.image.alive(), leaders)

    def _made(self, name: str, answer: PartitionCreated | None) -> None:
        self.created.discard(name)
