"""Format the value of a metric, or an estimate with its confidence interval."""

from collections.abc import Mapping, Sequence
from typing import Any

from capray.common.theme import format_count, format_duration, percent
from capray.errors import show_us
from capray.summaries.points.plot_series import Estimate


def format_estimate(estimate: Estimate | None, how: str = "share") -> str:
    """Format an estimate as `mean [low, high]`, or as the mean alone if it has no interval.

    None becomes `not measured`. `how` is `share`, `us` (a duration) or `count`.
    """
    if estimate is None:
        return "not measured"
    mean, low, high, _ = estimate
    if low is None or high is None:
        return show_value(mean, how)
    return f"{show_value(mean, how)} [{show_value(low, how)}, {show_value(high, how)}]"


def format_estimate_briefly(estimate: Estimate | None, how: str = "share") -> str:
    """Format an estimate as `mean [low, high]`, but omit the interval if all seeds agree."""
    return format_estimate(
        estimate
        if estimate is None or not estimate.low == estimate.high == estimate.mean
        else estimate._replace(low=None, high=None),
        how,
    )


def format_trial_coverage(estimate: Estimate, rows: Sequence[Mapping[str, Any]]) -> str:
    """Return a text such as `8 trials`, or `3 of 8 trials` if only three of `rows` have a value."""
    if estimate.trials < len(rows):
        return f"{estimate.trials:,} of {format_count(len(rows), 'trial')}"
    return format_count(estimate.trials, "trial")


def show_value(x: float, how: str) -> str:
    """Format a metric's value as a percentage (`share`), a duration (`us`) or a rounded count."""
    if how == "us":
        if abs(x) >= 1000:
            return ("-" if x < 0 else "") + format_duration(abs(x))
        return show_us(round(x)) if abs(x) >= 0.5 else "0"
    if how == "share":
        return percent(x)
    return f"{x:,.3g}" if abs(x) < 1000 else f"{x:,.0f}"
