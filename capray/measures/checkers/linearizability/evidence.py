"""Find and format a short time interval that shows why a history is not linearizable.

The interval ends at the earliest completion at which the history so far is not linearizable. Every
prefix of a linearizable history is linearizable, so a binary search finds that time. The operations
that completed earlier form the longest linearizable prefix.

The interval starts at the latest invocation from which the remaining operations cannot be
linearized, whatever the state of the object was at that time. An operation that spans the start may
have taken effect on either side, so it is treated as having an unknown outcome. An interval that
fails under these rules proves that the whole history fails. For registers with distinct written
values, the conflicting operations that `zones.py` finds define the interval instead.
"""

import re
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.linearizability.wing_gong import Search
from capray.measures.checkers.linearizability.zones import build_value_clusters, check_zones
from capray.measures.checkers.specs.base import REGISTERS, Call, Model, State
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import EXPLAINED, NEVER_US, Evidence, Verdict, end_of
from capray.record.importers.operation_aliases import ASK_NOTHING
from capray.record.record import Operation

# The number of states for each search in this module. If a search runs out of states, the window
# becomes wider but remains correct.
_BUDGET = 200_000
_MOST_STATES = 48
_MOST_SHOWN = 60
Names = Mapping[int, str]  # The display name of each process number.
NO_NAMES: Names = {}


def explain(
    ops: Sequence[Operation], model: Model, initial: Any, verdict: Verdict
) -> Evidence | None:
    """Find the time interval in which a history fails linearizability, and return it as evidence.

    The evidence is also stored in `verdict`.

    Return None if the verdict is not invalid or has no evidence. Evidence that is already complete,
    or that concerns another consistency level, is returned unchanged.
    """
    if verdict.status != "invalid" or verdict.evidence is None:
        return None
    if verdict.consistency != "linearizable" or verdict.algorithm in EXPLAINED:
        return verdict.evidence
    key = verdict.evidence.key
    positions = sorted(
        [i for i, op in enumerate(ops) if op.key == key and _matters(op, model)],
        key=lambda i: ops[i].invoke,
    )
    guess = max((end_of(ops[i]) for i in verdict.evidence.offending), default=NEVER_US)
    end = _find_window_end(ops, positions, model, initial, guess)
    inside = [i for i in positions if ops[i].invoke <= end]
    prefix = sorted([i for i in inside if end_of(ops[i]) < end], key=lambda i: end_of(ops[i]))
    known = [_upto(ops[i], end) for i in inside]
    in_clusters = build_value_clusters(known, initial) if model.name in REGISTERS else None
    evidence = None if in_clusters is None else check_zones(known, in_clusters).evidence
    if evidence is not None:
        evidence.operations = [inside[i] for i in evidence.operations]
        evidence.offending = [inside[i] for i in evidence.offending]
    else:
        evidence = _evidence_by_search(known, inside, model, initial, end)
    evidence.key, evidence.prefix = key, prefix
    evidence.problem = _corrected(ops, evidence)
    verdict.evidence = evidence
    return evidence


def _corrected(ops: Sequence[Operation], evidence: Evidence) -> str:
    """Return `evidence.problem`, corrected if it wrongly says that a value was never written.

    That mistake is possible because the evidence was computed from only the first operations of one
    key. If the whole history `ops` writes the value later or to another key, the returned text says
    that instead.
    """
    fields = templates.parse_problem(templates.NEVER_WRITTEN, evidence.problem)
    if fields is None:
        return evidence.problem
    read = canonical(ops[evidence.offending[0]].result)
    written = [op for op in ops if op.f == "write" and canonical(op.value) == read]
    later = next((op for op in written if op.key == evidence.key and op.type != "fail"), None)
    if later is not None:
        return templates.WRITTEN_LATER.format(**fields, process=later.process, time=later.invoke)
    elsewhere = next((op for op in written if op.key != evidence.key), None)
    if elsewhere is not None:
        return templates.WRITTEN_TO_OTHER_KEY.format(**fields, key=elsewhere.key)
    return evidence.problem


def _matters(op: Operation, model: Model) -> bool:
    """Return whether `op` can affect linearizability. Failed operations and reads without a
    response cannot.
    """
    return op.type == "ok" or (
        op.type == "info" and not model.pure(model.prepare(Call(op.f, op.value, None, False)))
    )


def _upto(op: Operation, end: int) -> Operation:
    """Return `op` as an observer would have recorded it at time `end`.

    An operation that had not completed by then loses its result and gets an unknown outcome (type
    info).
    """
    if end_of(op) <= end:
        return op
    return msgspec.structs.replace(op, type="info", complete=None, result=None)


def _fails(ops: Sequence[Operation], model: Model, initial: Any) -> bool:
    """Return whether one key's operations can be proved not linearizable within the budget."""
    if model.name in REGISTERS:
        by_value = build_value_clusters(ops, initial)
        if by_value is not None:
            return check_zones(ops, by_value).status == "invalid"
    return Search(ops, model, initial).run(_BUDGET) == "invalid"


