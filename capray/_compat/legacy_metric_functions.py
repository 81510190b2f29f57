"""Functions of the metrics that only programs written for released versions call."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import Any

from capray.measures.consistency.commuting import BUDGET, _measure
from capray.measures.consistency.stale_by_write_order import (
    Order,
    measure,
    stale_by_version_columns,
)
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.replica_version_intervals import KeyVersions
from capray.measures.inputs.trial_data import TrialData
from capray.plain_data import Row
from capray.record.record import Operation, Record


def orders_of(keys: Mapping[str, KeyVersions]) -> dict[tuple[str | None, Hashable], Order]:
    """Return the database's order of every write that some replica applied, by key and value.

    The result is the argument that `stale_by_order` takes.
    """
    return {
        (key, value): holdings.orders[write]
        for key, holdings in keys.items()
        for value, write in holdings.number.items()
        if holdings.orders[write]
    }


def ordered_staleness(
    history: Sequence[Operation],
    keys: Mapping[str, KeyVersions] | None,
    calendar: FaultTimeline,
    initial: Any = None,
) -> Row:
    """Return the metrics of the reads that were stale by the database's own order of writes."""
    seen = TrialData(history, calendar, initial)
    seen.keys = None if keys is None else dict(keys)
    seen.kept = {}  # Without the record, it is unknown which writes were lost.
    return measure(seen) or stale_by_version_columns(seen, None)


def measure_merged(record: Record, calendar: FaultTimeline, budget: int = BUDGET) -> Row:
    """Return the inconsistency metrics of a trial with counters or sets, whose updates commute."""
    return _measure(record, calendar, budget)[0]


def count_lost_writes(record: Record, primary: int) -> int:
    """Count the acknowledged writes that the server `primary` lacks at the end of the trial."""
    kept: set[Any] = set()
    for version in record.versions or ():
        if version.node == primary:
            (kept.discard if version.kind == "discard" else kept.add)(version.value)
    return sum(
        op.type == "ok" and op.f == "write" and op.value not in kept for op in record.history
    )


lost = count_lost_writes
