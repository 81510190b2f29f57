"""What the report measures of a trial, so that it can be told at every instant of it.

Decides: which of the measures a player sees.
May not know: how they are computed, how they are drawn.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from capray.checkers.append_only_logs import find_worst_violation
from capray.checkers.check import check
from capray.checkers.verdict import Evidence, Verdict
from capray.checkers.weak.commuting import check_commuting_linearizable
from capray.errors import InputError
from capray.measures.consistency.commuting import (
    build_visibility_witness,
    has_commuting_updates,
    infer_set_or_counter,
)
from capray.measures.consistency.list_anomalous_operations import (
    LOST,
    OLD,
    is_trial_consistent,
    wrong_answers,
)
from capray.measures.consistency.lost_updates import lost_updates
from capray.measures.inputs.phases import FaultTimeline, intended_start_us
from capray.measures.inputs.trial_data import LOCKS, UNWRITTEN, TrialData
from capray.measures.story_expectations import READS
from capray.play.films.write_outcomes import lost_writes
from capray.record.record import Operation, Record

BUDGET = 50_000  # states for one verdict, so that a page is not kept waiting
CALM_US = 900_000  # what a step did to the machines is looked at so long after it
MOST_ANSWERS = 8  # so many of the newest values are tried as what one copy would have answered


class LinearizabilityViolation(msgspec.Struct, frozen=True, kw_only=True):
    """Why a history is not linearizable: from `at` on, by these operations (their positions).
    `proof`: the read among them that one copy would have answered otherwise, with one of `instead`;
    null where there is no such read."""

    at: int
    problem: str
    operations: list[int]
    proof: int | None = None
    instead: list[Any] = []


class FilmJudgement(msgspec.Struct, frozen=True, kw_only=True):
    """`keepers`: by key, the nodes that keep a copy of it; null where the store does not tell."""

    linearizable: str  # valid, invalid, unknown
    broken: LinearizabilityViolation | None
    keepers: dict[str, tuple[int, ...]] | None


class TrialAnomalies(NamedTuple):
    """`sides`: on which side of the cut each operation was asked; `stale`: the positions of the
    reads that returned what had been overwritten; `lost`: of the writes that are lost; `unread`: of
    the updates that another wrote over unread; `versions`: of the reads that found several values
    side by side where each write is meant to replace the last."""

    judged: FilmJudgement
    sides: list[str]
    stale: frozenset[int]
    lost: frozenset[int]
    unread: frozenset[int] = frozenset()
    versions: frozenset[int] = frozenset()


def find_trial_anomalies(record: Record) -> TrialAnomalies:
    """Judge a trial up to its end. Verdicts are about registers: they leave out locks, and keys
    that hold what nobody wrote (a total, or nothing after a while)."""
    calendar = FaultTimeline(record.faults, record.nodes)
    sides = [
        _side(calendar, intended_start_us(one), _stands(record, one)) for one in record.history
    ]
    others = {operation.key for operation in record.history if operation.f in UNWRITTEN}
    places = [
        i
        for i, operation in enumerate(record.history)
        if operation.f not in LOCKS and operation.key not in others
    ]
    whole = TrialData(record.history, calendar, record=record)
    registers = replace(record, history=[record.history[i] for i in places])
    is_all = len(places) == len(record.history)
    seen = whole if is_all else TrialData(registers.history, calendar, record=registers)
    wrong = wrong_answers(record, whole)
    stale, lost = ({i for i, one in wrong.items() if one.how == how} for how in (OLD, LOST))
    unread = {id(one) for one in lost_updates(whole)} if record.visitors else set()
    return TrialAnomalies(
        judged=_judged(registers, seen, places),
        sides=sides,
        stale=frozenset(stale),
        lost=lost_writes(record, lost),
        unread=frozenset(i for i, one in enumerate(record.history) if id(one) in unread),
        versions=frozenset() if has_commuting_updates(seen.keys) else _versions(record.history),
    )


def _judged(record: Record, seen: TrialData, places: Sequence[int]) -> FilmJudgement:
    """Whether one copy could have given the answers of these registers."""
    keys = seen.keys
    if seen.logs is not None:
        verdict = _log(seen)
    elif has_commuting_updates(keys):
        kind = infer_set_or_counter(record.history)
        witness = build_visibility_witness(record) if kind == "counter" else None
        verdict = check_commuting_linearizable(record.history, kind, witness, BUDGET)
    else:
        verdict = _register(record)
    broken = _broken(record, verdict.evidence, has_commuting_updates(keys))
    status: str = verdict.status
    if status == "unknown":  # the order in which the copies took the writes may still decide it
        status = {True: "valid", False: "invalid", None: status}[is_trial_consistent(seen)]
    return FilmJudgement(
        linearizable=status,
        broken=None if broken is None else _placed(broken, places),
        keepers=replicas_by_key(seen),
    )


def _versions(history: Sequence[Operation]) -> frozenset[int]:
    """The reads that found more than one of the values that were written."""
    written = {(one.key, str(one.value)) for one in history if one.f == "write"}
    return frozenset(
        i
        for i, one in enumerate(history)
        if one.f == "read"
        and isinstance(one.result, (list, tuple))
        and sum((one.key, str(value)) in written for value in one.result) > 1
    )


def snapshot_time_us(f: str, value: Any, asked: int, answered: int | None, before: int) -> int:
    """When the machines are shown beside a request that was `answered` ok (null: it was not): as a
    read found them; else once its copies are made, while what it wrote still lives, and `before`
    the next step."""
    calm = min(CALM_US, value[1] // 2) if f == "write-for" else CALM_US
    settled = min(before - 1, asked + calm)
    if answered is None or answered >= before:
        return settled
    return answered if f in READS else max(settled, answered)


def _log(seen: TrialData) -> Verdict:
    """Nobody knows that a record is lost before the last answer of all."""
    judged = find_worst_violation((seen.logs or {}).values())
    if judged is None:
        return Verdict(status="valid")
    last = max([operation.complete or 0 for operation in seen.history])
    shown = [judged.fault.at]
    proof = Evidence(problem=judged.problem, operations=shown, offending=shown, end_us=last)
    return Verdict(status="invalid", evidence=proof)


def _placed(broken: LinearizabilityViolation, places: Sequence[int]) -> LinearizabilityViolation:
    """The same evidence, by its operations' positions among all."""
    proof = None if broken.proof is None else places[broken.proof]
    return replace(broken, operations=[places[i] for i in broken.operations], proof=proof)


