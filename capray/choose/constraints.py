"""The requirements of `capray choose --require`, such as `lost_writes=0` or `availability>=0.99`.

A requirement limits the mean of a metric over all trials of a configuration. This module parses
requirements, checks them, and finds the smallest set that no configuration meets.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Mapping, Sequence
from difflib import get_close_matches
from itertools import combinations
from typing import NamedTuple

from capray.errors import UNITS_US, duration_us, invalid_value
from capray.measures.measure import current_name
from capray.sweep.adaptive_seeds import known_measures
from capray.theme import format_duration

FORM = re.compile(r"\s*(\w+)\s*(<=|>=|=)\s*(.+?)\s*")
HOLDS: dict[str, Callable[[float, float], bool]] = {
    "<=": operator.le,
    ">=": operator.ge,
    "=": operator.eq,
}
ANSWERS = ("availability", "cap_available", "gap", "failover")
TRUTH = ("stale", "lost_writes", "linearizable", "conflicts", "divergence", "gamma")
Means = Mapping[str, float | None]  # The mean of each metric for one configuration.


class Constraint(NamedTuple):
    """A requirement on a metric's mean. `text` is as typed, and `limit` is in the metric's unit."""

    text: str
    measure: str
    sign: str
    limit: float

    def granted(self, means: Means) -> bool:
        """Return whether a configuration's means meet this requirement. A missing mean does not."""
        mean = means.get(self.measure)
        return mean is not None and HOLDS[self.sign](mean, self.limit)

    def short_by(self, means: Means) -> float:
        """Return the relative distance of a configuration from meeting this requirement (0 to
        1).
        """
        mean = means.get(self.measure)
        if mean is None:
            return 1.0
        return 0.0 if self.granted(means) else abs(mean - self.limit) / max(mean, self.limit)

    def shown(self, means: Means) -> str:
        """Format a configuration's mean of the required metric."""
        mean = means.get(self.measure)
        if mean is None:
            return "not measured"
        return format_duration(mean) if self.measure.endswith("_us") else f"{mean:.3g}"


def parse_constraint(text: str) -> Constraint:
    """Parse a requirement such as `lost_writes=0` or `gap_write<=5s`, or raise InputError."""
    match = FORM.fullmatch(text)
    if match is None:
        raise invalid_value("require", text, "METRIC=VALUE, METRIC<=VALUE or METRIC>=VALUE")
    name, sign, value = match.groups()
    known = known_measures()
    measure = next((column for column in (current_name(name), f"{name}_us") if column in known), "")
    if not measure:
        suggestions = get_close_matches(name, known, 3, 0.5) or ["availability", "lost_writes"]
        raise invalid_value(
            "require", text, f"a metric of a trial, such as {', '.join(suggestions)}"
        )
    return Constraint(text, measure, sign, _limit(value, measure, text))


def _limit(value: str, measure: str, text: str) -> float:
    if measure.endswith("_us") and value.endswith(tuple(UNITS_US)):
        return float(duration_us(value, "require"))
    words = {"valid": 1.0, "true": 1.0, "invalid": 0.0, "false": 0.0}
    try:
        number = words[value] if value in words else float(value.removesuffix("%"))
    except ValueError:
        number = -1.0
    if not 0 <= number < float("inf"):
        raise invalid_value(
            "require",
            text,
            "a number of 0 or more, or a duration with its unit, as in gap_write<=5s",
        )
    return number / 100 if value.endswith("%") else number


def find_conflicting_constraints(
    wishes: Sequence[Constraint], every: Sequence[Means]
) -> tuple[Constraint, ...]:
    """Return the smallest set of requirements that no configuration meets at the same time.

    The result is empty if some configuration meets all requirements.
    """
    for size in range(1, len(wishes) + 1):
        for subset in combinations(wishes, size):
            if not any(all(wish.granted(means) for wish in subset) for means in every):
                return subset
    return ()


def is_cap_tradeoff(some: Sequence[Constraint]) -> bool:
    """Return whether the requirements include both an availability and a consistency metric."""
    return all(any(wish.measure.startswith(kind) for wish in some) for kind in (ANSWERS, TRUTH))
