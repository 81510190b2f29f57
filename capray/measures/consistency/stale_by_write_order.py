"""Reads that were out of date, by the store's own order of writes and by the clock.

Decides: when a write was overtaken, and so which reads are stale, and how old.
May not know: policies.

A write is overtaken when the first write that comes after it is acknowledged. After it comes:
- where a key's writes stand in one order: what is later in it;
- where a replica kept two newest writes beside each other (siblings): what replaced it on some
  replica, step by step;
- in every store: what was invoked after it had been completed. So a side that goes on by itself is
  out of date as soon as the other side confirms something newer, also where the store will keep
  both as siblings, or lose one of them.

The last is all that a history proves by itself (capray.measures.consistency.staleness). It finds
less: of a side that is cut off and writes in vain each read might be of the newest write.

A read of siblings is stale if one of them was replaced, or if a write came after all of them. Two
siblings that were written at once are a conflict, and neither makes the other stale.
Where updates commute, capray.measures.consistency.commuting says what is stale.
A read that finds nothing counts as the freshest possible: of the initial value, or of a delete
applied by then.

stale_share_ordered: ok reads that returned w although a write that comes after w had been
    acknowledged before the read was invoked / ok reads. After w comes what is later in the store's
    order of writes, what replaced w, and what was invoked after w had been completed. So it is
    never below stale_share
stale_reads_ordered: the number of those reads
staleness_max_ordered: the largest age of such a read: its invocation minus the earliest
    acknowledgement of a write that comes after what it returned; null where no read was stale
stale_by: what says, beside the history, that a read is stale. `order`: one order of all writes of a
    key; `replacement`: what replaced what, since there were siblings, updates that commute, or
    deletes; null: nothing, so that stale_share is all there is, and a lower bound
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from typing import Any

import numpy as np

from capray.checkers.value_equality import canonical
from capray.checkers.verdict import NEVER_US
from capray.measures.consistency.staleness import filter_stale_reads, sibling_reads
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.history_columns import (
    HistoryColumns,
    tally_reads_by_phase_and_side,
    with_columns,
)
from capray.measures.inputs.phases import PHASES, metric_column_name
from capray.measures.inputs.replica_version_intervals import KeyVersions
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row, share
from capray.record.record import Operation

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "stale_share_ordered",
        "V",
        since="2026-12-20",
        always=tuple(metric_column_name("stale_share_ordered", phase) for phase in PHASES),
        lines={
            "stale reads, by write order": "stale_share_ordered*",
            "  majority side": "stale_share_ordered*_majority",
            "  minority side": "stale_share_ordered*_minority",
            "  largest side": "stale_share_ordered*_largest",
        },
    ),
    Definition("stale_reads_ordered", "V", how="count"),
    Definition(
        "staleness_max_ordered",
        "V",
        how="us",
        lines={"  maximum staleness": "staleness_max_ordered*_us"},
    ),
    Definition("stale_by", "V", how="word", since="2026-12-20"),
)
# null until 2026-12-20 where `stale_by` is `replacement`
ONLY_BY_ORDER = tuple(
    metric_column_name(name, phase)
    for name in ("stale_share_ordered", "stale_reads_ordered", "staleness_max_ordered_us")
    for phase in PHASES
)
Order = tuple[int, ...]
Orders = Mapping[tuple[str | None, Hashable], Order]


def measure(seen: TrialData) -> Row:
    """The columns of DEFINITIONS, without final reads; null where versions are not known."""
    keys = seen.keys
    if keys is None:
        return stale_by_version_columns(seen, None)
    if any(holdings.merges for holdings in keys.values()):
        return {}  # capray.measures.consistency.commuting has them
    in_order = not any(holdings.siblings for holdings in keys.values())
    by = "order" if in_order and "delete" not in seen.history.functions else "replacement"
    return stale_by_version_columns(seen, stale_ages(seen), by)


def stale_ages(seen: TrialData) -> dict[int, int]:
    """Position -> age in microseconds of each stale ok read, final ones too, where versions are
    known and replace one another."""
    ages = _ages(seen.history, seen.keys or {}, seen.initial)
    provable = list(seen.stale or ())
    if seen.clusters is not None and seen.clusters.thin:
        siblings = sibling_reads(seen.history, seen.clusters)
        provable += filter_stale_reads(seen.history, seen.clusters, siblings)
    for read in provable:
        ages[read.position] = max(read.age_us, ages.get(read.position, 0))
    return ages


def _ages(ops: HistoryColumns, keys: Mapping[str, KeyVersions], initial: Any) -> dict[int, int]:
    deletes = [op for op in ops if op.f == "delete"] if "delete" in ops.functions else []
    timelines = {key: OverwriteTimes(holdings, deletes) for key, holdings in keys.items()}
    start, ages = canonical(initial), {}
    for i in np.flatnonzero(ops.is_read & ops.said_ok).tolist():
        op = ops[i]
        timeline = timelines.get(op.key)  # type: ignore[arg-type]
        if timeline is None:
            continue
        write = timeline.number.get(op.result) if op.result.__class__ is int else None
        if write is None:
            overtaken = timeline.overtaken_by(op, start)
        else:  # the usual: no call more than it needs
            overtaken = timeline.overtaken[write]
        if overtaken < op.invoke:
            ages[i] = op.invoke - overtaken
    return ages


def stale_by_order(
    history: Sequence[Operation], orders: Orders, initial: Any = None
) -> dict[int, int]:
    """The same of a history from elsewhere, where the order of some writes is known by key and
    value. Other writes neither overwrite nor are overwritten; the initial value is before all."""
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
    return _ages(with_columns(history), keys, initial)


def stale_by_version_columns(
    seen: TrialData, ages: Mapping[int, int] | None, by: str | None = None
) -> Row:
    """The columns of the stale reads with these positions and ages; null where they are not
    known."""
    row: Row = {"stale_by": by}
    for phase, side, meant, answered, own_ages in tally_reads_by_phase_and_side(
        seen.history, seen.calendar, ages
    ):
        row[metric_column_name("stale_share_ordered", phase, side)] = share(len(own_ages), answered)
        if phase in PHASES and not side:
            row[metric_column_name("stale_reads_ordered", phase)] = len(own_ages) if meant else None
            row[metric_column_name("staleness_max_ordered_us", phase)] = max(own_ages, default=None)
    return row


class OverwriteTimes:
    """One key: when each of its writes was overtaken, which is when the first write that comes
    after it was acknowledged; NEVER_US for never."""

    def __init__(self, found: KeyVersions, deletes: Iterable[Operation] = ()) -> None:
        """`deletes`: the history's."""
        done = [NEVER_US if acked is None else acked for acked in found.acked]
        for write in found.deletes:
            done[write] = _acknowledged(found.born[write], deletes)
        applied = [write for write, order in enumerate(found.orders) if order]
        self.number = found.number
        self.overtaken = [NEVER_US] * len(done)
        if found.siblings:
            self._by_replacement(found, sorted(applied, key=done.__getitem__), done)
        else:
            self._by_order(found.rank, applied, done)
        self.first = min([done[write] for write in applied], default=NEVER_US)
        self.deleted = [(found.born[write], self.overtaken[write]) for write in found.deletes]

    def _by_replacement(self, holdings: KeyVersions, writes: list[int], done: list[int]) -> None:
        """Go from each write, the first to be acknowledged first, down to all that it replaced."""
        steps = [replica.replaced for replica in holdings.on.values()]
        reached = set[int]()
        for newest in writes:
            waiting = [newest]
            while waiting:
                newer = waiting.pop()
                for older in {one for step in steps for one in step.get(newer, ())} - reached:
                    reached.add(older)
                    self.overtaken[older] = done[newest]
                    waiting.append(older)

    def _by_order(self, rank: list[int], writes: list[int], done: list[int]) -> None:
        """Go down the ranks with the earliest acknowledgement of what is above."""
        above = equal = NEVER_US  # the earliest of a higher rank, and of this one
        last = -1
        for write in sorted(writes, key=rank.__getitem__, reverse=True):
            if rank[write] != last:
                above, equal, last = min(above, equal), NEVER_US, rank[write]
            self.overtaken[write] = above
            equal = min(equal, done[write])

    def overtaken_by(self, read: Operation, initial: Hashable) -> int:
        """When what an ok read returned was overtaken: the first of siblings."""
        value = read.result
        if value is None and self.deleted:
            known = [
                overtaken for since, overtaken in self.deleted if since <= (read.complete or 0)
            ]
            return max(known, default=self.first)
        if isinstance(value, (list, tuple)):
            return min([self._of(canonical(one), initial) for one in value], default=self.first)
        return self._of(value if value.__class__ in (int, str) else canonical(value), initial)

    def _of(self, value: Hashable, initial: Hashable) -> int:
        if value == initial:
            return self.first
        write = self.number.get(value)
        return NEVER_US if write is None else self.overtaken[write]


def _acknowledged(applied: int, deletes: Iterable[Operation]) -> int:
    """When a delete that a replica applied then was acknowledged, at the latest: nothing says whose
    it was. NEVER_US where it may never have been."""
    under_way = [
        NEVER_US if op.type != "ok" or op.complete is None else op.complete
        for op in deletes
        if op.type != "fail"
        and op.invoke <= applied
        and (op.type != "ok" or applied <= (op.complete or 0))
    ]
    return max(under_way, default=NEVER_US)
