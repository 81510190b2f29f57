"""The distance of a register history from linearizable: Gamma, Delta, stale reads, provably lost
writes.

Decides: these measures.
May not know: policies, versions.
Sources: docs/measures.md, "Inconsistency"; Golab, Li and Shah, "Analyzing consistency properties
for fun and profit", PODC 2011 (Delta); Golab et al., "Client-centric benchmarking of eventual
consistency", ICDCS 2014 (Gamma, its scores from zones).

All need distinct written values, else they are None.
A delete is an operation that overwrites, and that is lost where what it deleted is read again. A
read that finds nothing does not say which delete it is of. So it counts as a read of the last
possible delete: results are lower bounds there, Gamma and Delta None.
What is stale by the store's own order, which finds more, is in
capray.measures.consistency.stale_by_write_order.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import accumulate
from typing import Any, NamedTuple

import numpy as np

from capray.checkers.linearizability.zones import (
    FOREVER,
    ClusterArrays,
    Times,
    ValueClusters,
    find_zone_conflict,
)
from capray.checkers.value_equality import canonical
from capray.measures.inputs.history_columns import HistoryColumns, clusters_of, with_columns
from capray.record.record import Operation

OVERWRITES = ("write", "delete")


def gamma_us(ops: Sequence[Operation], initial: Any = None) -> int | None:
    """The smallest g such that the history is linearizable with each operation's start g/2 earlier
    and end g/2 later, in microseconds.

    None where values are not distinct, or where some read returned what was never written (no g
    helps).
    """
    clusters = clusters_of(ops, initial)
    if clusters is None or clusters.thin:
        return None
    # Moving every completion g later is the same, for every comparison, as g/2 on either side.
    early = max((clusters.begin[c] - _end(ops[i]) for i, c in clusters.early), default=0)
    return max(early, _overlap(clusters.columns))


def _overlap(columns: ClusterArrays) -> int:
    """The most by which two clusters of one key contradict each other, 0 for none.

    Of a and b each must come before the other by the lesser of last(b) - first(a) and last(a) -
    first(b). That is the second where first + last is the lesser for a: so in this order each needs
    only to be held against the greatest `last` before it."""
    order = np.lexsort((columns.first + columns.last, columns.key))
    first, last, key = columns.first[order], columns.last[order], columns.key[order]
    by = _greatest_so_far(key, last)[:-1] - first[1:]
    return int(by[key[1:] == key[:-1]].max(initial=0))


def _greatest_so_far(key: Times, values: Times) -> Times:
    """The running maximum of each key's values; the keys ascend. Each key's ranks lie above those
    of the key before it, so that all keys are one line."""
    levels, lift = np.sort(values), key * len(values)
    top = np.maximum.accumulate(np.searchsorted(levels, values) + lift) - lift
    return np.asarray(levels[top])


def _greatest_until(key: Times, at: Times, values: Times, of: Times, until: Times) -> Times:
    """For each instant `until`, of the key `of`, the greatest of that key's values from before
    it. There is one."""
    instants, size = np.sort(at), len(at) + 1
    line = np.searchsorted(instants, at) + key * size
    order = np.argsort(line, kind="stable")
    ends = np.searchsorted(instants, until) + of * size
    return _greatest_so_far(key[order], values[order])[np.searchsorted(line[order], ends) - 1]


def delta_us(ops: Sequence[Operation], initial: Any = None) -> int | None:
    """The smallest d such that the history is linearizable with each read's start d earlier, in
    microseconds: every read is at most d stale.

    None where values are not distinct, or where a read returned what was never, or only later,
    written (no d helps).
    """
    clusters = clusters_of(ops, initial)
    if clusters is None or clusters.thin or clusters.early:
        return None
    first, last, begin, _, key, _, _ = clusters.columns
    return _least(
        lambda d: find_zone_conflict(first, np.maximum(begin, last - d), key) is None, ops
    )


def _end(op: Operation) -> int:
    return FOREVER if op.complete is None else op.complete


def _least(holds: Callable[[int], bool], ops: Sequence[Operation]) -> int:
    """The least value at which a property that then stays true holds; the history's own length is
    always enough."""
    if holds(0):
        return 0
    low, high = (
        0,
        max(max(op.invoke, op.complete or 0) for op in ops) - min(op.invoke for op in ops) + 1,
    )
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (low, middle) if holds(middle) else (middle, high)
    return high


# ---- stale reads ---------------------------------------------------------------------------------


class StaleRead(NamedTuple):
    """A read that returned an overwritten value: its position, its invocation minus the earliest
    completion of a write that overwrites what it returned, and the number of such writes completed
    before it began (a lower bound of k - 1 of k-atomicity)."""

    position: int
    age_us: int
    behind: int


class _Writes:
    """One key's ok writes in order of invocation."""

    def __init__(self, writes: list[tuple[int, int]]) -> None:
        writes.sort()
        self.invoke = [invoke for invoke, _ in writes]
        self.complete = np.array([complete for _, complete in writes], np.int64)
        tail = list(accumulate(reversed([complete for _, complete in writes]), min))
        self.earliest_after = [*reversed(tail), FOREVER]

    def staleness(self, completed: int, begins: int) -> tuple[int, int] | None:
        """(age, versions behind) of a read that begins then, of a write completed then; None if it
        is fresh."""
        later = bisect_right(self.invoke, completed)
        earliest = self.earliest_after[later]
        if earliest >= begins:
            return None
        until = bisect_right(self.invoke, begins)
        return begins - earliest, int(np.count_nonzero(self.complete[later:until] < begins))


