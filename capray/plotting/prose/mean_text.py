"""Write the mean of a metric as text that claims no more than the trials show."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean
from typing import TYPE_CHECKING

from capray.common.plain_data import Row
from capray.common.theme import format_duration, percent
from capray.common.vocabulary import metric_column
from capray.errors import invalid_value
from capray.measures.conditions import never_ended
from capray.measures.definition import Anomaly
from capray.measures.directions import find_definition
from capray.measures.findings import anomaly_kind_of, unit_of
from capray.plotting.data.applicability import stale_reads_apply
from capray.plotting.data.plot_series import measure_value
from capray.plotting.prose.unsettled_trials import can_grow

if TYPE_CHECKING:
    import polars

NO_VALUE = "n/a"


def format_mean(trials: polars.DataFrame, metric: str) -> str:
    """Format the mean of a metric with its unit, for a script's answer or table.

    The text says if some trials have no value, and if the value could still have grown when a trial
    ended. Only exact values become 0, 0% or 100%.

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
    names = [metric_column(metric), metric_column(f"{metric}_us")]
    column = next((name for name in names if name in trials.columns), names[0])
    if column not in trials.columns and not any(map(find_definition, names)):
        raise invalid_value("metric", metric, "a metric or a column of the trials")
    return format_mean_of_rows(trials.to_dicts(), column)


def format_mean_of_rows(rows: Sequence[Row], column: str) -> str:
    """Format the mean of a result column, as `format_mean` describes."""
    values = [value for row in rows if (value := measure_value(row, column)) is not None]
    is_about_staleness = anomaly_kind_of(column) is Anomaly.STALE_READS
    if not values or (is_about_staleness and not (any(values) or stale_reads_apply(rows))):
        is_endless = rows and all(never_ended(row, column) for row in rows)
        return "beyond the trial" if is_endless else NO_VALUE
    mean = fmean(values)
    if unit_of(column) == "us":
        text = format_duration(mean) if mean else "0 s"
    else:
        text = percent(mean) if unit_of(column) == "share" else format_mean_count(mean)
    if can_grow(rows, column):
        text += " or more"
    return text if len(values) == len(rows) else f"{text} in {len(values)} of {len(rows)} trials"


def format_mean_count(mean: float) -> str:
    """Round a mean count. Only an exact zero becomes `0`, so that a rare loss stays visible.

    >>> format_mean_count(1145.7), format_mean_count(0.33), format_mean_count(0)
    ('1,146', '<1', '0')
    """
    return "<1" if 0 < mean < 1 else f"{mean:,.0f}"
