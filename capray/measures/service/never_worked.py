"""Detect a cluster that failed before any fault. Other trials lack these columns.

never_worked: The number of failed requests in a cluster that served no read, or no write, even
    before the first fault. Waiting for the first election does not count. `never_worked_error` and
    `never_worked_other_errors` give the most frequent errors. `never_worked_symptom` can be
    `no leader` or `late responses`.
"""

from collections import Counter

import numpy as np

from capray.common.plain_data import Row
from capray.measures.checkers.verdict import NEVER_US
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.history_columns import Flags
from capray.measures.inputs.leadership_spans import leadership_spans
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import Record

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "never_worked",
        "C",
        worse="higher",
        how="count",
        columns=(
            "never_worked_{kind}",
            "never_worked_error",
            "never_worked_other_errors",
            "never_worked_symptom",
        ),
    ),
)
NO_LEADER, LATE_RESPONSES = "no leader", "late responses"
MOST_ERRORS = 5


def measure(seen: TrialData) -> Row:
    """Return the `never_worked` columns if all reads or all writes failed before the first fault.

    Any other trial gets no columns.
    """
    fault_us = NEVER_US if seen.calendar.begins is None else seen.calendar.begins
    row: Row = {}
    errors: Counter[str] = Counter()
    of_other_kinds = np.ones(len(seen.history), bool)
    for kind in ("read", "write"):
        early = seen.history.of[kind] & (seen.history.due < fault_us)
        if _have_failed(seen, kind, early, fault_us):
            failed = seen.history.only(early)
            row[f"never_worked_{kind}"] = len(failed)
            of_other_kinds &= ~seen.history.of[kind]
            # A response without an error came after the client's deadline.
            errors.update(op.error or ("fail" if op.type == "fail" else "timeout") for op in failed)
    if not row:
        return {}
    other_timeouts = seen.history.flag_timeouts(seen.record.timeouts) & of_other_kinds
    error, *others = (error for error, _ in errors.most_common(MOST_ERRORS))
    return row | {
        "never_worked_error": error,
        "never_worked_other_errors": "; ".join(others) or None,
        "never_worked_symptom": _find_symptom(seen.record, fault_us, int(other_timeouts.sum())),
    }


def _have_failed(seen: TrialData, kind: str, early: Flags, fault_us: int) -> bool:
    """Return whether the cluster could not serve one `kind` of request even before the first fault.

    `early` marks the requests of that kind (`read` or `write`) from before the fault, which starts
    at `fault_us`. The result is false if there are none, or if one succeeded. It is true if all of
    them failed and no later one succeeded either.

    If only later requests succeeded, the cluster may just have been booting. One of the early
    requests must then have been scheduled after the first election, with a deadline before the
    fault.
    """
    ops = seen.history
    if not early.any() or (early & ops.ok).any():
        return False
    if not (ops.of[kind] & ops.ok).any():
        return True
    had_time = (ops.due >= _first_election_us(seen.record)) & (ops.deadline <= fault_us)
    return bool((early & had_time).any())


def _first_election_us(record: Record) -> int:
    """Return when the first leader took office, which is 0 if the policy has no leaders."""
    if record.roles is None:
        return 0
    return min((start for start, _, _ in leadership_spans(record)), default=NEVER_US)


def _find_symptom(record: Record, fault_us: int, other_timeouts: int) -> str | None:
    """Return the likely reason why a cluster failed before its first fault, or None if unknown.

    The reason is `no leader` if no leader was elected before the fault at `fault_us`. Otherwise it
    is `late responses` if more responses arrived too late than `other_timeouts` can explain. That
    argument counts the timeouts among the kinds of request that did work.
    """
    if _first_election_us(record) >= fault_us:
        return NO_LEADER
    return LATE_RESPONSES if record.counters.get("late_answers", 0) > other_timeouts else None
