"""Kafka's producer, after KafkaProducer, RecordAccumulator, Sender and TransactionManager.

- A record waits linger.ms for other records to join its batch. The batch is sent to the leader and
  retried with backoff. After delivery.timeout.ms, it expires with an unknown outcome.
- An idempotent producer gives batches sequence numbers, and retries them in order. If a broker has
  lost earlier batches, the sequence numbers restart in a new producer epoch.
"""

from functools import partial
from typing import Any

from capray.policies.kafka.client import Client, Leader, RequestListener
from capray.policies.kafka.connections import backoff
from capray.policies.kafka.log import FENCED_PRODUCER, NO_PRODUCER, OUT_OF_ORDER, Batch
from capray.policies.kafka.messages import (
    FENCED_EPOCH,
    NOT_LEADER,
    UNKNOWN_PARTITION,
    Produce,
    Produced,
)
from capray.policies.kafka.settings import ClientSettings
from capray.replica import Replica, Request

RETRY_MOST_US = 1_000_000  # retry.backoff.max.ms
NEVER_SENT = -1
ACKS = {"all": -1}
EXPIRED = "Expiring 1 record(s): {} ms has passed since batch creation"
# InvalidMetadataException
WRONG_METADATA = (NOT_LEADER, FENCED_EPOCH, UNKNOWN_PARTITION)


class ProducerBatch:
    """A producer's batch that has not completed. `records` holds (request ID, value) pairs."""

    __slots__ = ("created", "epoch", "not_before", "on_its_way", "records", "sequence", "tries")

    def __init__(self, created: int) -> None:
        self.created = created
        self.records: list[tuple[int, Any]] = []
        self.on_its_way = False
        self.tries = 0
        self.not_before = 0
        self.epoch = 0  # the leader epoch of the last attempt
        self.sequence = NEVER_SENT


class PartitionQueue:
    """A producer's pending batches and sequence numbers for one topic partition."""

    def __init__(self) -> None:
        self.batches: list[ProducerBatch] = []
        self.unresolved: list[ProducerBatch] = []  # expired batches that are still in flight
        self.epoch = 0
        self.next = 0

    def number(self, batch: ProducerBatch) -> int:
        if batch.sequence == NEVER_SENT:
            batch.sequence = self.next
            self.next += len(batch.records)
        return batch.sequence

    def begin_anew(self) -> None:
        """Start a new producer epoch and renumber the batches from 0
        (startSequencesAtBeginning).
        """
        self.epoch += 1
        self.next = 0
        for batch in self.batches:
            if batch.sequence != NEVER_SENT:
                batch.sequence = NEVER_SENT
                self.number(batch)


