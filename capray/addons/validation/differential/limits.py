"""Store and compute with values of which a trial may give only a bound.

A median, a percentile and a maximum never fall if one of their values rises. Such a statistic
therefore lies between its result for all lower limits and its result for all upper limits.
"""

import math
from collections.abc import Callable, Iterable
from typing import Any

from capray.measures.reading_types import Kind, Limits, Reading
from capray.measures.wording import IN_TABLE, Wording, mark_bound


def reading_as_json(reading: Reading) -> dict[str, Any]:
    """Return a reading's kind, with its limits if it is not exact. No upper limit is null."""
    if reading.kind in (Kind.EXACT, Kind.NOT_APPLICABLE):
        return {"kind": reading.kind.value}
    least, most = reading.limits
    return {"kind": reading.kind.value, "least": least, "most": None if most == math.inf else most}


def read_limits(value: float, reading: dict[str, Any] | None, scale: float) -> Limits:
    """Return the limits of a stored value times `scale`, given the result of `reading_as_json`."""
    least, most = ((reading or {}).get(name, value) for name in Limits._fields)
    return Limits(least * scale, math.inf if most is None else most * scale)


def summarize(statistic: Callable[[list[float]], float], values: Iterable[Limits]) -> Limits:
    """Return the limits of a statistic such as the median."""
    return Limits(*(statistic(list(ends)) for ends in zip(*values)))


def distance(one: Limits, other: Limits) -> Limits:
    """Return the limits of the absolute difference between two values.

    >>> distance(Limits(20, math.inf), Limits(0, 3))
    Limits(least=17, most=inf)
    """
    least = max(one.least - other.most, other.least - one.most, 0)
    return Limits(least, max(one.most - other.least, other.most - one.least))


def as_bound(limits: Limits) -> tuple[float, Kind]:
    """Return the number that stands for some limits, which is the upper limit if there is one."""
    if limits.most == math.inf:
        return limits.least, Kind.AT_LEAST
    return limits.most, Kind.EXACT if limits.least == limits.most else Kind.AT_MOST


def format_limits(limits: Limits, template: str, wording: Wording = IN_TABLE) -> str:
    """Format a value, with the mark of a bound unless both limits round to the same text.

    >>> [format_limits(Limits(1.21, most), "{:.1f} s") for most in (1.24, 1.5, math.inf)]
    ['1.2 s', '<=1.5 s', '1.2+ s']
    """
    number, kind = as_bound(limits)
    text = template.format(number)
    is_precise = template.format(limits.least) == template.format(limits.most)
    return text if is_precise else mark_bound(text, kind, wording)
