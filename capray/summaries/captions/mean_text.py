"""Write the mean of a metric as text that claims no more than the trials show."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from capray.common.plain_data import Row
from capray.common.theme import format_duration, percent
from capray.measures.definition import Anomaly
from capray.measures.findings import anomaly_kind_of, unit_of
from capray.measures.measure import definition_of, unknown_metric
from capray.measures.reading_types import Kind, Reading
from capray.measures.readings import read
from capray.measures.wording import IN_SENTENCE, NO_VALUE, word
from capray.summaries.captions.unsettled_trials import can_grow
from capray.summaries.points.applicability import stale_reads_apply
from capray.summaries.points.curve_points import is_true_or_false
from capray.summaries.points.plot_series import read_point

if TYPE_CHECKING:
    import polars

# The words of `format_mean`, which scripts rely on.
IN_SCRIPT = IN_SENTENCE._replace(
    at_least="{text} or more",
    at_most="{text} or less",
    unknown=NO_VALUE,
    never="beyond the trial",
    never_after_wait="beyond the trial",
)


def format_mean(trials: polars.DataFrame, metric: str) -> str:
    """Format the mean of a metric with its unit, for a script's answer or table.

    The text says if some trials have no value, and if the value is only a lower or an upper bound.
    Only exact values become 0, 0% or 100%.

    Args:
        trials: Some rows of `Results.frame()`, with all their columns.
        metric: The name of a metric. The suffix `_us` is optional.

    Returns:
        A text such as `48%`, `312 or more` or `9.8 s in 2 of 3 trials`. It is `beyond the trial` if
        every trial ended before the timed event, and otherwise `n/a` if no trial has a value.

    Raises:
        InputError: There is no such metric.

    Example:
        >>> import polars
        >>> trials = polars.DataFrame({"duration_us": 1, "convergence_us": [2_500_000, None]})
        >>> format_mean(trials, "convergence")
        '2.5 s in 1 of 2 trials'
    """
    names = [metric, f"{metric}_us"]
    column = next((name for name in names if name in trials.columns), names[0])
    if column not in trials.columns and not any(map(definition_of, names)):
        raise unknown_metric("metric", metric, metric, trials.columns)
    return format_mean_of_rows(trials.to_dicts(), column)


def format_mean_of_rows(rows: Sequence[Row], column: str, mean: Reading | None = None) -> str:
    """Format the mean of a result column, as `format_mean` describes.

    `mean` is the result of `read_point`, if the caller has computed it.
    """
    mean = mean or read_point(rows, column)
    if mean.never_ended:
        finished = read_point((row for row in rows if not read(row, column).never_ended), column)
        if finished.position is not None:
            kind = Kind.AT_LEAST if can_grow(rows, column) else finished.kind
            mean = finished._replace(kind=kind, trials=len(rows))
    is_about_staleness = anomaly_kind_of(column) is Anomaly.STALE_READS
    if is_about_staleness and not (mean.position or stale_reads_apply(rows)):
        return NO_VALUE
    how = "share" if is_true_or_false(rows, column) else unit_of(column)
    return word(mean, lambda number: format_number(number, column, how), IN_SCRIPT)


def format_number(number: float, column: str, how: str) -> str:
    """Format a mean of the metric `column`, which is a time (`us`), a `count` or else a fraction."""
    if how == "count":
        return format_mean_count(number) if definition_of(column) else format_custom_number(number)
    return format_mean_time(number) if how == "us" else percent(number)


def format_mean_time(time_us: float) -> str:
    """Format a duration with its unit. Only an exact zero becomes `0 s`."""
    return format_duration(time_us) if time_us else "0 s"


def format_mean_count(mean: float) -> str:
    """Round a mean count. Only an exact zero becomes `0`, so that a rare loss stays visible.

    >>> format_mean_count(1145.7), format_mean_count(0.33), format_mean_count(0)
    ('1,146', '<1', '0')
    """
    return "<1" if 0 < mean < 1 else f"{mean:,.0f}"


def format_custom_number(number: float) -> str:
    """Round the mean of a custom metric, which need not be a count, to at least three digits."""
    return f"{number:,.0f}" if abs(number) >= 100 else f"{number:.3g}"
