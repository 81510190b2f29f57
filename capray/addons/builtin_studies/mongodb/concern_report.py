"""Format and plot the trials that compare MongoDB's write and read concerns."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from capray.addons.builtin_studies.mongodb.trial_metrics import SHARES
from capray.common.plain_data import Row
from capray.common.theme import format_count, percent
from capray.plotting.study_reports.trial_ranges import RangePlot, format_range, summarize_range
from capray.replica import SECOND
from capray.sweep.stats import summarize_metric
from capray.sweep.study_framework.partition_options import partition_seconds

TITLES = {
    "lost_writes": "lost acknowledged writes",
    "stale_share_during": "stale reads (fraction)",
    "availability_during_minority_write": "minority write availability (fraction)",
    "availability_during_minority_read": "minority read availability (fraction)",
    "gap_write_us": "write outage (microseconds)",
}


def size_and_duration(row: Row) -> tuple[int, float]:
    """Return a trial's cluster size and the seconds of its partition."""
    return row["nodes"], partition_seconds(row["duration"])


def format_mean_share(trials: Sequence[Row], column: str) -> str:
    """Format a column's mean as a percentage, with a note on the trials that lack a value."""
    summary = summarize_metric(trials, column)
    if summary.mean is None:
        return "not observed"
    note = summary.note(column)
    return f"{percent(summary.mean)} ({note})" if note else percent(summary.mean)


def count_linearizable(trials: Sequence[Row]) -> str:
    """Say how many of the trials were linearizable."""
    verdicts = [row["linearizable"] for row in trials]
    unknown = len(trials) - verdicts.count("valid") - verdicts.count("invalid")
    counted = f"{verdicts.count('valid')} of {format_count(len(trials), 'trial')}"
    return f"{counted} ({unknown} unknown)" if unknown else counted


def format_losses(trials: Sequence[Row]) -> str:
    """Format the range of the trials' lost writes."""
    return format_range(summarize_range("lost", [row["lost_writes"] for row in trials]))


def format_outages(trials: Sequence[Row]) -> str:
    """Format the range of the trials' longest write outages, in seconds."""
    gaps = [row["gap_write_us"] and row["gap_write_us"] / SECOND for row in trials]
    return format_range(summarize_range("outage", gaps))


def plot_concerns(groups: Mapping[str, Sequence[Row]], caption: str) -> RangePlot:
    """Return the plot of each combination's lost writes, stale reads and minority availability."""
    marks = []
    for point, trials in groups.items():
        name = f"{point} (linearizable in {count_linearizable(trials)})"
        marks.append(summarize_range("lost_writes", [row["lost_writes"] for row in trials], name))
        for share in SHARES:
            mark = summarize_range(share, [row[share] and 100 * row[share] for row in trials], name)
            marks.append(replace(mark, high=mark.high and min(mark.high, 100)))
    headings = {mark.measure: TITLES[mark.measure].replace("fraction", "%") for mark in marks}
    return RangePlot(
        marks, headings, "MongoDB's consistency and availability by write and read concern", caption
    )
