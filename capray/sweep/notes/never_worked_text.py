"""Write the warning that a cluster "never worked", which means that it failed before any fault.

For example, no write may have succeeded before the partition began. Such a trial does not show the
effect of the fault.

The summaries of `capray run`, of a sweep and of a notebook's `Results` begin with these sentences.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from capray.common.theme import bracket_qualifier, format_count, join_names
from capray.measures.service.never_worked import LATE_RESPONSES, NO_LEADER
from capray.policies.profiles import NO_PROFILE, registered_profile

Metrics = Mapping[str, Any]
MOST_NAMED = 3  # More configurations than this are only counted.


class NeverWorked(NamedTuple):
    """A sentence that says which requests never succeeded, and sentences on the cause."""

    finding: str = ""
    cause: str = ""

    def __str__(self) -> str:
        return " ".join(filter(None, self))


def failed_kinds(metrics: Metrics) -> list[str]:
    """Return the kinds of request ("read", "write") that never succeeded before the first fault.

    Older results lack the columns `never_worked_*`. For them, a kind counts if its availability
    before the fault is 0.
    """
    return [
        kind
        for kind in ("read", "write")
        if metrics.get(f"never_worked_{kind}") or metrics.get(f"availability_before_{kind}") == 0
    ]


def describe_failed_trial(metrics: Metrics, policy: str, has_fault: bool) -> NeverWorked:
    """Return sentences that say which requests of a trial failed before any fault, and why."""
    return NeverWorked(f"{_describe_failure([metrics], has_fault)}.", _explain(metrics, policy))


def describe_failed_seeds(trials: Sequence[Metrics], policy: str) -> NeverWorked:
    """Return sentences on how many of a configuration's trials failed before any fault, and why.

    The cause is taken from the first such trial. The sentences are empty if there is none.
    """
    failed = list(filter(failed_kinds, trials))
    if not failed:
        return NeverWorked()
    finding = f"{_describe_failure(failed, _has_fault(failed))} in {_count(failed, trials)}."
    return NeverWorked(finding, _explain(failed[0], policy))


def describe_failed_sweep(rows: Sequence[Metrics], names: Mapping[str, str]) -> NeverWorked:
    """Return sentences that say which configurations of a sweep failed before any fault, and why.

    `names` maps labels to display names. The cause is taken from the first such trial. The
    sentences are empty if there is none.
    """
    failed = list(filter(failed_kinds, rows))
    if not failed:
        return NeverWorked()
    affected = {row["label"]: bracket_qualifier(names[row["label"]]) for row in failed}
    subject = join_names(list(affected.values()))
    if len(affected) > MOST_NAMED:
        subject = f"{len(affected)} configurations"
    trials = [row for row in rows if row["label"] in affected]
    failure = _describe_failure(failed, _has_fault(failed))
    finding = f"{failure} in {_count(failed, trials)} of {subject}."
    example = failed[0]
    cause = _explain(example, str(example.get("policy", "")))
    if cause and (len(affected) > 1 or len(failed) < len(trials)):
        place = f"{affected[example['label']]} on {format_count(example['nodes'], 'node')}"
        cause = f"In a trial of {place}, {cause[0].lower()}{cause[1:]}"
    return NeverWorked(finding, cause)


def _count(failed: Sequence[Metrics], trials: Sequence[Metrics]) -> str:
    return f"{len(failed):,} of {len(trials):,} trials" if len(trials) > 1 else "the only trial"


def _has_fault(trials: Sequence[Metrics]) -> bool:
    return any(it.get("operations_during") or it.get("operations_after") for it in trials)


def _describe_failure(failed: Sequence[Metrics], has_fault: bool) -> str:
    """Return a clause such as `No write succeeded before the first fault`."""
    [noun, *others] = {_name_requests(trial) for trial in failed}
    requests = "read or no write" if others else noun
    return f"No {requests} succeeded{' before the first fault' if has_fault else ''}"


def _name_requests(metrics: Metrics) -> str:
    kinds = failed_kinds(metrics)
    return "request" if len(kinds) > 1 else kinds[0]


def _explain(metrics: Metrics, policy: str) -> str:
    """Return sentences on a trial's most frequent error and its likely cause, or "" if unknown."""
    error = metrics.get("never_worked_error")
    if not error:
        return ""
    return f'The most frequent error was "{error}". {_guess_cause(metrics, policy)}'.rstrip()


def _guess_cause(metrics: Metrics, policy: str) -> str:
    profile = registered_profile(policy)
    errors = f"{metrics['never_worked_error']}; {metrics['never_worked_other_errors']}"
    for error, cause in profile.error_causes.items():
        if error in errors:
            return cause
    if metrics["never_worked_symptom"] == NO_LEADER:
        return "No leader had been elected."
    if metrics["never_worked_error"] != "timeout":
        return ""
    if metrics["never_worked_symptom"] == LATE_RESPONSES:
        return "Responses came too late, so the workload's `deadline` may be too short."
    if profile is NO_PROFILE:
        return f"Does the policy call `reply` for every {_name_requests(metrics)}?"
    return ""
