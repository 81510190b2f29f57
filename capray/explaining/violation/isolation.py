"""Explain a transaction isolation anomaly in words.

The explanation lists the transactions involved with their relevant reads and writes. For a
dependency cycle, it says why each transaction must precede the next. `capray check` prints the
explanation, and `capray.plotting.single_trial.transaction_cycle` draws it.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from capray.explaining.violation.requests import (
    NarratedRequest,
    build_request_lines,
    describe_value,
    process_name,
)
from capray.measures.checkers.transactions.anomalies import REAL_TIME, RW, SESSION, WR, WW
from capray.measures.checkers.transactions.micro_ops import APPEND, READ, Step, steps_of, verb_of
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import Evidence, Link
from capray.record.record import Operation

MOST_SHOWN = 8  # transactions
_MOST_STEPS = 4  # steps shown for each transaction
_TAIL = 4  # elements shown of a list that was read
_NUMERIC = re.compile(r"-?\d+(?:\.\d+)?")
_BEFORE = {
    RW: "did not see {other}'s {write} {key}",
    WR: "{other} read its {write} {key}",
    WW: "{other}'s {write} {key} followed its own",
    SESSION: "precedes {other} in the same session",
    REAL_TIME: "committed before {other} began",
}
# For each anomaly: the remark on the offending transaction, and the remark on the other one.
_FOUND = {
    "garbage read": ("no transaction wrote {value}", ""),
    "duplicate write": ("read {value} twice", "appended {value} once"),
    "aborted read": ("read {value}", "aborted"),
    "intermediate read": (
        "read the intermediate value {value}",
        "wrote the key again after {value}",
    ),
    "dirty update": ("wrote on top of the aborted write", "aborted"),
    "future read": ("read {value} before writing it", ""),
    "two orders": ("read a conflicting order", "shows the first order"),
    "missed own write": ("did not read its own write", ""),
    "non-repeatable read": ("read a different value the second time", ""),
}


def narrate_isolation_violation(
    ops: Sequence[Operation],
    evidence: Evidence,
    strongest: str,
    names: Mapping[int, str] = {},
    timed: bool = True,
) -> NarratedRequest:
    """Explain the isolation anomaly in `evidence`.

    `strongest` is the strongest isolation level that the history satisfies. `names` maps process
    numbers to names, and `timed` says whether the history has real timestamps.
    """
    circle = evidence.circle
    places = [link.before for link in circle] or _taking_part(ops, evidence)
    labels = {at: f"T{number}" for number, at in enumerate(places, 1)}
    remarks = {link.before: _before(ops, link, labels) for link in circle[:MOST_SHOWN]}
    offending = {link.before for link in circle if link.why == RW} or set(evidence.offending)
    if evidence.anomaly in _FOUND:
        templates = _FOUND[evidence.anomaly]
        remarks = {
            at: templates[at not in offending].format(value=_value(evidence.value)) for at in places
        }
    shown = places[:MOST_SHOWN]
    requests = build_request_lines(ops, shown, remarks, offending, names, timed)
    for number, at in enumerate(shown):
        keys = {str(link.key) for link in circle if at in link[:2]} | {str(evidence.key)}
        steps, name = (
            _steps(ops[at], keys, evidence),
            f"{labels[at]} {process_name(ops[at], names)}",
        )
        line = f"{name} {'; '.join(steps)}"
        requests[number] = requests[number]._replace(invocation=line, parts=(name, *steps))
    more = (
        f" The first {len(shown)} of {len(places):,} transactions are shown."
        if len(places) > len(shown)
        else ""
    )
    first = next((number for number, at in enumerate(shown) if at in offending), 0)
    return NarratedRequest(
        f"{evidence.problem}.", _holds(strongest) + more, requests, first, circle=len(circle)
    )


def _taking_part(ops: Sequence[Operation], evidence: Evidence) -> list[int]:
    """Return the indices of the offending transactions and the latest others, in order of time."""
    others = sorted({*evidence.operations} - {*evidence.offending}, key=lambda at: -ops[at].invoke)
    return sorted([*evidence.offending, *others][:MOST_SHOWN], key=lambda at: ops[at].invoke)


def _holds(strongest: str) -> str:
    if strongest in ("none", "unknown"):
        return (
            "No isolation level holds."
            if strongest == "none"
            else "No isolation level is known to hold."
        )
    return f"The history satisfies {strongest.replace('-', ' ')}."


def _before(ops: Sequence[Operation], link: Link, labels: Mapping[int, str]) -> str:
    """Explain one edge of a dependency cycle: why a transaction must precede the next."""
    steps = steps_of(ops[link.before if link.why == WR else link.after])
    appends = any(verb_of(step) == APPEND and canonical(step[1]) == link.key for step in steps)
    write = "append to" if appends else "write to"
    return _BEFORE[link.why].format(other=labels[link.after], write=write, key=_key(link.key))


def _steps(op: Operation, keys: Collection[str], evidence: Evidence) -> list[str]:
    """Describe a transaction's first few steps on `keys`, or on any key if it has none on
    `keys`.
    """
    steps = [step for step in steps_of(op) if op.type == "ok" or verb_of(step) != READ]
    relevant = [step for step in steps if str(canonical(step[1])) in keys] or steps
    descriptions = list(dict.fromkeys(_step(step, evidence.value) for step in relevant))
    return descriptions[:_MOST_STEPS] + (["\u2026"] if len(descriptions) > _MOST_STEPS else [])


def _step(step: Step, wanted: Any) -> str:
    key, verb, value = _key(step[1]), verb_of(step), step[2] if len(step) > 2 else None
    if verb != READ:
        return (
            f"appends {_value(value)} to {key}"
            if verb == APPEND
            else f"writes {key} = {_value(value)}"
        )
    if not isinstance(value, list) or len(value) <= _TAIL:
        return f"reads {key}: {_value(value)}"
    end = max(_TAIL, len(value) - value[::-1].index(wanted)) if wanted in value else len(value)
    around = ("\u2026, " if end > _TAIL else "") + _value(value[end - _TAIL : end])
    return f"reads {key}: {around}" + (", \u2026" if end < len(value) else "")


def _value(value: Any) -> str:
    """Describe a value. A numeric string is quoted, because it differs from the number."""

    def quoted(item: Any) -> Any:
        return f'"{item}"' if isinstance(item, str) and _NUMERIC.fullmatch(item) else item

    return describe_value(list(map(quoted, value)) if isinstance(value, list) else quoted(value))


def _key(key: Any) -> str:
    """Describe a key. A numeric key gets the prefix `key`, so that it is not mistaken for a
    value.
    """
    if key is None:
        return "it"
    return f"key {key}" if isinstance(key, int) else describe_value(key)