def stale_reads(ops: Sequence[Operation], initial: Any = None) -> list[StaleRead] | None:
    """Every stale ok read of a whole history, in order of position (docs/measures.md: an ok write
    overwrites w iff invoked after w had completed; the initial value is overwritten by every
    write). A read of what was never written is not stale but wrong: it is not in the list. None
    where values are not distinct."""
    completed = _completed(ops, initial)
    return None if completed is None else _stale(ops, completed)


def possibly_stale_reads(ops: HistoryColumns, found: ValueClusters) -> list[tuple[int, int]]:
    """The reads, as in `ValueClusters.reads`, that may be stale or break a session's order: before
    each began, something of its key was over that was written after something of its own cluster
    was.

    All others are neither stale nor, where processes ask one by one and no read came before its
    write, out of order: whatever a guarantee makes visible to a read was over when it began."""
    first, _, begin, _, key, position, cluster = found.columns
    newest = _greatest_until(key, first, begin, key[cluster], ops.invoke[position] + 1)
    return [found.reads[i] for i in np.flatnonzero(newest > first[cluster]).tolist()]


def filter_stale_reads(
    ops: Sequence[Operation], found: ValueClusters, reads: list[tuple[int, int]]
) -> list[StaleRead]:
    """Which of some of the clusters' reads are stale."""
    return _stale(ops, _completions(ops, found, reads)) if reads else []


def sibling_reads(ops: Sequence[Operation], found: ValueClusters) -> list[tuple[int, int]]:
    """The reads that returned several written values at once, each with the cluster of that which
    was completed last. So `filter_stale_reads` finds those that lack a write later than all of
    them."""
    reads = []
    for i in found.thin:
        op = ops[i]
        if isinstance(op.result, (list, tuple)) and op.result:
            table = found.tables[op.key]
            own = [table.get(canonical(value)) for value in op.result]
            known = [cluster for cluster in own if cluster is not None]
            if len(known) == len(own):
                reads.append((i, max(known, key=lambda cluster: _completion(ops, found, cluster))))
    return reads


