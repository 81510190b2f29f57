"""Find where a comparison is unreliable because trials give only a bound of a metric, or no value.

The significance tests treat a bound, such as "at least 10 s", as an exact value. They may therefore
find no change, although the true value of the second result is much worse.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from capray.measures.reading_types import Doubt, Kind, Reading
from capray.sweep.comparison.point_matching import (
    MatchedPoint,
    Place,
    PointValues,
)

OPPOSITE = {Kind.AT_LEAST: Kind.AT_MOST, Kind.AT_MOST: Kind.AT_LEAST}


def find_newly_unbounded_harms(
    matched: Iterable[MatchedPoint], measures: Sequence[str]
) -> Iterator[tuple[Place, str, str]]:
    """Yield (point, metric, reason) wherever the second result may look better than it is.

    A value such as "at least 3 lost writes" has no upper limit. A metric is yielded if that result
    has a larger fraction of such trials at a point than the baseline. The fractions are compared
    separately for each cause, such as a cluster that had not settled, and `reason` names that cause.
    Comparing a result with itself therefore yields nothing.
    """
    for _, place, old, new in matched:
        for measure in (it for it in new.inexact if it in measures):
            for doubt in Doubt:
                before = _list_unbounded(old, measure, doubt)
                after = _list_unbounded(new, measure, doubt)
                share_before = len(before) / len(old.censored[measure])
                if len(after) / len(new.censored[measure]) > share_before:
                    yield place, measure, after[0].doubts[doubt]
                    break


def _list_unbounded(point: PointValues, measure: str, doubt: Doubt) -> list[Reading]:
    readings = point.inexact.get(measure, {}).values()
    return [it for it in readings if doubt in it.doubts and it.kind is not Kind.AT_MOST]


def name_bounds(
    old: PointValues, new: PointValues, measure: str, is_paired: bool
) -> dict[str, str]:
    """Return fields that say whether a metric's two means, and their difference, are only bounds.

    `old` and `new` hold one point's trials in the first and the second result. If only `new` has
    lower bounds, the result is `{"second_reading": "at least", "difference_reading": "at least"}`.
    Bounds in `old` add the field `first_reading`. A number that mixes "at least" and "at most" is
    marked "unknown", and an exact number gets no field.
    """
    first = _kinds_of_bounds(old, new if is_paired else old, measure)
    second = _kinds_of_bounds(new, old if is_paired else new, measure)
    difference = second | {OPPOSITE[kind] for kind in first}
    parts = {"first": first, "second": second, "difference": difference}
    return {f"{name}_reading": _kind_of_sum(kinds).value for name, kinds in parts.items() if kinds}


def _kinds_of_bounds(point: PointValues, partner: PointValues, measure: str) -> set[Kind]:
    """Return which kinds of bound ("at least", "at most") a metric has in a point's trials.

    A trial counts only if the point `partner` has a value for the same seed.
    """
    compared = partner.values.get(measure, {})
    readings = point.inexact.get(measure, {})
    return {it.kind for seed, it in readings.items() if seed in compared} & OPPOSITE.keys()


def _kind_of_sum(kinds: Collection[Kind]) -> Kind:
    return next(iter(kinds)) if len(kinds) == 1 else Kind.UNKNOWN
