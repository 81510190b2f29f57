"""Say what the numbers of a sweep's summary hide: their range, distinct outcomes and missing trials.

The terminal, the report and the README put these sentences below their tables.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from capray.report.outcomes import has_distinct_outcomes, split_outcomes
from capray.report.summary_by_database import DatabaseSummary
from capray.theme import format_count, percent

SIDE_NAMES = ("the minority", "the majority")


def format_range(values: Sequence[float], show: Callable[[float], str], dash: str = "-") -> str:
    """Return the lowest and the highest value with their unit once, or "" if both look the same.

    >>> format_range([0.65, 0.82, 0.8], percent), format_range([0.5, 0.501], percent)
    ('65-82%', '')
    """
    if not values or (low := show(min(values))) == (high := show(max(values))):
        return ""
    unit = high.lstrip("<>0123456789.,")
    return f"{low.removesuffix(unit)}{dash}{high}"


def format_share_range(shares: Sequence[float], dash: str = "-") -> str:
    """Return the range of fractions, with a decimal where a whole percentage would be 0 or 100.

    >>> format_share_range([0.97, 0.9934]), format_share_range([0.0004, 0.03])
    ('97-99.3%', '0.1-3%')
    """

    def show(share: float) -> str:
        text = percent(share)
        return f"{min(99.9, max(0.1, 100 * share)):.1f}%" if text[0] in "<>" else text

    return format_range(shares, show, dash) if format_range(shares, percent) else ""


def describe_hidden_results(stores: Sequence[DatabaseSummary]) -> Iterator[str]:
    """Yield a sentence for each configuration with distinct outcomes, and for each incomplete mean."""
    for store in stores:
        if outcomes := list(_describe_outcomes(store)):
            yield f"{store.name} had distinct outcomes. {' '.join(outcomes)}"
        for metric, note in store.missing:
            yield f"{store.name}, {metric}: {note}."


def _describe_outcomes(store: DatabaseSummary) -> Iterator[str]:
    is_split = len(store.sides) == 2 and store.sides[0].machines < store.sides[1].machines
    for index, side in enumerate(store.sides):
        if groups := split_outcomes(side.values):
            usual, rare = sorted(groups, key=len, reverse=True)
            often, seldom = (
                format_share_range(own, " to ") or percent(own[0]) for own in (usual, rare)
            )
            name = SIDE_NAMES[index] if is_split else f"the {side.machines}-node side"
            where = f" in {name}" if len(store.sides) > 1 else ""
            count = format_count(len(usual), "trial")
            yield f"Availability{where} was {often} in {count} and {seldom} in {len(rare)}."
    lossy = sum(map(bool, store.lost_counts))
    if 0 < lossy < len(store.lost_counts):
        yield f"Writes were lost in {lossy} of {len(store.lost_counts)} trials."
    elif has_distinct_outcomes(store.lost_counts, False):
        yield f"Its trials lost {format_range(store.lost_counts, '{:,.0f}'.format, ' to ')} writes."
    if split_outcomes(store.stale_shares):
        yield f"Stale reads ranged from {format_share_range(store.stale_shares, ' to ')}."