class Producer(Client):
    """A Kafka producer, which batches records and sends them to the leaders of topic partitions."""

    channel = "producer"

    def __init__(
        self,
        owner: Replica,
        desk: RequestListener,
        servers: tuple[int, ...],
        settings: ClientSettings,
    ) -> None:
        in_flight = settings.max_in_flight_requests_per_connection
        super().__init__(owner, desk, servers, settings, in_flight)
        self.acks = ACKS.get(str(settings.acks), settings.acks)
        self.id = owner.stream.below(1 << 31) if settings.idempotent else NO_PRODUCER
        self.lines: dict[str, PartitionQueue] = {}
        self.busy: dict[str, PartitionQueue] = {}  # the queues that have pending batches

    def send(self, request: Request) -> None:
        """Add a record to the open batch of its topic partition, as KafkaProducer.send() does."""
        if request.key not in self.lines:
            self.lines[request.key] = PartitionQueue()
        line = self.busy[request.key] = self.lines[request.key]
        batches = line.batches
        if not batches or batches[-1].tries or batches[-1].on_its_way:
            batches.append(ProducerBatch(self.elapsed))
        batches[-1].records.append((request.id, request.value))
        self.act()

    def act(self) -> None:
        """Expire old batches, send the batches that are due, and refresh metadata
        (Sender.runOnce).
        """
        self.net.poll()
        now, most = self.net.awake, self.settings.delivery_timeout_us
        for name, line in list(self.busy.items()):
            if line.batches and now - line.batches[0].created >= most:
                self._expire(line)
            if line.batches:
                self.net.wake_in(line.batches[0].created + most - now)
                self._drain(name, line)
            if not line.batches:
                del self.busy[name]
        self.refresh()

    def _expire(self, line: PartitionQueue) -> None:
        now, most = self.elapsed, self.settings.delivery_timeout_us
        old = [batch for batch in line.batches if now - batch.created >= most]
        for batch in old:
            line.batches.remove(batch)
            self._tell(batch, "info", None, EXPIRED.format((now - batch.created) // 1000))
        line.unresolved += [batch for batch in old if batch.on_its_way]
        if not line.unresolved and any(batch.sequence != NEVER_SENT for batch in old):
            line.begin_anew()

    def _drain(self, name: str, line: PartitionQueue) -> None:
        """Send a topic partition's due batches in order
        (RecordAccumulator.drainBatchesForOneNode).
        """
        for batch in [] if line.unresolved and self.id != NO_PRODUCER else list(line.batches):
            if batch.on_its_way:
                continue
            leader = self.leader(name)
            if leader is None:
                return
            left = self._due(batch, leader) - self.net.awake
            if left > 0:
                self.net.wake_in(left)
                return
            again = batch.sequence != NEVER_SENT and batch is not line.batches[0]
            if again or not self.net.ready(leader[0]):
                return
            self._send(name, line, batch, leader)

    def _due(self, batch: ProducerBatch, leader: Leader) -> int:
        """Return when a batch may be sent: after linger.ms, or for a retry after its backoff.

        A retry skips the backoff if there is a new leader.
        """
        if not batch.tries:
            return batch.created + self.settings.linger_us
        return batch.not_before if leader[1] <= batch.epoch else 0

    def _send(self, name: str, line: PartitionQueue, batch: ProducerBatch, leader: Leader) -> None:
        batch.on_its_way, batch.epoch = True, leader[1]
        values = tuple(value for _, value in batch.records)
        sequence = line.number(batch) if self.id != NO_PRODUCER else NEVER_SENT
        written = Batch(0, 0, self.id, line.epoch, sequence, values)
        about = name, self.acks, self.settings.request_timeout_us, written
        for request, _ in batch.records:
            self.desk.asks(request, leader[0])
        if self.acks:
            then = partial(self._answered, name, line, batch)
            self.net.ask(leader[0], then, Produce, *about)
        else:
            self.net.tell(leader[0], Produce, *about)
            line.batches.remove(batch)
            self._tell(batch, "ok", None, None)

    def _answered(
        self, name: str, line: PartitionQueue, batch: ProducerBatch, answer: Produced | None
    ) -> None:
        """Complete a batch that the broker has acknowledged, or schedule a retry
        (completeBatch).
        """
        batch.on_its_way = False
        if batch in line.unresolved:  # maybeResolveSequences
            line.unresolved.remove(batch)
            if not line.unresolved and batch.sequence != NEVER_SENT:
                line.begin_anew()
            return
        if answer is not None and not answer.error:
            line.batches.remove(batch)
            self._tell(batch, "ok", answer.offset, None)
            return
        self._try_again(line, batch)
        if answer is None:
            return
        if answer.error in WRONG_METADATA:
            self.wants_metadata = True
            self.hear_leader(name, answer.leader, answer.leader_epoch)
        elif answer.error in (OUT_OF_ORDER, FENCED_PRODUCER) and batch is line.batches[0]:
            line.begin_anew()

    def _try_again(self, line: PartitionQueue, batch: ProducerBatch) -> None:
        bounds = self.settings.retry_backoff_us, RETRY_MOST_US
        batch.not_before = self.elapsed + backoff(self.owner, bounds, batch.tries)
        batch.tries += 1

    def _tell(
        self, batch: ProducerBatch, outcome: str, offset: int | None, error: str | None
    ) -> None:
        for place, (request, _) in enumerate(batch.records):
            self.desk.done(request, outcome, None if offset is None else offset + place, error)