def _find_window_end(
    ops: Sequence[Operation], positions: list[int], model: Model, initial: Any, guess: int
) -> int:
    """Return the earliest time at which one key's history so far is provably not linearizable.

    `positions` lists the indexes in `ops` of that key's operations. The result is the completion
    time of one of them. The time `guess` is tried first, because it is usually right if the history
    has only one violation.
    """
    times = sorted({end_of(ops[i]) for i in positions} - {NEVER_US})
    low, high = -1, len(times) - 1
    guessed = bisect_left(times, guess)
    while high - low > 1:
        untried = (it for it in (guessed - 1, guessed) if low < it < high)
        middle = next(untried, (low + high) // 2)
        known = [_upto(ops[i], times[middle]) for i in positions if ops[i].invoke <= times[middle]]
        low, high = (low, middle) if _fails(known, model, initial) else (middle, high)
    return times[high]


def _evidence_by_search(
    known: list[Operation], inside: list[int], model: Model, initial: Any, end: int
) -> Evidence:
    """Return evidence that shows a short time interval whose operations are not linearizable.

    The interval ends at time `end`, and this function searches for its start. `known` holds one
    key's operations that had begun by `end`, without the results that arrived later. `inside` holds
    their positions in the history.
    """
    search = Search(known, model, initial)
    search.run(_BUDGET)
    start = _find_window_start(known, search.classes.model, search.classes.states)
    window = [i for i, op in zip(inside, known) if end_of(op) >= start]
    last = {i: op for i, op in zip(inside, known) if end_of(op) == end}
    last_text = ", ".join(format_operation(op, NO_NAMES) for op in last.values())
    any_state = templates.FROM_ANY_STATE if start > known[0].invoke else ""
    return Evidence(
        problem=templates.NO_LEGAL_ORDER.format(
            last=last_text, start=start, end=end, count=len(window), any_state=any_state
        ),
        operations=window,
        offending=list(last),
        start_us=start,
        end_us=end,
    )


def _find_window_start(known: list[Operation], model: Model, states: list[State]) -> int:
    """Return the latest time from which the remaining operations in `known` are not linearizable.

    The object's state at that time is unknown, so the operations must fail from every state in
    `states`. If there are too many states to try, the time of the first invocation is returned.
    """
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


# ---- formatting ----------------------------------------------------------------------------------


def substitute_process_names(line: str, names: Names) -> str:
    """Replace the number in each "process N" in `line` with the process's name, if it has one."""
    return re.sub(
        r"(?<=\b[Pp]rocess )\d+", lambda number: names.get(int(number[0]), number[0]), line
    )


def format_operation(op: Operation, names: Names) -> str:
    return f"process {names.get(op.process, op.process)} {format_call(op)}"


def format_call(op: Operation) -> str:
    """Format an operation's function, argument and result, as in `read -> 1`."""
    argument_text = "" if op.value is None else f" {op.value!r}"
    if op.type == "ok" and (op.result is not None or op.f in ASK_NOTHING):
        result_text = f" -> {op.result!r}"
    elif op.type == "info":
        result_text = " -> ?"
    else:
        result_text = ""
    return f"{op.f}{argument_text}{result_text}"


def shown_operations(ops: Sequence[Operation], evidence: Evidence) -> list[int]:
    """Return the positions in the history of the operations to display as evidence.

    Long evidence is shortened to the first `_MOST_SHOWN` offending operations and the latest
    `_MOST_SHOWN` other operations. The result is sorted by invocation time.
    """
    rest = [i for i in evidence.operations if i not in set(evidence.offending)]
    rest.sort(key=lambda i: -ops[i].invoke)
    return sorted(
        {*evidence.offending[:_MOST_SHOWN], *rest[:_MOST_SHOWN]}, key=lambda i: (ops[i].invoke, i)
    )


def _format_times(problem: str, show_time: Callable[[int], str]) -> str:
    """Return the description of a violation with `show_time` applied to the times in it."""
    for template in (templates.WRITTEN_LATER, templates.NO_LEGAL_ORDER):
        if fields := templates.parse_problem(template, problem):
            times = [name for name in ("time", "start", "end") if fields.get(name, "").isdigit()]
            return template.format_map(fields | {it: show_time(int(fields[it])) for it in times})

    def show_interval(match: re.Match[str]) -> str:
        process, *times = match.groups()
        return f"{process}[{', '.join(show_time(int(it)) if it.isdigit() else it for it in times)}]"

    return re.sub(r"(by process \d+ )\[(\d+), (\d+|\.\.\.)\]", show_interval, problem)


def format_evidence(
    ops: Sequence[Operation],
    evidence: Evidence,
    width: int = 48,
    names: Names = NO_NAMES,
    show_time: Callable[[int], str] = str,
) -> str:
    """Format evidence for the terminal as a description followed by a timeline with one operation
    per line.

    `>` marks the offending operations, and a dotted bar marks an unknown outcome. `names` maps
    process numbers to display names. `show_time` formats the times, whose unit a history need not
    declare.
    """
    problem = substitute_process_names(_format_times(evidence.problem, show_time), names)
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
            f"  {mark} {format_operation(op, names):<34.34} |{bar:<{width}}| "
            f"[{show_time(op.invoke)}, {'...' if op.complete is None else show_time(op.complete)}]"
        )
    if len(shown) < len(evidence.operations):
        lines.append(f"    ({len(evidence.operations) - len(shown)} more operations in the window)")
    if evidence.prefix and evidence.end_us is not None:
        lines.append(
            "    The longest linearizable prefix has the operations that completed before "
            f"time {show_time(evidence.end_us)} ({len(evidence.prefix)} in all)."
        )
    return "\n".join(lines)
