"""Explain in words how an append-only log lost, duplicated or reordered a record.

`capray.measures.checkers.append_only_logs` finds the worst violation. This module lists the appends and
polls that prove the violation, and says what a correct log would contain.
"""

from collections.abc import Mapping, Sequence

from capray.explaining.violation.linearizability import (
    NarratedRequest,
    build_request_lines,
    describe_response,
    describe_value,
)
from capray.measures.checkers.append_only_logs import (
    AFTER_A_READ,
    ANOMALY_TEMPLATES,
    GONE,
    LOST,
    MOVED,
    ORDER,
    REFUSED,
    TWICE,
    UNKNOWN,
    UNSENT,
    LogAnomaly,
    find_worst_violation,
    offset_of,
    partitions,
)
from capray.measures.checkers.problem_templates import parse_problem
from capray.measures.checkers.value_equality import canonical
from capray.record.record import Operation

# What a correct log would have done, for each kind of violation.
_ONE_LOG = {
    LOST: "A correct log would contain {record}.",
    GONE: "A correct log would still contain {record}.",
    REFUSED: "A correct log would not contain {record}.",
    UNSENT: "A correct log would not contain {record}.",
    TWICE: "A correct log would contain {record} once.",
    MOVED: "A correct log would give each record its own offset.",
    ORDER: "A correct log would have {record} at a later offset.",
}
# The checker's description is stored in results, so it is reworded only for the reader. Like
# `ANOMALY_TEMPLATES`, this table has the singular and the plural.
_STANDARD_TEMPLATES = {
    REFUSED: ("a rejected record was written", "{records} rejected records were written"),
    UNSENT: (
        "a record was read that no producer had sent",
        "{records} records were read that no producer had sent",
    ),
    MOVED: (
        "two records were acknowledged with the same offset",
        "{records} records were acknowledged with the offset of another record",
    ),
}


def narrate_log_violation(
    ops: Sequence[Operation], names: Mapping[int, str] = {}, timed: bool = True
) -> NarratedRequest:
    """Explain the worst violation in the history of a log, which must have a violation.

    `names` maps process numbers to names, and `timed` says whether the history has real timestamps.
    """
    judged = find_worst_violation(partitions(ops).values())
    assert judged is not None, "nothing is wrong with this log"
    fault = judged.fault
    about = ops[fault.at]
    value = about.value if about.f == "append" else _at(about, fault.offset)
    places = sorted(judged.partition.proof(fault), key=lambda i: (ops[i].invoke, i))
    answers = {i: _answer(ops[i], value, fault) for i in places}
    requests = build_request_lines(ops, places, answers, [fault.at], names, timed)
    problem = describe_log_problem(judged.problem)
    one_log = _ONE_LOG[fault.how].format(record=describe_value(value))
    return NarratedRequest(problem, one_log, requests, places.index(fault.at))


def describe_log_problem(problem: str) -> str:
    """Return the log checker's summary of anomalies as complete sentences in standard terms."""
    clauses = map(_in_standard_terms, problem.split("; "))
    return " ".join(f"{clause[0].upper()}{clause[1:]}." for clause in clauses)


def _in_standard_terms(clause: str) -> str:
    """Reword the log checker's description of one kind of anomaly."""
    for anomaly, standard_templates in _STANDARD_TEMPLATES.items():
        for template, standard in zip(ANOMALY_TEMPLATES[anomaly], standard_templates):
            if (fields := parse_problem(template, clause)) is not None:
                return standard.format_map(fields)
    return clause.replace(AFTER_A_READ, "after a consumer had read")


def _at(poll: Operation, offset: int) -> object:
    """Return the record that a poll returned at `offset`."""
    return dict(poll.result)[offset]


def _answer(op: Operation, value: object, fault: LogAnomaly) -> str:
    """Describe the result of an append or a poll, as far as it concerns the affected record."""
    if op.f == "append":
        outcome = "ok" if op.type == "ok" else describe_response(op)
        where = f", at offset {offset_of(op)}" if offset_of(op) != UNKNOWN else ""
        return outcome + where + (", but lost" if fault.how == LOST else "")
    offsets = [offset for offset, record in op.result if canonical(record) == canonical(value)]
    if offsets:
        return f"{describe_value(value)} at offset {' and '.join(map(str, offsets))}"
    later = [(offset, record) for offset, record in op.result if offset >= fault.offset]
    if not later:
        return f"no record at offset {fault.offset} or later"
    offset, other = min(later, key=lambda pair: pair[0])
    return f"{describe_value(other)} at offset {offset}"