def _stale(ops: Sequence[Operation], completions: list[tuple[int, int]]) -> list[StaleRead]:
    """Which of some reads are stale, given when what they returned was completed."""
    written: dict[str | None, list[tuple[int, int]]] = {}
    for op in ops:
        if op.f in OVERWRITES and op.type == "ok":
            written.setdefault(op.key, []).append((op.invoke, _end(op)))
    by_key = {key: _Writes(writes) for key, writes in written.items()}
    stale = []
    for i, completed in completions:
        op = ops[i]
        if op.key in by_key:
            result = by_key[op.key].staleness(completed, op.invoke)
            if result is not None:
                stale.append(StaleRead(i, *result))
    return stale


def _completed(ops: Sequence[Operation], initial: Any) -> list[tuple[int, int]] | None:
    """Each ok read of what was written (its position), and when that was completed: FOREVER for
    what is not known to have happened, -FOREVER for the initial value. A read that finds nothing is
    of the initial value or of any delete that began before it was over: of the last to be
    completed."""
    deletes: dict[str | None, list[Operation]] = {}
    for op in ops:
        if op.f == "delete" and op.type != "fail":
            deletes.setdefault(op.key, []).append(op)
    clusters = clusters_of([op for op in ops if op.f != "delete"] if deletes else ops, initial)
    if clusters is None or (deletes and initial is not None):
        return None
    if not deletes:
        return _completions(ops, clusters, clusters.reads)
    place = [i for i, op in enumerate(ops) if op.f != "delete"]
    out = []
    for i, c in clusters.reads:
        read, source = ops[place[i]], clusters.write[c]
        if source >= 0:
            out.append((place[i], _end(ops[place[source]])))
        else:
            begun = [_end(op) for op in deletes.get(read.key, ()) if op.invoke <= _end(read)]
            out.append((place[i], max(begun, default=-FOREVER)))
    return out


def _completions(
    ops: Sequence[Operation], clusters: ValueClusters, reads: Sequence[tuple[int, int]]
) -> list[tuple[int, int]]:
    """Some of the clusters' reads, each with when the write that it returned was completed."""
    return [(i, _completion(ops, clusters, cluster)) for i, cluster in reads]


def _completion(ops: Sequence[Operation], clusters: ValueClusters, cluster: int) -> int:
    """When a cluster's write was completed; -FOREVER for an initial value."""
    source = clusters.write[cluster]
    return -FOREVER if source < 0 else _end(ops[source])


def lost_writes_provable(ops: Sequence[Operation], initial: Any = None) -> int | None:
    """How many ok writes and deletes the history alone proves lost: invoked after everything that
    their key's last reads returned had completed.

    The last reads of a key are its `final` ones; where the history marks none at all, those that
    began after every other operation on the key was over. Where the last reads differ, a write
    counts only if it is later than all that they returned. None where values are not distinct or
    there are no last reads; an `info` write that is still read proves nothing.
    """
    completions = _completed(ops, initial)
    if completions is None:
        return None
    last = last_reads(ops)
    if not last:
        return None
    completed = dict(completions)
    survived: dict[str | None, int] = {}
    for i in last:
        if i in completed:
            survived[ops[i].key] = max(completed[i], survived.get(ops[i].key, -FOREVER))
    begun = {key: min(ops[i].invoke for i in last if ops[i].key == key) for key in survived}
    return sum(
        op.f in OVERWRITES
        and op.type == "ok"
        and op.key in survived
        and survived[op.key] < op.invoke
        and _end(op) < begun[op.key]
        for op in ops
    )


def last_reads(ops: Sequence[Operation]) -> list[int]:
    """The positions of the ok reads that show what was left at the end (`lost_writes_provable`)."""
    columns = with_columns(ops)
    answered = columns.is_read & columns.said_ok
    if (answered & columns.final).any():
        return np.flatnonzero(answered & columns.final).tolist()
    reads = np.flatnonzero(answered).tolist()
    over: dict[str | None, int] = {}
    for op in ops:
        if op.f in OVERWRITES and op.type != "fail":
            over[op.key] = max(
                over.get(op.key, -FOREVER), _end(op) if op.type == "ok" else op.invoke
            )
    return [i for i in reads if ops[i].invoke > over.get(ops[i].key, FOREVER)]
