"""List the regressions that `capray compare --worse` tolerates, so that none passes unmentioned."""

from collections.abc import Sequence

from capray.common.plain_data import Row
from capray.measures.findings import unit_of
from capray.summaries.points.metric_titles import title_of
from capray.sweep.comparison.point_differences import Line
from capray.sweep.comparison.verdicts import Verdict

TOLERANCE_REASONS = {
    Verdict.TOLERATED: "because the change is small",
    Verdict.TOLERATED_ANOMALY: "because the first result also has trials that are not linearizable",
}


def describe_tolerated_changes(tolerated: Sequence[Line], rows: Sequence[Row]) -> list[str]:
    """Return sentences that list the tolerated regressions, with the largest change of each metric.

    There is one sentence for each configuration and each reason for tolerating a change. `rows` has
    one trial of each result, which supplies the titles that a study gives its metrics.
    """
    groups: dict[tuple[str, Verdict], dict[str, list[Line]]] = {}
    for line in tolerated:
        by_metric = groups.setdefault((line["configuration"], Verdict(line["verdict"])), {})
        by_metric.setdefault(line["measure"], []).append(line)
    return [
        f"Tolerated for {label}, {TOLERANCE_REASONS[verdict]}: "
        f"{'; '.join(_describe_tolerated_metric(it, rows) for it in by_metric.values())}."
        for (label, verdict), by_metric in groups.items()
    ]


def _describe_tolerated_metric(lines: Sequence[Line], rows: Sequence[Row]) -> str:
    """Return a metric's name with its largest change, as in `p99 latency (up to +5% at 2 points)`."""
    measure = lines[0]["measure"]
    changes = [line["difference"] for line in lines]
    if unit_of(measure) == "share":
        size = f"{100 * max(changes, key=abs):+.3g} pp"
    elif all(line["first"] for line in lines):
        ratios = (line["difference"] / abs(line["first"]) for line in lines)
        size = f"{100 * max(ratios, key=abs):+.3g}%"
    else:
        size = f"{max(changes, key=abs):+.3g}"
    extent = f"up to {size} at {len(lines)} points" if len(lines) > 1 else size
    return f"{title_of(measure, rows)} ({extent})"
