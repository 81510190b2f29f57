"""Functions of the metrics that only programs written for released versions call."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from capray.common.plain_data import Row
from capray.measures.checkers.linearizability.zones import find_zone_conflict
from capray.measures.checkers.value_equality import canonical
from capray.measures.consistency.commuting import BUDGET, _measure
from capray.measures.consistency.stale_by_write_order import (
    Order,
    Orders,
    _ages,
    measure,
    stale_by_version_columns,
)
from capray.measures.consistency.staleness import _least
from capray.measures.inputs.history_columns import clusters_of, with_columns
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.replica_version_intervals import KeyVersions
from capray.measures.inputs.trial_data import TrialData
from capray.measures.measure import _ALL, AliasedRow, Measurement, count_nodes
from capray.measures.readings import _has_not_ended, flag_metric_of
from capray.record.record import FaultWindow, Operation, Record


class TtlWrites(NamedTuple):
    """The acknowledged TTL writes of one key, as the first versions summarized them."""

    answered: list[int]
    begun: list[int]
    shortest: int
    ends: dict[object, int]


Writes = TtlWrites  # A definition that has moved is looked up here by its released name.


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


def measure_history(
    history: Sequence[Operation],
    faults: Sequence[FaultWindow] = (),
    nodes: int | None = None,
    initial: Any = None,
) -> Measurement:
    """Compute the metrics that need only a client history, such as one recorded by Jepsen.

    `nodes` is the size of the cluster. By default it is inferred from the history and the faults.
    """
    calendar = FaultTimeline(faults, count_nodes(history, faults) if nodes is None else nodes)
    seen = TrialData(history, calendar, initial)
    row: Measurement = {}
    for file in _OF_HISTORIES:
        row.update(file.measure(seen))
    return AliasedRow(row)


def delta_us(ops: Sequence[Operation], initial: Any = None) -> int | None:
    """Return Delta, the smallest d that makes the history linearizable if every read starts d
    earlier, in microseconds. No read is staler than Delta (Golab, Li and Shah, PODC 2011).

    Returns None if written values are not unique, or if a read returned a value that was written
    only later or never.
    """
    clusters = clusters_of(ops, initial)
    if clusters is None or clusters.thin or clusters.early:
        return None
    first, last, begin, _, key, _, _ = clusters.columns
    return _least(
        lambda d: find_zone_conflict(first, np.maximum(begin, last - d), key) is None, ops
    )


def stale_by_order(
    history: Sequence[Operation], orders: Orders, initial: Any = None
) -> dict[int, int]:
    """Return the age of each stale read of an imported history, by the read's position.

    `orders` gives the known positions in the write order, by key and value. Writes that are not
    listed neither supersede other writes nor are superseded. The initial value precedes all writes.
    """
    keys: dict[str, KeyVersions] = defaultdict(lambda: KeyVersions(()))
    for (key, value), order in orders.items():
        holdings = keys[key or ""]
        holdings.orders[holdings.write(value, 0)] = order
    for op in history:
        if op.f == "write" and op.type == "ok" and (op.key, canonical(op.value)) in orders:
            holdings = keys[op.key or ""]
            holdings.acked[holdings.number[canonical(op.value)]] = op.complete
    for holdings in keys.values():
        holdings.close()
    return _ages(with_columns(history), keys, initial, {})


# The modules that need only a history, and therefore also apply to histories of real databases.
_OF_HISTORIES = [
    file for file in _ALL if {definition.of for definition in file.DEFINITIONS} == {"H"}
]


def never_ended(metrics: Mapping[str, Any], column: str) -> bool:
    """Return whether the trial ended before the event that a duration waits for."""
    return _has_not_ended(metrics, column, flag_metric_of(column))
