"""Format the output of `capray check`: the verdict, the violating operations and hints.

capray.explaining.violation.linearizability selects and describes the operations of a violation. This module lays
them out for a terminal, and also formats the `--proof` and `--json` output.
"""

import json
import sys
from collections.abc import Mapping, Sequence
from typing import Any, TextIO

import msgspec
from rich.console import Console
from rich.text import Text

from capray.common.display_table import DisplayTable, TableCell, TableRow
from capray.common.theme import TERMINAL, can_encode, format_duration
from capray.explaining.violation.append_only_log import describe_log_problem
from capray.explaining.violation.linearizability import NarratedRequest
from capray.explaining.violation.proof import describe_evidence, describe_note
from capray.explaining.violation.weak_levels import describe_weak_violation
from capray.measures.checkers.append_only_logs import ONE_LOG
from capray.measures.checkers.linearizability.check import DEFAULT_BUDGET
from capray.measures.checkers.linearizability.evidence import format_evidence
from capray.measures.checkers.transactions.anomalies import SESSION_SNAPSHOT, SNAPSHOT
from capray.measures.checkers.transactions.micro_ops import steps_of
from capray.measures.checkers.verdict import BUDGET_NOTE, KEY_NOTE, Evidence
from capray.record.record import Operation

VIOLATION_MARK = "\u25b6"
_VALID = {
    "linearizable": " A single copy of the data could have returned all of these results.",
    "strict-serializable": (
        " The results match a serial order of the transactions that respects real time."
    ),
    ONE_LOG: " No record was lost, duplicated or reordered.",
}
_SOURCES = {
    "given": "given as an option",
    "inferred": "inferred from the history",
    "index.json": "from index.json",
}
_ONLY_REGISTERS = (
    "Levels weaker than sequential were not checked, because this command supports them only for "
    "registers."
)
_GAVE_UP = "The search reached its limit before it found a valid order or a violation."


def print_answer(
    checked: Any,
    violation: NarratedRequest | None,
    proof: str,
    is_one: bool,
    out: TextIO | None = None,
    is_drawn: bool = False,
) -> None:
    """Print the verdict on one history.

    `violation` describes the violation, and `proof` is the formal evidence if the user asked for it.
    `is_one` is true if this is the only history, and `is_drawn` if the user asked for a figure.
    """
    console = Console(file=out or sys.stdout, highlight=False, soft_wrap=True, markup=False)
    ascii = not can_encode(console.encoding, VIOLATION_MARK)
    for line in _lines(checked, violation, proof, ascii):
        console.print(line)
    if is_one or violation is not None:
        more = (
            "" if is_drawn else " Add --figure FILE.html for a diagram.",
            " Add --proof for the formal evidence.",
        )
        see = "".join(more) if violation is not None and not proof else ""
        console.print(Text(_size(checked), TERMINAL["faint"]))
        if see:
            console.print(Text(see.strip(), TERMINAL["faint"]))


def _lines(checked: Any, violation: NarratedRequest | None, proof: str, ascii: bool) -> list[Text]:
    lines = [Text(line, TERMINAL["answer"]) for line in _answer(checked, violation)]
    notes = map(describe_note, checked.note.splitlines())
    lines += [Text(note) for note in notes if violation is None or not note.startswith(KEY_NOTE)]
    if checked.strongest is not None and checked.levels is not None and not checked.vacuous:
        lines.append(Text(f"Strongest level that holds: {_strongest(checked)}"))
        levels = DisplayTable(list(checked.levels.items()), gaps=(4, 1), min_widths=(22,))
        lines += levels.styled_lines()
        if checked.levels.get("sequential", "valid") != "valid" and "causal" not in checked.levels:
            lines.append(Text(_ONLY_REGISTERS))
    if violation is not None:
        lines += [Text(), *_table(violation, ascii), Text()]
    if violation is not None and violation.circle:
        lines.append(
            Text(
                "Dependency cycle: each transaction must precede the next, and the last must "
                "precede the first."
            )
        )
    if violation is not None and sum((checked.anomalies or {}).values()) > 1:
        counts = ", ".join(f"{name} {count:,}" for name, count in checked.anomalies.items())
        lines.append(Text(f"Anomalies found (lower bounds): {counts}."))
    lines += [Text(f"The history would be valid if {excuse}.") for excuse in checked.valid_if]
    if proof:
        lines += map(Text, proof.splitlines())
    return lines


def _strongest(checked: Any) -> str:
    """Return the strongest level, including the session form of snapshot isolation if it holds."""
    has_sessions = checked.levels.get(SESSION_SNAPSHOT.name) == "valid"
    name = SESSION_SNAPSHOT.name if has_sessions else SNAPSHOT.name
    return str(checked.strongest).replace(SNAPSHOT.name, name)


