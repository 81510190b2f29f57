"""Summarize the trials of one grid point, by the one rule that every plot of a sweep follows.

- A point is the mean over all its seeds, with the 95% confidence interval of that mean.
  A user can choose the median with the range instead, which then holds for the whole figure.
- If the trials fall into distinct outcomes, no centre describes them, so each trial is drawn too.
- If a measured time, such as the time to converge, never ended in some trial, the point has no
  value, because the mean of the other trials would be too low.
- A metric that is true or false, such as `linearizable`, is the fraction of trials in which it is
  true, with its Wilson interval.

Trials that have no value for another reason are counted, so that a figure can say how many.
"""

from collections.abc import Iterable, Sequence
from statistics import median
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.measures.definition import Anomaly
from capray.measures.findings import anomaly_kind_of, unit_of
from capray.measures.reading_types import Kind, Reading
from capray.measures.readings import combine, with_hidden_losses
from capray.summaries.points.applicability import is_loss_measurable, stale_reads_apply
from capray.summaries.points.outcomes import has_distinct_outcomes
from capray.summaries.points.plot_series import Estimate, estimate_from_values, read_trial
from capray.sweep.stats import summarize

VERDICTS = ("valid", "invalid")
LOST_A_WRITE = "lost_a_write"
STATISTICS = ("mean", "median")


class PointSummary(NamedTuple):
    """The trials of one point, summarized for one metric.

    Attributes:
        mean: The mean with its confidence interval, or None if the measured time never ended in
            some trial, or if no trial has a value.
        values: The value of each trial that has one, with that trial.
        censored: The number of trials in which the timed event never happened.
        is_distinct: Whether the trials fall into distinct outcomes.
        reading: What the trials show together, which says whether `mean` is only a bound.
    """

    mean: Estimate | None
    values: Sequence[tuple[float, Row]]
    censored: int
    is_distinct: bool
    reading: Reading

    @property
    def spread(self) -> Estimate:
        """The median and the range of the values, of which there must be at least one."""
        values = [value for value, _ in self.values]
        return Estimate(median(values), min(values), max(values), len(values))


def is_true_or_false(rows: Iterable[Row], column: str) -> bool:
    """Return whether a metric is true or false in these trials, as a checker's verdict is."""
    values = (row.get(column) for row in rows)
    is_declared = column in (LOST_A_WRITE, "linearizable")  # Every trial's value may be unknown.
    return is_declared or any(isinstance(it, bool) or it in VERDICTS for it in values)


def summarize_point(rows: Sequence[Row], column: str) -> PointSummary:
    """Summarize one metric over the trials of one point.

    Some metrics, such as stale reads, need the database's own order of writes. For a trial without
    that order, the variant that needs only the clients' history is used instead.
    """
    readings = [read_trial(row, column) for row in rows]
    reading = combine(readings)
    censored = sum(it.never_ended for it in readings)
    values = [
        # An upper bound says nothing about the least that the mean can be.
        (it.low if (reading.kind, it.kind) == (Kind.AT_LEAST, Kind.AT_MOST) else it.position, row)
        for it, row in zip(readings, rows)
        if it.position is not None
    ]
    numbers = [(float(value), row) for value, row in values]
    if censored or not values:
        return PointSummary(None, numbers, censored, False, reading)
    if all(isinstance(value, bool) for value, _ in values):
        fraction, low, high, trials, _ = summarize([value for value, _ in values])
        return PointSummary(
            Estimate(fraction or 0.0, low, high, trials), numbers, 0, False, reading
        )
    is_distinct = has_distinct_outcomes([value for value, _ in numbers], unit_of(column) == "share")
    return PointSummary(estimate_from_values(numbers, column), numbers, 0, is_distinct, reading)


def summarize_for_table(rows: Sequence[Row], column: str) -> PointSummary:
    """Summarize a point like `summarize_point`, but without the zeros that tables do not print.

    These are the stale reads of a log, and the lost writes that real servers can hide.
    """
    kind = anomaly_kind_of(column)
    if kind is Anomaly.LOST_WRITES and not all(map(is_loss_measurable, rows)):
        rows = [row if is_loss_measurable(row) else with_hidden_losses(row, column) for row in rows]
    summary = summarize_point(rows, column)
    if kind is Anomaly.STALE_READS and not (summary.reading.position or stale_reads_apply(rows)):
        return PointSummary(None, [], 0, False, Reading(column, Kind.NOT_APPLICABLE))
    return summary
