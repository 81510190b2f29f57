"""The log of one topic partition on one Kafka broker, after UnifiedLog and ProducerStateManager.

The log holds record batches by offset. It also remembers each idempotent producer's latest batches,
in order to detect duplicates and gaps in their sequence numbers.
"""

from bisect import bisect_right
from collections import deque
from operator import attrgetter
from typing import Any

import msgspec

from capray.policies.kafka.kraft.metadata import Epochs

OFFSET = attrgetter("offset")
NO_PRODUCER = -1
KEPT = 5  # ProducerStateEntry.NUM_BATCHES_TO_RETAIN
OUT_OF_ORDER = "OUT_OF_ORDER_SEQUENCE_NUMBER"
FENCED_PRODUCER = "INVALID_PRODUCER_EPOCH"


class Batch(msgspec.Struct, frozen=True, array_like=True):
    """A batch of Kafka records that were written together.

    `offset` belongs to the first record, and `epoch` is the epoch of the leader that appended the
    batch. `sequence` numbers an idempotent producer's records in this topic partition.
    """

    offset: int
    epoch: int
    producer: int
    producer_epoch: int
    sequence: int
    values: tuple[Any, ...]

    @property
    def end(self) -> int:
        return self.offset + len(self.values)


class Log:
    """The record batches that one replica of a topic partition holds."""

    def __init__(self) -> None:
        self.batches: list[Batch] = []
        self.epochs = Epochs()
        self.end = 0
        self.producers: dict[int, deque[Batch]] = {}  # the latest batches of each producer

    def append(self, batch: Batch) -> None:
        self.batches.append(batch)
        self.epochs.note(batch.epoch, batch.offset)
        self.end = batch.end
        self._remember(batch)

    def _remember(self, batch: Batch) -> None:
        if batch.producer != NO_PRODUCER:
            if batch.producer not in self.producers:
                self.producers[batch.producer] = deque(maxlen=KEPT)
            self.producers[batch.producer].append(batch)

    def truncate(self, end: int) -> list[Batch]:
        """Remove the batches that extend beyond offset `end`, and return them, newest first."""
        dropped = []
        while self.batches and self.batches[-1].end > end:
            dropped.append(self.batches.pop())
        self.end = self.batches[-1].end if self.batches else 0
        self.epochs.cut(self.end)
        if dropped:
            self.producers = {}
            for batch in self.batches:
                self._remember(batch)
        return dropped

    def read(self, offset: int, end: int) -> tuple[Batch, ...]:
        """Return the batches that contain offsets from `offset` up to, but not including, `end`."""
        if offset >= self.end:
            return ()
        first = bisect_right(self.batches, offset, key=OFFSET)
        if first and self.batches[first - 1].end > offset:
            first -= 1
        return tuple(self.batches[first : bisect_right(self.batches, end - 1, key=OFFSET)])

    def check(self, batch: Batch) -> tuple[str, int]:
        """Validate an idempotent producer's batch (ProducerAppendInfo.checkSequence).

        Return the error ("" if none) and the batch's offset if it is a duplicate (otherwise -1). An
        unknown producer may start with any sequence number.
        """
        known = self.producers.get(batch.producer)
        if not known:
            return "", -1
        newest = known[-1]
        if batch.producer_epoch < newest.producer_epoch:
            return FENCED_PRODUCER, -1
        if batch.producer_epoch > newest.producer_epoch:
            return ("" if batch.sequence == 0 else OUT_OF_ORDER), -1
        for old in known:
            if old.producer_epoch == batch.producer_epoch and old.sequence == batch.sequence:
                return "", old.offset
        expected = newest.sequence + len(newest.values)
        return ("" if batch.sequence == expected else OUT_OF_ORDER), -1