def _answer(checked: Any, violation: NarratedRequest | None) -> list[str]:
    """Return the verdict and its explanation. Scripts rely on the prefix, such as `h.jsonl:
    valid`.
    """
    level = "linearizable" if checked.consistency == "ladder" else checked.consistency
    if checked.vacuous:  # The note gives the reason.
        return [f"{checked.file}: unknown ({level})."]
    if checked.verdict == "valid":
        return [f"{checked.file}: valid ({level}).{_VALID.get(level, '')}"]
    if checked.verdict == "unknown" and checked.anomalies is not None and checked.note:
        return [
            (
                f"{checked.file}: unknown ({level}). The strongest level that holds is "
                f"{checked.strongest}."
            )
        ]
    if checked.verdict == "unknown" and checked.note and BUDGET_NOTE not in checked.note:
        return [f"{checked.file}: unknown ({level})."]  # The note gives the reason.
    if checked.verdict == "unknown":
        longer = max(10 * DEFAULT_BUDGET, 10 * checked.states)
        return [
            f"{checked.file}: unknown ({level}). {_GAVE_UP}",
            f"To search for longer, add --budget {longer}.",
        ]
    problem = violation.problem if violation is not None else ""
    if violation is None and checked.evidence is not None:
        problem = describe_weak_violation(checked.evidence.problem)
    return [
        f"{checked.file}: invalid (not {level}). {problem}",
        *filter(None, [violation and violation.one_copy]),
    ]


def _table(violation: NarratedRequest, ascii: bool) -> list[Text]:
    """Format one line per request of a violation, and mark the offending request."""
    mark = ">" if ascii else VIOLATION_MARK
    rows: list[TableRow] = [
        (
            mark if number == violation.highlighted else " ",
            request.when,
            request.invocation,
            TableCell(request.answer, TERMINAL["stale"] if request.wrong else ""),
        )
        for number, request in enumerate(violation.requests)
    ]
    return DisplayTable(rows, align="<><", gaps=(0, 1, 2, 3), min_widths=(1,)).styled_lines()


def _size(checked: Any) -> str:
    held = json.dumps(checked.initial, ensure_ascii=False)
    at_first = "" if checked.initial is None else f", initial value {held}"
    keys = _count(checked.keys, "key")
    final = (
        f", including {_count(checked.final_reads, 'final read')}," if checked.final_reads else ""
    )
    size = f"{_count(checked.ops, 'operation')}{final} on {keys} (model {checked.model}{at_first})"
    if checked.anomalies is not None:
        initial = f" (initial value {held})" if at_first else ""
        size = f"{_count(checked.ops, 'transaction')} on {keys}{initial}"
    return f"Checked {size} in {format_duration(1000 * checked.check_ms)}."


def format_proof(checked: Any, ops: Sequence[Operation], names: Mapping[int, str]) -> str:
    """Format the assumptions of a check and, for an invalid history, the checker's evidence."""
    sources = {name: _SOURCES[source] for name, source in checked.sources.items()}
    lines = [
        (
            f"The model is {checked.model} ({sources['model']}), and the initial value is "
            f"{json.dumps(checked.initial)} ({sources['initial']})."
        )
    ]
    if checked.states:
        lines.append(f"The search explored {_count(checked.states, 'state')}.")
    evidence = checked.evidence
    if evidence is None:
        heading = "Details of the check:"
    else:
        level = "linearizable" if checked.consistency == "ladder" else checked.consistency
        heading = f"Proof that the history is invalid ({level}):"
        if evidence.anomaly:
            lines += _transaction_lines(evidence, ops)
        else:
            lines += _timeline_lines(evidence, ops, names, checked.consistency == ONE_LOG)
    return "\n".join([heading, *(f"  {line}" for line in lines)])


def _timeline_lines(
    evidence: Evidence, ops: Sequence[Operation], names: Mapping[int, str], is_log: bool
) -> list[str]:
    """Describe the evidence of a violation, and draw its operations on a timeline."""
    problem = (describe_log_problem if is_log else describe_evidence)(evidence.problem)
    reworded = msgspec.structs.replace(evidence, problem=problem, key=None)
    description, *timeline = format_evidence(ops, reworded, names=names).splitlines()
    lines = [] if evidence.key is None else [f"The violation is on the key {evidence.key}."]
    lines.append(description)
    if timeline:
        lines.append("Each row shows [start time, end time], and > marks an offending operation.")
    return lines + timeline


def _transaction_lines(evidence: Evidence, ops: Sequence[Operation]) -> list[str]:
    """Format each transaction of an anomaly with its position, steps and outgoing dependency."""
    links = {
        edge.before: f" --{edge.why}{'' if edge.key is None else f' {edge.key}'}--> {edge.after}"
        for edge in evidence.circle
    }
    legend = "Each row shows a transaction's position, process, outcome, [start, end] and steps."
    if links:
        legend += " An arrow names the dependency and the transaction that must follow."
    return [f"{evidence.problem}.", legend] + [
        f"  {at}: process {ops[at].process} {ops[at].type} [{ops[at].invoke}, {ops[at].complete}] "
        f"{json.dumps(steps_of(ops[at]), ensure_ascii=False)}{links.get(at, '')}"
        for at in links or evidence.operations
    ]


def as_json(checked: Any, out: TextIO) -> str:
    """Format a check report as one line of JSON, escaping non-ASCII text unless `out` is
    Unicode.
    """
    row = msgspec.to_builtins(checked)
    some = {
        name: value
        for name, value in row.items()
        if value not in (None, "", []) or name == "initial"
    }
    written = (getattr(out, "encoding", None) or "utf-8").lower().startswith("utf")
    return json.dumps(some, ensure_ascii=not written, separators=(",", ":"))


def _count(number: int, noun: str) -> str:
    return f"{number:,} {noun}" + ("" if number == 1 else "s")
