"""Describe what a summary's means hide: the range of the trials, omitted trials and unknown values.

The terminal, the report and the README put these sentences below their tables.
"""

from collections.abc import Callable, Iterator, Sequence

from capray.common.theme import bracket_qualifier, name_or_count_configurations, percent
from capray.measures.definition import Anomaly
from capray.measures.wording import GROWTH_NOTE
from capray.summaries.headline.summary_by_database import TWO, DatabaseSummary

MOST_NAMED = 3  # More configurations than this are only counted.


def format_range(values: Sequence[float], show: Callable[[float], str], dash: str = "-") -> str:
    """Format the range of the values with `show`, and write the unit only once.

    Return "" if the lowest and the highest value look the same.

    >>> format_range([0.65, 0.82, 0.8], percent), format_range([0.5, 0.501], percent)
    ('65-82%', '')
    """
    if not values or (low := show(min(values))) == (high := show(max(values))):
        return ""
    unit = high.lstrip("<>0123456789.,")
    return f"{low.removesuffix(unit)}{dash}{high}"


def format_share_range(shares: Sequence[float], dash: str = "-") -> str:
    """Format the range of fractions as percentages.

    Both ends get a decimal if one of them is close to 0% or 100%.

    >>> format_share_range([0.97, 0.9934]), format_share_range([0.0004, 0.03])
    ('97.0-99.3%', '0.1-3.0%')
    """

    def with_decimal(share: float) -> str:
        return f"{min(99.9, max(0.1, 100 * share)) if 0 < share < 1 else 100 * share:.1f}%"

    whole = format_range(shares, percent, dash)
    return format_range(shares, with_decimal, dash) if "<" in whole or ">" in whole else whole


def describe_hidden_results(configurations: Sequence[DatabaseSummary]) -> Iterator[str]:
    """Yield sentences on the means that omit trials, and on why lost writes are unknown."""
    for configuration in configurations:
        for metric, note in configuration.missing:
            yield f"{configuration.name}, {metric}: {note}."
    for reason in dict.fromkeys(
        it.why_loss_is_unknown for it in configurations if it.why_loss_is_unknown
    ):
        own = [it for it in configurations if it.why_loss_is_unknown == reason]
        has_loss = any(Anomaly.LOST_WRITES in it.anomalies for it in own)
        extent = "were not counted" if has_loss else "are unknown"
        yield f"Lost writes {extent} for {_list_names(own)}, because {reason}."


def explain_growth_mark(configurations: Sequence[DatabaseSummary]) -> Iterator[str]:
    """Yield the sentence that explains the `+` after a lower bound, if any number has that mark."""
    if any(
        it.can_lose_more
        or it.can_discard_more
        or it.may_miss_stale_reads
        or it.is_rpo_a_bound
        or it.is_lag_a_bound
        for it in configurations
    ):
        yield GROWTH_NOTE


def explain_inconsistency_without_stale_reads(
    configurations: Sequence[DatabaseSummary],
) -> Iterator[str]:
    """Yield why configurations are listed as inconsistent although they show no stale read."""
    unexplained = [it for it in configurations if it.group == TWO and not it.stale]
    if outside := [it for it in unexplained if it.has_any_stale_read]:
        yield f"{_list_names(outside)} served stale reads only before or after the partition."
    if others := [
        it for it in unexplained if not it.has_any_stale_read and it.linearizable < it.checked
    ]:
        yield (
            f"{_list_names(others)} violated linearizability without a stale read, as when a read "
            "returns an unacknowledged write that a later read misses."
        )


def _list_names(configurations: Sequence[DatabaseSummary]) -> str:
    return name_or_count_configurations(
        [bracket_qualifier(it.name) for it in configurations], MOST_NAMED
    )
