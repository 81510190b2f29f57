"""The headline of a trial under load, which `capray run` and the trial's HTML report share."""

from __future__ import annotations

from capray.record.record import FaultWindow, Record
from capray.report.prose.story_formatting import is_partial
from capray.report.prose.trial import TrialSummary
from capray.report.prose.trial_faults import describe_server_stop
from capray.report.request_tallies import OutcomeRow
from capray.theme import format_count, format_duration, percent, with_article

FAULT_NOUNS = {
    "partition": "network partition",
    "crash-process": "process crash",
    "crash-host": "host crash",
    "pause": "process pause",
    "slow": "slowdown",
    "skew": "clock skew",
    "link": "link degradation",
    "disk-full": "full disk",
    "wipe": "disk loss",
    "add": "node addition",
    "remove": "node removal",
    "replace": "node replacement",
    "force-new-cluster": "forced new cluster",
}


def describe_trial_outcome(trial: TrialSummary, name: str, record: Record) -> str:
    """Return the headline of a trial, which reports the worst thing that happened."""
    before, main, _, after = trial.rows
    when = _describe_period(record)
    if not main.asked:  # The fault was instantaneous.
        main = after if after.asked else before
    if not main.asked:
        return f"{name} received no requests {when}."
    succeeded = f"{percent(main.share)} of requests succeeded"
    if main.lost:
        lost = f"{main.lost:,} ({percent(main.lost / main.by_kind['write'][1])})"
        acknowledged = format_count(main.by_kind["write"][1], "write")
        return f"{name} lost {lost} of the {acknowledged} that it acknowledged {when}."
    if main.wrong:
        return f"{name} {_describe_anomaly(main)} {when}, and {succeeded}."
    for row, period in ((after, "afterwards"), (before, "before that")):
        if row.wrong:
            return f"{succeeded} {when}, but {name} {_describe_anomaly(row)} {period}."
    if trial.harm:
        return f"{name} broke an invariant {when}: {trial.harm}."
    if trial.truth is False:
        return f"{name} was not consistent {when}, and {succeeded}."
    verdict = "stayed consistent" if trial.truth else "showed no stale read or lost write"
    if not main.answered:
        return f"{name} {verdict} {when}, but no request succeeded."
    link = "and" if (main.share or 0) >= 0.95 else "but only"
    return f"{name} {verdict} {when}, {link} {succeeded}."


def _describe_anomaly(row: OutcomeRow) -> str:
    if row.lost:
        return f"lost {format_count(row.lost, 'acknowledged write')}"
    if row.unread:
        return f"lost {format_count(row.unread, 'update')} to concurrent writers"
    return f"returned stale data in {percent(row.old)} of its reads"


def _describe_period(record: Record) -> str:
    """Return a phrase such as `during a 60 s network partition`."""
    if not record.faults:
        stop = describe_server_stop(record)
        return f"in a trial in which {stop}" if stop else "in a trial without faults"
    if len(record.faults) > 1:
        return f"during {len(record.faults):,} faults"
    fault = record.faults[0]
    if fault.until is None or fault.until == fault.at:
        return f"after {with_article(name_fault(fault))}"
    length = format_duration(fault.until - fault.at)
    return f"during {with_article(f'{length} {name_fault(fault)}')}"


def name_fault(fault: FaultWindow) -> str:
    noun = FAULT_NOUNS.get(fault.kind, f"{fault.kind.rpartition(':')[2]} fault")
    return f"partial {noun}" if is_partial_partition(fault) else noun


def is_partial_partition(fault: FaultWindow) -> bool:
    return bool(fault.groups and fault.blocked and is_partial(fault))
