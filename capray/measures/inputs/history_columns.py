"""A history with arrays of its operations' times and outcomes, made once for all measures.

Decides: nothing. phases.py judges one operation, these arrays hold all.
May not know: faults, what is measured.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import compress
from typing import Any, Generic, NamedTuple, TypeVar

import numpy as np
import numpy.typing as npt

from capray.checkers.linearizability.zones import ValueClusters, build_value_clusters
from capray.checkers.verdict import NEVER_US
from capray.measures.inputs.phases import READS, FaultTimeline, is_ok, is_unanswered, kind_of
from capray.record.record import Operation

Flags = npt.NDArray[np.bool_]
Times = npt.NDArray[np.int64]
Found = TypeVar("Found")
Place = tuple[int, int]  # a stretch of time (its number in FaultTimeline.cells), and a node


class HistoryColumns(list[Operation]):
    """The operations of a history, and arrays with a value for each of them.

    Times, in microseconds: `due`, `invoke`, `complete`, `deadline` (NEVER_US where there is none).
    Flags: `ok` (answered in time), `said_ok` (answered at all by `ok`), `unanswered`, `final`,
    `is_read`. `node` is -1 where it is not known.
    `of["read"]`, `of["write"]`, `of[""]`: which operations are of that kind, without final reads.
    """

    def __init__(self, history: Sequence[Operation]) -> None:
        super().__init__(history)
        self._places: tuple[FaultTimeline, list[Place], Times] | None = None
        self._clusters: tuple[Any, ValueClusters | None] | None = None
        self.invoke = _times([op.invoke for op in self])
        self.complete = _times([NEVER_US if op.complete is None else op.complete for op in self])
        self.due = _times([op.invoke if op.intended is None else op.intended for op in self])
        self.node = _times([-1 if op.node is None else op.node for op in self])
        self.final = _flags([op.final for op in self])
        functions = [op.f for op in self]
        self.functions = set(functions)
        self.is_read = _flags([f in ("read", "poll") for f in functions])
        reads = self.is_read
        if self.functions & (READS - {"read"}):
            reads = _flags([kind_of(op) == "read" for op in self])
        self.deadline = _times([NEVER_US if op.deadline is None else op.deadline for op in self])
        self.said_ok = _flags([op.type == "ok" for op in self])
        self.ok = self.said_ok & ((self.complete <= self.deadline) | (self.complete == NEVER_US))
        self.unanswered = np.zeros(len(self), bool)
        others = np.flatnonzero(~self.said_ok)
        self.ok[others] = [is_ok(self[i]) for i in others.tolist()]
        self.unanswered[others] = [is_unanswered(self[i]) for i in others.tolist()]
        self.of = {"": ~self.final, "read": reads & ~self.final, "write": ~(reads | self.final)}

    def places(self, calendar: FaultTimeline) -> tuple[list[Place], Times]:
        """The places at which something was due; and by operation the number of its place."""
        if self._places is None or self._places[0] is not calendar:
            nodes = sorted(set(self.node.tolist()))
            cell = np.searchsorted(_times(calendar.edges), self.due, side="right")
            found = [(at, node) for at in range(len(calendar.cells)) for node in nodes]
            node = np.searchsorted(_times(nodes), self.node)
            self._places = calendar, found, cell * len(nodes) + node
        return self._places[1:]

    def clusters(self, initial: Any) -> ValueClusters | None:
        """The clusters of capray.checkers.linearizability.zones."""
        if self._clusters is None or self._clusters[0] is not initial:
            self._clusters = initial, build_value_clusters(self, initial)
        return self._clusters[1]

    def only(self, chosen: Flags) -> HistoryColumns:
        """Some of the operations."""
        part = HistoryColumns.__new__(HistoryColumns)
        part.extend(compress(self, chosen.tolist()))
        for name, column in vars(self).items():
            if isinstance(column, np.ndarray):
                setattr(part, name, column[chosen])
        part.functions = {op.f for op in part}
        part.of = {kind: mask[chosen] for kind, mask in self.of.items()}
        part._places = part._clusters = None
        return part


def with_columns(history: Sequence[Operation]) -> HistoryColumns:
    """The history with its columns, made where it has none."""
    return history if isinstance(history, HistoryColumns) else HistoryColumns(history)


class ReadTally(NamedTuple, Generic[Found]):
    """The reads of a phase and side, without final ones: how many were meant and answered, and what
    was found of the stale ones."""

    phase: str
    side: str
    meant: int
    answered: int
    stale: list[Found]


def tally_reads_by_phase_and_side(
    ops: HistoryColumns, calendar: FaultTimeline, stale: Mapping[int, Found] | None
) -> Iterator[ReadTally[Found]]:
    """The reads of each phase and side. `stale`: findings by position; null: not known which are
    stale, and then no read is counted."""
    places, place = ops.places(calendar)
    reads = ops.is_read & ~ops.final
    meant = np.bincount(place[reads], minlength=len(places)).tolist()
    answered = np.bincount(place[reads & ops.said_ok], minlength=len(places)).tolist()
    by_place: dict[int, list[Found]] = {}
    for position, finding in (stale or {}).items():
        if not ops[position].final:
            by_place.setdefault(int(place[position]), []).append(finding)
    for (phase, side), fitting in calendar.places(places).items():
        chosen = [] if stale is None else fitting
        yield ReadTally(
            phase,
            side,
            sum([meant[i] for i in chosen]),
            sum([answered[i] for i in chosen]),
            [one for i in chosen if i in by_place for one in by_place[i]],
        )


def clusters_of(history: Sequence[Operation], initial: Any) -> ValueClusters | None:
    """The clusters of a history, made where it has none."""
    if isinstance(history, HistoryColumns):
        return history.clusters(initial)
    return build_value_clusters(history, initial)


def _times(column: list[int]) -> Times:
    return np.array(column, np.int64)


def _flags(column: list[bool]) -> Flags:
    return np.frombuffer(bytes(column), bool)  # a third of what np.array takes
