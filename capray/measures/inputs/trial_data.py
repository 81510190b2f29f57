"""The input of all measures: a history with its faults, and the rest of its trial's record.

Decides: nothing. Each part is worked out once, when a measure first asks for it.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any

import numpy as np

from capray.checkers.append_only_logs import Partition, partitions
from capray.checkers.linearizability.zones import ValueClusters
from capray.measures.consistency.staleness import (
    StaleRead,
    filter_stale_reads,
    gamma_us,
    possibly_stale_reads,
    stale_reads,
)
from capray.measures.inputs.history_columns import HistoryColumns, with_columns
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.replica_values import logs_at_end
from capray.measures.inputs.replica_version_intervals import KeyVersions, build_key_versions
from capray.measures.inputs.surviving_writes import surviving_writes
from capray.record.record import Operation, Record

LOCKS = frozenset(("acquire", "release", "lost"))
# these leave a value that nobody wrote, or many did: a total, a balance, nothing after a while
UNWRITTEN = frozenset(("increment", "write-for", "txn"))
REGISTER = frozenset(("read", "write", "delete", "cas"))
LOG = frozenset(("append", "poll"))
Needs = tuple[int | str, int | str]  # of replicas, by a read and a write: a number or a level


class TrialData:
    """A history, its faults, and what every key held at first; with a record also what replicas
    held and what was counted.

    `history` leaves out a trial's locks, which are in `whole`. `needs`: how many replicas an
    operation needs, where that is known."""

    def __init__(
        self,
        history: Sequence[Operation],
        calendar: FaultTimeline,
        initial: Any = None,
        record: Record | None = None,
        needs: Needs | None = None,
    ) -> None:
        self.whole: HistoryColumns = with_columns(history)
        # a client in line for a lock neither reads nor writes, and waits as long as it takes
        in_line = record is not None and record.visitors and self.whole.functions & LOCKS
        keep = np.array([op.f not in LOCKS for op in self.whole], bool) if in_line else None
        self.history = self.whole if keep is None else self.whole.only(keep)
        self.calendar = calendar
        self.initial = initial
        self.needs = needs
        self._record = record

    @property
    def record(self) -> Record:
        """The trial's record. Only a measure that is read from the history alone does without."""
        assert self._record is not None, "a measure of `H` reads no record"
        return self._record

    @property
    def from_boot(self) -> bool:
        """Whether the cluster started with the history, as in every trial: a trial's record names
        its scenario, and a real store was up before anyone recorded it."""
        return self._record is not None and bool(self._record.scenario)

    @cached_property
    def logs(self) -> dict[str | None, Partition] | None:
        """The log in each key, where keys are logs; else null."""
        functions = self.history.functions
        asked = functions if self.from_boot else functions & {"poll"}
        if not asked or not functions <= LOG:
            return None  # a list that is appended to, and read, is none
        was_read = self.history.final.any()
        known = self._record is not None and self._record.versions and not was_read
        return partitions(self.history, logs_at_end(self.record) if known else {})

    @cached_property
    def keys(self) -> dict[str, KeyVersions] | None:
        """What each replica held of every key; null where versions are not known, or hold more than
        what was written, and of logs, whose values do not replace one another."""
        if self.logs is not None:
            return None
        if self.record.visitors and self.whole.functions & UNWRITTEN:
            return None
        return build_key_versions(self.record)

    @cached_property
    def kept(self) -> dict[str, set[int]]:
        """By key the writes that are not lost, by their numbers; none where versions are not
        known."""
        return surviving_writes(self.record, self.history, self.keys or {}, self.calendar)

    # ---- what the history alone proves -----------------------------------------------------------
    @cached_property
    def clusters(self) -> ValueClusters | None:
        """The history's operations by the value that they wrote or read; null where those are not
        distinct, or no register's."""
        ops = self.history
        return ops.clusters(self.initial) if ops.functions <= REGISTER else None

    @cached_property
    def gamma_us(self) -> int | None:
        """`staleness.gamma_us` of the history."""
        return gamma_us(self.history, self.initial)

    @cached_property
    def doubtful(self) -> list[tuple[int, int]]:
        """`staleness.possibly_stale_reads`; none where the history is linearizable."""
        clusters = self.clusters
        return (
            []
            if clusters is None or self.gamma_us == 0
            else possibly_stale_reads(self.history, clusters)
        )

    @cached_property
    def stale(self) -> list[StaleRead] | None:
        """`staleness.stale_reads` of the history."""
        if self.clusters is None:
            return stale_reads(self.history, self.initial)
        return filter_stale_reads(self.history, self.clusters, self.doubtful)
