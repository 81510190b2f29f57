"""The evidence that a history is not linearizable, as text: the smallest window that fails.

Decides: the window.
May not know: files, the command line.

The end: the earliest completion by which the history so far cannot be linearized (linearizability
is prefix-closed, so this is searched for by halving); what was completed before it is the longest
linearizable prefix. The start: the latest invocation from which the rest fails whatever state the
object was in then; an operation that began before and was completed after that may have happened on
either side, so within the window it is optional and its answer says nothing. A window that fails so
proves that the whole history does.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from capray.checkers.linearizability.wing_gong import Search
from capray.checkers.linearizability.zones import NOTHING_WROTE, build_value_clusters, check_zones
from capray.checkers.specs.base import REGISTERS, Call, Model, State
from capray.checkers.value_equality import canonical
from capray.checkers.verdict import EXPLAINED, NEVER_US, Evidence, Verdict, end_of
from capray.record.importers.jepsen_events import ASK_NOTHING
from capray.record.record import Operation

# states for each question asked here; a question left open widens the window, it never falsifies it
_BUDGET = 200_000
_MOST_STATES = 48
_MOST_SHOWN = 60
Names = Mapping[int, str]  # of processes
NO_NAMES: Names = {}


def explain(
    ops: Sequence[Operation], model: Model, initial: Any, verdict: Verdict
) -> Evidence | None:
    """The evidence for an `invalid` verdict on linearizability (None for others); fills it into the
    verdict too."""
    if verdict.status != "invalid" or verdict.evidence is None:
        return None
    if verdict.consistency != "linearizable" or verdict.algorithm in EXPLAINED:
        return verdict.evidence
    key = verdict.evidence.key
    positions = sorted(
        [i for i, op in enumerate(ops) if op.key == key and _matters(op, model)],
        key=lambda i: ops[i].invoke,
    )
    end = _end(ops, positions, model, initial)
    inside = [i for i in positions if ops[i].invoke <= end]
    prefix = sorted([i for i in inside if end_of(ops[i]) < end], key=lambda i: end_of(ops[i]))
    known = [_upto(ops[i], end) for i in inside]
    in_clusters = build_value_clusters(known, initial) if model.name in REGISTERS else None
    evidence = None if in_clusters is None else check_zones(known, in_clusters).evidence
    if evidence is not None:
        evidence.operations = [inside[i] for i in evidence.operations]
        evidence.offending = [inside[i] for i in evidence.offending]
    else:
        evidence = _searched(known, inside, model, initial, end)
    evidence.key, evidence.prefix = key, prefix
    evidence.problem = _corrected(ops, evidence)
    verdict.evidence = evidence
    return evidence


def _corrected(ops: Sequence[Operation], evidence: Evidence) -> str:
    """What is wrong, where it was looked for in a part of the history: a value that nothing wrote
    there may have been written later, or to another key."""
    if not evidence.problem.endswith(NOTHING_WROTE):
        return evidence.problem
    read = canonical(ops[evidence.offending[0]].result)
    written = [op for op in ops if op.f == "write" and canonical(op.value) == read]
    later = next((op for op in written if op.key == evidence.key and op.type != "fail"), None)
    if later is not None:
        when = f"process {later.process} wrote it later, from {later.invoke} on"
        return evidence.problem.removesuffix(NOTHING_WROTE) + when
    elsewhere = [f"; key {op.key} was given it" for op in written if op.key != evidence.key]
    return evidence.problem + "".join(elsewhere[:1])


def _matters(op: Operation, model: Model) -> bool:
    """A failed operation did not happen, and one that changes nothing and has no answer says
    nothing."""
    return op.type == "ok" or (
        op.type == "info" and not model.pure(model.prepare(Call(op.f, op.value, None, False)))
    )


def _upto(op: Operation, end: int) -> Operation:
    """The operation as it was known at `end`."""
    if end_of(op) <= end:
        return op
    return msgspec.structs.replace(op, type="info", complete=None, result=None)


def _fails(ops: Sequence[Operation], model: Model, initial: Any) -> bool:
    """Shown not to be linearizable, within the budget."""
    if model.name in REGISTERS:
        by_value = build_value_clusters(ops, initial)
        if by_value is not None:
            return check_zones(ops, by_value).status == "invalid"
    return Search(ops, model, initial).run(_BUDGET) == "invalid"


def _end(ops: Sequence[Operation], positions: list[int], model: Model, initial: Any) -> int:
    """The earliest completion by which the history has failed."""
    times = sorted({end_of(ops[i]) for i in positions} - {NEVER_US})
    low, high = -1, len(times) - 1
    while high - low > 1:
        middle = (low + high) // 2
        known = [_upto(ops[i], times[middle]) for i in positions if ops[i].invoke <= times[middle]]
        low, high = (low, middle) if _fails(known, model, initial) else (middle, high)
    return times[high]


def _searched(
    known: list[Operation], inside: list[int], model: Model, initial: Any, end: int
) -> Evidence:
    """The window before `end` that fails by a search; `known` stand at the positions `inside`."""
    search = Search(known, model, initial)
    search.run(_BUDGET)
    start = _start(known, search.classes.model, search.classes.states)
    window = [i for i, op in zip(inside, known) if end_of(op) >= start]
    last = {i: op for i, op in zip(inside, known) if end_of(op) == end}
    told = ", ".join(format_operation(op, NO_NAMES) for op in last.values())
    fixed = " whatever the state was at its start" if start > known[0].invoke else ""
    return Evidence(
        problem=(
            f"{told}: from {start} to {end} no order of the {len(window)} operations there is "
            f"legal{fixed}; without it there is one"
        ),
        operations=window,
        offending=list(last),
        start_us=start,
        end_us=end,
    )


def _start(known: list[Operation], model: Model, states: list[State]) -> int:
    """The latest invocation from which the rest fails from every state that the search met."""
    times = sorted({op.invoke for op in known})
    if len(states) > _MOST_STATES:
        return times[0]
    low, high = 0, len(times)
    while high - low > 1:
        middle = (low + high) // 2
        rest = [_from(op, times[middle]) for op in known if end_of(op) >= times[middle]]
        anyhow = model._replace(start=lambda state: state)
        fails = all(Search(rest, anyhow, state).run(_BUDGET) == "invalid" for state in states)
        low, high = (middle, high) if fails else (low, middle)
    return times[low]


def _from(op: Operation, start: int) -> Operation:
    return (
        op
        if op.invoke >= start
        else msgspec.structs.replace(op, type="info", complete=None, result=None)
    )


# ---- for the reader ------------------------------------------------------------------------------


def substitute_process_names(line: str, names: Names) -> str:
    """Processes that have names by those."""
    return re.sub(r"(?<=\bprocess )\d+", lambda number: names.get(int(number[0]), number[0]), line)


def format_operation(op: Operation, names: Names) -> str:
    asked = "" if op.value is None else f" {op.value!r}"
    told = (
        f" -> {op.result!r}"
        if op.type == "ok" and (op.result is not None or op.f in ASK_NOTHING)
        else (" -> ?" if op.type == "info" else "")
    )
    return f"process {names.get(op.process, op.process)} {op.f}{asked}{told}"


def shown_operations(ops: Sequence[Operation], evidence: Evidence) -> list[int]:
    """The window's operations, the offending ones and those nearest its end if there are too
    many."""
    rest = [i for i in evidence.operations if i not in set(evidence.offending)]
    rest.sort(key=lambda i: -ops[i].invoke)
    return sorted(
        {*evidence.offending[:_MOST_SHOWN], *rest[:_MOST_SHOWN]}, key=lambda i: (ops[i].invoke, i)
    )


def format_evidence(
    ops: Sequence[Operation], evidence: Evidence, width: int = 48, names: Names = NO_NAMES
) -> str:
    """The problem in a sentence, then the window: a line an operation, `>` before the offending
    ones, `...` where the outcome is unknown. `names`: what processes are called."""
    problem = substitute_process_names(evidence.problem, names)
    lines = [("" if evidence.key is None else f"key {evidence.key}: ") + problem]
    shown = shown_operations(ops, evidence)
    if not shown:
        return lines[0]
    low = min(ops[i].invoke for i in shown)
    high = max(
        [ops[i].invoke for i in shown]
        + [end for i in shown if (end := ops[i].complete) is not None]
    )
    scale = max(1, high - low)
    for i in shown:
        op = ops[i]
        begin = (op.invoke - low) * (width - 1) // scale
        until = width if op.complete is None else (op.complete - low) * (width - 1) // scale + 1
        bar = " " * begin + ("." if op.complete is None else "=") * max(1, until - begin)
        mark = ">" if i in evidence.offending else " "
        lines.append(
            f"  {mark} {format_operation(op, names):<34.34} |{bar:<{width}}| [{op.invoke}, {'...' if op.complete is None else op.complete}]"
        )
    if len(shown) < len(evidence.operations):
        lines.append(f"    ({len(evidence.operations) - len(shown)} more operations in the window)")
    if evidence.prefix:
        lines.append(
            "    The longest linearizable prefix has the operations that completed before "
            f"time {evidence.end_us} ({len(evidence.prefix)} in all)."
        )
    return "\n".join(lines)


# the timeline's place once: capray.report.figures.violation
