"""Inconsistency metrics for counters and sets, whose updates commute.

No update overwrites another in these data types. A read is therefore stale if it lacks an update
that was acknowledged before the read was invoked. Its age is measured from the earliest such
acknowledgement, and it is one version behind for each missing update.

A read of a set shows which updates it saw. For a counter, this module reconstructs those updates
from the replica versions, and capray.measures.checkers.weak.commuting verifies the reconstruction. The
stale-read columns are null if the updates that a read saw are unknown. Gamma and the counts of
session violations are always null, because they are defined only for registers.
"""

from bisect import bisect_right
from collections.abc import Mapping
from typing import Any

from capray.common.plain_data import Row
from capray.measures.checkers.linearizability.counter_total_bounds import is_update
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import Verdict
from capray.measures.checkers.weak.commuting import (
    check_commuting_levels,
    check_commuting_linearizable,
    visible_updates_by_read,
)
from capray.measures.checkers.weak.sessions import GUARANTEES
from capray.measures.consistency.inconsistency import staleness_columns
from capray.measures.consistency.stale_by_write_order import stale_by_version_columns
from capray.measures.consistency.staleness import StaleRead
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.replica_version_intervals import KeyVersions, restarts_of
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import Operation, Record

BUDGET = 20_000
DEFINITIONS = ()  # this module overwrites columns that other modules define


def measure(seen: TrialData) -> Row:
    """Return the inconsistency columns of a trial with commuting updates, and otherwise no columns.

    The stale-read columns by history and by write order have the same values in such a trial.
    """
    if not has_commuting_updates(seen.keys):
        return {}
    row, stale = _measure(seen.record, seen.calendar, BUDGET)
    ages = None if stale is None else {read.position: read.age_us for read in stale}
    return {**row, **stale_by_version_columns(seen, ages, "replacement")}


def has_commuting_updates(keys: Mapping[str, KeyVersions] | None) -> bool:
    """Return whether any key of a trial is a counter or a set, whose updates commute."""
    return keys is not None and any(holdings.merges for holdings in keys.values())


def infer_set_or_counter(history: list[Operation]) -> str:
    """Return `set` if some read returned a list, and otherwise `counter`."""
    return (
        "set"
        if any(isinstance(op.result, (list, tuple)) for op in history if op.f == "read")
        else "counter"
    )


class _Line:
    """The successive states of one counter on one replica.

    `positions` lists the updates in the order in which the replica applied them. Each state has a
    start time in `since`, a total, and a range of `positions`. A restarted replica begins with an
    empty state and reports its updates again.
    """

    def __init__(self) -> None:
        self.positions: list[int] = []
        self.since = [0]
        self.states = [(0, 0, 0)]  # the total, and the start and end of a range in `positions`

    def include(self, at: int, position: int, value: Any) -> None:
        self.positions.append(position)
        total, start, end = self.states[-1]
        self.since.append(at)
        self.states.append((total + (value if isinstance(value, int) else 0), start, end + 1))

    def restart(self, at: int) -> None:
        self.since.append(at)
        self.states.append((0, len(self.positions), len(self.positions)))

    def explains(self, read: Operation) -> list[int] | None:
        """Return the positions in the history of the counter updates that `read` saw.

        Among the states that this replica had during the read, the latest one whose total equals
        the read's result is chosen, and its updates are returned. The result is None if no state
        matches.
        """
        assert read.complete is not None
        for k in range(bisect_right(self.since, read.complete) - 1, -1, -1):
            total, start, end = self.states[k]
            if total == (read.result or 0):
                return self.positions[start:end]
            if self.since[k] < read.invoke:
                break
        return None


def build_visibility_witness(record: Record) -> dict[int, list[int]]:
    """Return, for each successful counter read, the updates that its replica had applied.

    Reads and updates are given as positions in the history. A read is omitted if its result matches
    no state of the replica. capray.measures.checkers.weak.commuting verifies the returned mapping,
    which it calls a witness.
    """
    requests = {
        (op.key, canonical(op.value)): i for i, op in enumerate(record.history) if is_update(op)
    }
    back = restarts_of(record)
    lines: dict[tuple[int, str | None], _Line] = {}
    for version in record.versions or ():
        if version.kind != "merge":
            continue
        while back.get(version.node) and version.at >= back[version.node][-1]:
            at = back[version.node].pop()
            for (node, _), line in lines.items():
                if node == version.node and version.at == at:
                    line.restart(at)
        position = requests.get((version.key, canonical(version.value)))
        if position is not None:
            lines.setdefault((version.node, version.key), _Line()).include(
                version.at, position, version.value
            )
    states = {}
    for i, op in enumerate(record.history):
        if op.f == "read" and op.type == "ok" and op.node is not None:
            state = lines.get((op.node, op.key), _Line()).explains(op)
            if state is not None:
                states[i] = state
    return states


def check_commuting_trial(record: Record, budget: int) -> dict[str, Verdict]:
    """Check a counter or set trial against each consistency level, and return the verdicts."""
    return check_commuting_levels(record.history, *kind_and_witness(record), budget)


def _measure(
    record: Record, calendar: FaultTimeline, budget: int
) -> tuple[Row, list[StaleRead] | None]:
    kind, witness = kind_and_witness(record)
    stale = find_reads_missing_updates(
        record.history, visible_updates_by_read(record.history, kind, witness)
    )
    row: Row = {
        "linearizable": check_commuting_linearizable(record.history, kind, witness, budget).status,
        **staleness_columns(record.history, stale, calendar),
        **dict.fromkeys(("gamma_us", "lost_writes_provable")),
        **dict.fromkeys([f"{name}_violations" for name in GUARANTEES]),
    }
    return row, stale


def stale_reads_of_record(record: Record) -> list[StaleRead] | None:
    """Return the stale reads of a counter or set trial, or None if the updates that the reads saw
    are unknown.
    """
    return find_reads_missing_updates(
        record.history, visible_updates_by_read(record.history, *kind_and_witness(record))
    )


def kind_and_witness(record: Record) -> tuple[str, dict[int, list[int]] | None]:
    """Return a pair of a trial's data type (`set` or `counter`) and the updates that reads saw.

    For a counter, the second element maps each read to the updates that it saw, all as positions in
    the history.
    """
    kind = infer_set_or_counter(record.history)
    return kind, build_visibility_witness(record) if kind == "counter" else None


def find_reads_missing_updates(
    history: list[Operation], seen: Mapping[int, Any] | None
) -> list[StaleRead] | None:
    """Return the stale reads, which lack an update that was acknowledged before they began.

    `seen` maps each read's position to the updates that the read saw. Returns None if `seen` is
    None.
    """
    if seen is None:
        return None
    done: dict[str | None, list[tuple[int, int]]] = {}
    for i, op in enumerate(history):
        if is_update(op) and op.complete is not None:
            done.setdefault(op.key, []).append((op.complete, i))
    stale = []
    for i, visible in seen.items():
        had = set(visible)
        lacks = [
            end
            for end, at in done.get(history[i].key, ())
            if end < history[i].invoke and at not in had
        ]
        if lacks:
            stale.append(StaleRead(i, history[i].invoke - min(lacks), len(lacks)))
    return stale