def _stands(record: Record, operation: Operation) -> int | None:
    """On which node's side of a cut a client asked: of the one that it stands beside, or else of
    the one that it asked last."""
    if operation.session is not None:
        beside = record.visitors[operation.session].beside
        return beside if beside >= 0 else operation.node
    return operation.node


def _register(record: Record) -> Verdict:
    try:
        return check(record.history, budget=BUDGET)
    except InputError as error:  # answers that no model of the checker's knows
        return Verdict(status="unknown", note=str(error))


def _broken(
    record: Record, evidence: Evidence | None, merging: bool
) -> LinearizabilityViolation | None:
    """Since when a history is broken: its smallest failing window ends there."""
    if evidence is None:
        return None
    shown = evidence.operations or evidence.offending
    ends = [record.history[i].complete or 0 for i in shown]
    reads = [i for i in shown if record.history[i].f == "read" and record.history[i].type == "ok"]
    proof = max(reads, key=lambda i: record.history[i].complete or 0, default=None)
    instead = (
        []
        if merging or proof is None
        else linearizable_read_values(record.history, record.history[proof])
    )
    told = [i for value in instead for i in _writing(record.history, value, proof)]
    return LinearizabilityViolation(
        at=max(ends, default=0) if evidence.end_us is None else evidence.end_us,
        problem=evidence.problem,
        operations=[*shown, *(i for i in told if i not in shown)],
        proof=proof if instead else None,
        instead=instead,
    )


def _writing(history: Sequence[Operation], value: Any, read: int | None) -> list[int]:
    """The newest write of a value before a read had its answer, for who wonders where it is
    from."""
    assert read is not None
    asked, end = history[read], history[read].complete or 0
    writes = [
        i
        for i, one in enumerate(history)
        if (one.f, one.key, one.value) == ("write", asked.key, value) and one.invoke <= end
    ]
    return writes[-1:]


def linearizable_read_values(history: Sequence[Operation], read: Operation) -> list[Any]:
    """What a single copy could have answered to a read, after all that was answered before it."""
    before = [_as_at(one, read.complete or 0) for one in history if one.key == read.key]
    known = [one for one in before if one is not None and one is not read]
    values: list[Any] = [None]
    for write in sorted(known, key=lambda one: one.invoke):
        value = write.value[1] if write.f == "cas" else write.value
        if write.f in ("write", "cas") and value not in values:
            values.append(value)
    return [
        value
        for value in values[:1] + values[1:][-MOST_ANSWERS:]
        if value != read.result and _could_be(known, replace(read, result=value))
    ]


def _could_be(known: Sequence[Operation], read: Operation) -> bool:
    history = sorted([*known, read], key=lambda one: one.invoke)
    return check(history, budget=BUDGET).status == "valid"


def _as_at(operation: Operation, at: int) -> Operation | None:
    """An operation as it was known at an instant: one under way may take effect, or never."""
    if operation.invoke > at:
        return None
    if operation.complete is None or operation.complete <= at:
        return operation
    if operation.f == "read" or operation.type == "fail":
        return None
    return replace(operation, type="info", complete=None, result=None)


def replicas_by_key(seen: TrialData) -> dict[str, tuple[int, ...]] | None:
    """Who keeps a copy of the keys that clients asked for: the others are nobody's."""
    asked = {operation.key for operation in seen.history}
    if seen.logs is not None:
        return {key: own for key, own in seen.record.placement.items() if key in asked}
    if seen.keys is None:
        return None
    return {key: holdings.replicas for key, holdings in seen.keys.items() if key in asked}


def _side(calendar: FaultTimeline, at: int, node: int | None) -> str:
    """The nodes of the side on which a request was made while a cut was there, as `1,2`."""
    for fault in reversed(calendar.cuts):
        if fault.at <= at and (fault.until is None or at < fault.until):
            group = next((group for group in fault.groups if node in group), ())
            return ",".join(map(str, group))
    return ""
