"""Inconsistency that a history proves: verdict, stale reads, Gamma, broken sessions, lost writes.

Decides: how the checkers' findings become columns by phase and side.
May not know: versions, how a checker works.

Final reads are left out of the stale reads and of the share's denominator, since they are no part
of the workload (with many keys they would drown it). `stale_reads_final` counts the stale ones
among them: what stayed stale after the quiet period.

linearizable: valid, invalid, or unknown (budget spent) [Herlihy & Wing 1990; Gibbons & Korach 1997]
stale_reads: ok reads of what an ok write had overwritten before they began. Who finds nothing has
    read the last delete possible. stale_reads_final: of closing reads
stale_share: stale reads / ok reads, by the history alone: a lower bound
staleness_max: largest age of a stale read, since the first write that it missed ended [Delta: Golab
    et al. 2011]
versions_behind_max: most writes that one read missed [k-atomicity: Aiyer et al. 2005]
gamma: least g with which the history is linearizable, each request g/2 longer at both ends. Null,
    as the violations of sessions, after deletes [Golab et al. 2014]
read_your_writes_violations: reads that missed an earlier write of their own process [Terry et al.
    1994]
monotonic_reads_violations: reads older than an earlier one of their process
monotonic_writes_violations: writes of one process seen against their order
writes_follow_reads_violations: writes seen without what their process had read before them
lost_writes_provable: lost writes and deletes that a history alone proves [Jepsen]
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from capray.checkers.linearizability.check import check_linearizable, linearizable_register
from capray.checkers.specs.builtin import MODELS
from capray.checkers.verdict import Verdict
from capray.checkers.weak.sessions import GUARANTEES, session_violations
from capray.measures.consistency.staleness import (
    StaleRead,
    last_reads,
    lost_writes_provable,
    stale_reads,
)
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.history_columns import tally_reads_by_phase_and_side, with_columns
from capray.measures.inputs.phases import FaultTimeline, metric_column_name
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row, share
from capray.record.record import Operation

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("linearizable", "H", line="linearizable"),
    Definition("stale_reads", "H", how="count"),
    Definition(
        "stale_share",
        "H",
        unless="stale_by",
        lines={
            "stale reads, lower bound": "stale_share*",
            "  majority side": "stale_share*_majority",
            "  minority side": "stale_share*_minority",
            "  largest side": "stale_share*_largest",
        },
    ),
    Definition(
        "staleness_max",
        "H",
        how="us",
        unless="stale_by",
        lines={"  maximum staleness": "staleness_max*_us"},
    ),
    Definition("versions_behind_max", "H", how="count", line="maximum versions behind"),
    Definition("gamma", "H", how="us", line="Gamma"),
    Definition("read_your_writes_violations", "H", how="count", line="read your writes, violated"),
    Definition("monotonic_reads_violations", "H", how="count", line="monotonic reads, violated"),
    Definition("monotonic_writes_violations", "H", how="count", line="monotonic writes, violated"),
    Definition(
        "writes_follow_reads_violations", "H", how="count", line="writes follow reads, violated"
    ),
    Definition("lost_writes_provable", "H", how="count"),
)


def linearizability_status(history: Sequence[Operation], initial: Any = None) -> str | None:
    """`valid`, `invalid` or `unknown`: linearizability of the whole history as registers (with
    compare-and-set where it has those) or as counters that clients increment; null for other
    operations, whose model `capray check` must be told."""
    judged = _judge(history, initial)
    return None if judged is None else judged.status


def _judge(history: Sequence[Operation], initial: Any) -> Verdict | None:
    names = {op.f for op in history}
    if names <= {"read", "write", "delete"}:
        return linearizable_register(history, initial)
    if names <= {"read", "write", "delete", "cas"}:
        return check_linearizable(history, MODELS["cas-register"], initial)
    if names <= {"read", "increment"}:
        return check_linearizable(history, MODELS["counter"], initial or 0)
    return None


def processes_are_sequential(history: Sequence[Operation]) -> bool:
    """Whether every process asked only after its last answer, so that the clock shows its order as
    well. At the instant of an answer only a read of another key may follow a read: their order
    makes no difference."""
    ops = with_columns(history)
    numbers: dict[int, int] = {}
    process = np.array([numbers.setdefault(op.process, len(numbers)) for op in ops], np.int64)
    order = np.argsort(process, kind="stable")
    same = process[order][1:] == process[order][:-1]
    if (~same | (ops.complete[order][:-1] < ops.invoke[order][1:])).all():
        return True  # no two of a process touch, as mostly
    last: dict[int, Operation] = {}
    at_once: dict[int, set[str | None]] = {}  # by process: the keys read without a pause between
    for op in history:
        before = last.get(op.process)
        last[op.process] = op
        if before is None or (before.complete is not None and before.complete < op.invoke):
            continue
        if before.complete != op.invoke or before.f != "read" or op.f != "read":
            return False
        keys = at_once.setdefault(op.process, {before.key})
        if op.key in keys:
            return False
        keys.add(op.key)
    return True


def measure_staleness(
    history: Sequence[Operation], calendar: FaultTimeline, initial: Any = None
) -> Row:
    """stale_reads, stale_share, staleness_max_us, versions_behind_max, overall and by phase and
    side; stale_reads_final.

    All null where written values are not distinct, or where nobody meant to read. A maximum over no
    stale read is null, a count of none is 0; a share of no `ok` read is null.
    """
    return staleness_columns(history, stale_reads(history, initial), calendar)


def staleness_columns(
    history: Sequence[Operation], found: Sequence[StaleRead] | None, calendar: FaultTimeline
) -> Row:
    """The same columns of stale reads that were found already (None: it is not known which are)."""
    row: Row = {}
    ops = with_columns(history)
    stale = None if found is None else {one.position: one for one in found}
    for phase, side, meant, answered, those in tally_reads_by_phase_and_side(ops, calendar, stale):
        ages, behind = [one.age_us for one in those], [one.behind for one in those]
        row[metric_column_name("stale_reads", phase, side)] = len(those) if meant else None
        row[metric_column_name("stale_share", phase, side)] = share(len(those), answered)
        row[metric_column_name("staleness_max_us", phase, side)] = max(ages, default=None)
        row[metric_column_name("versions_behind_max", phase, side)] = max(behind, default=None)
    finals = (ops.is_read & ops.said_ok & ops.final).any()
    row["stale_reads_final"] = (
        sum([ops[one.position].final for one in found]) if found is not None and finals else None
    )
    return row


def measure_inconsistency(
    history: Sequence[Operation], calendar: FaultTimeline, initial: Any = None
) -> Row:
    """`measure`, of a history alone."""
    return measure(TrialData(history, calendar, initial))


def measure(seen: TrialData) -> Row:
    """All H columns of docs/measures.md, "Inconsistency".

    Where written values are distinct and the history is linearizable, nothing is stale or lost, and
    no session sees its order broken: each of these would be a read of what had been overwritten
    before it began."""
    if seen.clusters is None:
        return _by_search(seen)
    ops, gamma, stale = seen.history, seen.gamma_us, seen.stale or []
    row: Row = {
        "linearizable": "valid" if gamma == 0 else "invalid",
        **staleness_columns(ops, stale, seen.calendar),
        "gamma_us": gamma,
    }
    in_turn = processes_are_sequential(ops)
    sound = gamma == 0 and in_turn
    row.update(dict.fromkeys([f"{name}_violations" for name in GUARANTEES], 0 if sound else None))
    if not sound:
        among = {i for i, _ in seen.doubtful} if in_turn and not seen.clusters.early else None
        row.update(session_violations(ops, seen.initial, among=among) or {})
    last = set(last_reads(ops))
    row["lost_writes_provable"] = 0 if last else None
    if not last.isdisjoint([one.position for one in stale]):
        row["lost_writes_provable"] = lost_writes_provable(ops, seen.initial)
    return row


def _by_search(seen: TrialData) -> Row:
    """The same where written values are not distinct, or there are other operations."""
    ops, initial = seen.history, seen.initial
    judged = _judge(ops, initial)
    return {
        "linearizable": None if judged is None else judged.status,
        **staleness_columns(ops, seen.stale, seen.calendar),
        "gamma_us": seen.gamma_us,
        **dict.fromkeys([f"{name}_violations" for name in GUARANTEES]),
        **(session_violations(ops, initial) or {}),
        "lost_writes_provable": lost_writes_provable(ops, initial),
    }
