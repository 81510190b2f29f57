"""Check registers with distinct written values for linearizability in O(n log n) time.

The algorithm is from Gibbons and Korach, "Testing shared memories", SIAM J. Comput. 26 (1997),
section 4.1. It is exact and needs no search.

The write of a value and the reads that returned it form a cluster. The operations of a cluster are
contiguous in any linearization. Cluster b must therefore precede cluster a if some operation of b
completes before some operation of a begins, that is, if first_complete(b) < last_start(a). A
history is linearizable exactly if every read has a write that began by the time the read completed,
and no two clusters must each precede the other.

The interval between a cluster's first_complete and last_start is its zone. In a forward zone
(first_complete < last_start), the register must hold the value throughout. In a backward zone, all
operations of the cluster overlap, so any single instant in the zone is enough. Two forward zones
conflict if they overlap, and a backward zone conflicts with a forward zone that contains it.

The initial value is a write that completed before everything else. A write with an unknown outcome
completes at infinity, so it constrains nothing unless it is read. A completion and an invocation at
the same instant count as concurrent.
"""

from collections.abc import Hashable, Sequence
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.value_equality import PLAIN, canonical
from capray.measures.checkers.verdict import Evidence, Verdict, evidence_of
from capray.record.record import Operation

FOREVER = 1 << 61  # Half of NEVER_US, so that the difference of two times fits in 64 bits.
Times = npt.NDArray[np.int64]


class ClusterArrays(NamedTuple):
    """The fields of `ValueClusters` as NumPy arrays.

    `position` and `cluster` have one entry per read, and give its position in the history and its
    cluster.
    """

    first: Times
    last: Times
    begin: Times
    write: Times
    key: Times
    position: Times
    cluster: Times


class ValueClusters:
    """The clusters (a write and the reads of its value) of all keys of a history, as parallel
    lists.

    Attributes:
        first: The earliest completion time in each cluster.
        last: The latest invocation time in each cluster.
        begin: The invocation time of each cluster's write.
        write: The position of each cluster's write, or -1 for an initial value.
        key: The index in `names` of each cluster's key.
        reads: (position, cluster) for each read that has a cluster.
        early: (position, cluster) for reads that completed before their write began.
        thin: The positions of reads of values that were never written (thin-air reads).
    """

    def __init__(self) -> None:
        self.first: list[int] = []
        self.last: list[int] = []
        self.begin: list[int] = []
        self.write: list[int] = []
        self.key: list[int] = []
        self.names: list[str | None] = []
        self.tables: dict[str | None, dict[Hashable, int]] = {}
        self.reads: list[tuple[int, int]] = []
        self.early: list[tuple[int, int]] = []
        self.thin: list[int] = []
        self._columns: ClusterArrays | None = None

    @property
    def columns(self) -> ClusterArrays:
        """Return the fields of the clusters as NumPy arrays.

        The result is cached, so add all clusters before the first use.
        """
        if self._columns is None:
            reads = np.fromiter(chain.from_iterable(self.reads), np.int64, 2 * len(self.reads))
            self._columns = ClusterArrays(
                np.array(self.first, np.int64),
                np.array(self.last, np.int64),
                np.array(self.begin, np.int64),
                np.array(self.write, np.int64),
                np.array(self.key, np.int64),
                position=reads[::2],
                cluster=reads[1::2],
            )
        return self._columns

    def table(self, key: str | None, initial: Hashable) -> dict[Hashable, int]:
        """Start tracking the register `key`, and return its new map from values to cluster numbers.

        At first, the map has one entry, for the register's `initial` value.
        """
        number = len(self.names)
        self.names.append(key)
        table: dict[Hashable, int] = {initial: len(self.first)}
        self.tables[key] = table
        self.add(number, -1, -FOREVER, -FOREVER)
        return table

    def add(self, key: int, write: int, begin: int, complete: int) -> None:
        self.first.append(complete)
        self.last.append(begin)
        self.begin.append(begin)
        self.write.append(write)
        self.key.append(key)


def build_value_clusters(ops: Sequence[Operation], initial: Any = None) -> ValueClusters | None:
    """Group each write of a register history with the reads that returned its value.

    Return None if there are other operations than reads and writes, if a value is written twice to
    one key, or if the initial value is written.
    """
    groups = ValueClusters()
    tables, start = groups.tables, canonical(initial)
    first, last, begin, write, owner = (
        groups.first,
        groups.last,
        groups.begin,
        groups.write,
        groups.key,
    )
    reads: list[tuple[int, Operation]] = []
    for i, op in enumerate(ops):
        kind = op.type
        if kind == "fail":
            continue
        f = op.f
        if f == "read":
            if kind == "ok":
                reads.append((i, op))
        elif f != "write":
            return None
        else:
            table = tables.get(op.key)
            if table is None:
                table = groups.table(op.key, start)
            value = op.value
            if value.__class__ not in PLAIN:
                value = canonical(value)
            if value in table:
                return None
            table[value] = len(first)
            invoke = op.invoke
            first.append(FOREVER if kind == "info" else op.complete)  # type: ignore[arg-type]
            last.append(invoke)
            begin.append(invoke)
            write.append(i)
            owner.append(owner[table[start]])
    _place_reads(groups, reads, start)
    return groups


