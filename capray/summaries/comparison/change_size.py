"""Rank the differences between two results by their size, across metrics with different units.

New anomalies rank first, with the worst kind at the top. Next come the differences that are
significant or large with every seed. Within each group, the larger change ranks higher:

For a fraction, the size of a change is the plain difference. For any other metric, the difference
is divided by the metric's largest mean in either result, which gives roughly the change's share of
a plot's height. For a duration, that divisor is at least the longest partition and the default
client timeout. A latency that rises from 2 to 3 ms therefore does not outrank a loss of
availability.
"""

from collections.abc import Callable, Sequence

from capray.errors import duration_us
from capray.measures.definition import Anomaly
from capray.measures.findings import anomaly_kind_of, unit_of
from capray.summaries.points.plot_series import DEFAULT_DEADLINE_US
from capray.sweep.comparison.point_differences import (
    SIDES,
    Line,
    increase_in_left_out_fraction,
    is_significant,
)

# The kinds from the mildest up. A comparison treats discarded writes as losses, so they outrank reads.
_KINDS = (None, *sorted(Anomaly, key=lambda kind: kind.is_of_reads)[::-1])


def censored_change(line: Line) -> float:
    """Return the change in the fraction of trials whose measured time never ended.

    An example is the fraction of trials in which the replicas never converged.
    """
    return increase_in_left_out_fraction(line, "censored")


def is_decided(line: Line) -> bool:
    """Return whether a metric clearly differs between two results, according to its test `line`.

    This is so if the difference is statistically significant. It is also so if the difference was
    large in every pair of trials with the same seed.
    """
    return is_significant(line) or bool(line.get("in_every_pair"))


def _rank_new_anomaly(line: Line) -> int:
    """Return a number that is higher for a worse kind of new anomaly, and 0 for any other change."""
    return _KINDS.index(anomaly_kind_of(line["measure"])) + 1 if line.get("new_anomaly") else 0


def change_sizer(table: Sequence[Line]) -> Callable[[Line], tuple[int, bool, float]]:
    """Return a sort key function for the lines of `table`. More important changes sort higher."""
    durations = {line["duration"] for line in table if line["duration"][:1].isdigit()}
    least_us = max([DEFAULT_DEADLINE_US, *map(duration_us, durations)])
    scales: dict[str, float] = {}
    for line in (line for line in table if unit_of(line["measure"]) != "share"):
        least = least_us if unit_of(line["measure"]) == "us" else 0
        means = (abs(line[side] or 0) for side in SIDES)
        scales[line["measure"]] = max(scales.get(line["measure"], least), *means)

    def size(line: Line) -> tuple[int, bool, float]:
        relative = abs(line["difference"] or 0) / (scales.get(line["measure"]) or 1)
        magnitude = max(relative, abs(censored_change(line)))
        return _rank_new_anomaly(line), is_decided(line), magnitude

    return size