def _place_reads(
    clusters: ValueClusters, reads: list[tuple[int, Operation]], start: Hashable
) -> None:
    """Add each successful read to the cluster of the value that it returned.

    A read of a value that was never written goes to `clusters.thin` instead. A read that completed
    before its write began is also listed in `clusters.early`.
    """
    tables, first, last, begin, placed = (
        clusters.tables,
        clusters.first,
        clusters.last,
        clusters.begin,
        clusters.reads,
    )
    for i, op in reads:
        table = tables.get(op.key)
        if table is None:
            table = clusters.table(op.key, start)
        value = op.result
        if value.__class__ not in PLAIN:
            value = canonical(value)
        cluster = table.get(value)
        if cluster is None:
            clusters.thin.append(i)
            continue
        placed.append((i, cluster))
        complete: int = op.complete  # type: ignore[assignment]
        if complete < first[cluster]:
            first[cluster] = complete
            if complete < begin[cluster]:
                clusters.early.append((i, cluster))
        if op.invoke > last[cluster]:  # noqa: PLR1730  # (a call to max is too slow here)
            last[cluster] = op.invoke


def find_zone_conflict(first: Times, last: Times, key: Times) -> tuple[int, int] | None:
    """Return two clusters of one key that must each precede the other, or None if there are none.

    Clusters are given by their indexes in the three arrays. For each cluster, `first` has the
    earliest completion time, `last` the latest invocation time, and `key` the number of its key. If
    several conflicts are found, the one that spans the shortest time is returned.
    """
    count = len(first)
    if not count:
        return None
    # Replace times with dense ranks, which preserve ties. Then shift each key's ranks above those
    # of the previous key, so that one pass handles all keys.
    ranks = np.unique(np.concatenate((first, last)), return_inverse=True)[1].astype(np.int64)
    lift = key * (2 * count + 1)
    low, high = ranks[:count] + lift, ranks[count:] + lift
    forward = np.flatnonzero(low < high)
    if not len(forward):
        return None
    forward = forward[np.argsort(low[forward], kind="stable")]
    f, s = low[forward], high[forward]
    over = np.flatnonzero(s[:-1] > f[1:])
    pairs_a, pairs_b = forward[over], forward[over + 1]
    backward = np.flatnonzero(low >= high)
    around = np.searchsorted(f, high[backward], side="left") - 1
    inside = (around >= 0) & (s[around] > low[backward])
    pairs_a = np.concatenate((pairs_a, forward[around[inside]]))
    pairs_b = np.concatenate((pairs_b, backward[inside]))
    if not len(pairs_a):
        return None
    span = np.maximum(last[pairs_a], last[pairs_b]) - np.minimum(first[pairs_a], first[pairs_b])
    best = int(np.argmin(span))
    return int(pairs_a[best]), int(pairs_b[best])


def check_zones(ops: Sequence[Operation], found: ValueClusters) -> Verdict:
    """Check a register history with distinct written values for linearizability.

    `found` holds the history's clusters, each of which is a write with the reads that returned its
    value. An invalid verdict includes the conflicting operations as evidence.
    """
    answer = Verdict(
        status="valid", algorithm="zones", ops=len(ops), keys=len(found.names), by_key=True
    )
    if found.thin:
        answer.evidence = _never_written(ops, found.thin[0])
    elif found.early:
        answer.evidence = _read_before_write(ops, found, *found.early[0])
    else:
        pair = find_zone_conflict(found.columns.first, found.columns.last, found.columns.key)
        if pair is not None:
            answer.evidence = _contradiction(ops, found, *pair)
    if answer.evidence is not None:
        answer.status = "invalid"
    return answer


# ---- evidence ------------------------------------------------------------------------------------


def _show(ops: Sequence[Operation], i: int) -> str:
    op = ops[i]
    what = f"read {op.result!r}" if op.f == "read" else f"write {op.value!r}"
    return (
        f"{what} by process {op.process} [{op.invoke}, "
        f"{'...' if op.complete is None else op.complete}]"
    )


def _never_written(ops: Sequence[Operation], i: int) -> Evidence:
    return evidence_of(ops, [i], templates.NEVER_WRITTEN.format(read=_show(ops, i)))


def _read_before_write(
    ops: Sequence[Operation], clusters: ValueClusters, i: int, cluster: int
) -> Evidence:
    write = clusters.write[cluster]
    problem = templates.COMPLETED_BEFORE.format(earlier=_show(ops, i), later=_show(ops, write))
    return evidence_of(ops, [i, write], problem)


def _members(clusters: ValueClusters, cluster: int) -> list[int]:
    own = [clusters.write[cluster]] if clusters.write[cluster] >= 0 else []
    return own + [i for i, c in clusters.reads if c == cluster]


def _contradiction(ops: Sequence[Operation], clusters: ValueClusters, a: int, b: int) -> Evidence:
    """Return evidence that the clusters `a` and `b` must each precede the other.

    For each direction, the evidence names an operation of one cluster that completed before an
    operation of the other began.
    """
    parts, offending = [], []
    members = {a: _members(clusters, a), b: _members(clusters, b)}
    for before, after in ((a, b), (b, a)):
        late = max(members[after], key=lambda i: ops[i].invoke)
        ended = [i for i in members[before] if ops[i].complete is not None]
        offending.append(late)
        if clusters.write[before] < 0:
            parts.append(templates.INITIAL_VALUE_BEFORE.format(later=_show(ops, late)))
            continue
        early = min(ended, key=lambda i: ops[i].complete or 0)
        offending.append(early)
        parts.append(
            templates.COMPLETED_BEFORE.format(earlier=_show(ops, early), later=_show(ops, late))
        )
    shown = [i for i in members[a] + members[b] if i in offending or ops[i].f == "write"]
    problem = templates.CONTRADICTION.format(first=parts[0], second=parts[1])
    return evidence_of(ops, sorted(offending), problem, shown)
