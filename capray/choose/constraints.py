"""What somebody will not accept: `lost_writes=0`, `availability>=0.99`; and which wishes exclude
each other.

Decides: how a wish is read, when a setting grants it, why none grants all.
May not know: settings, how trials are run.
A wish is about a measure of docs/measures.md, and is held against its mean over all runs.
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
Means = Mapping[str, float | None]  # of one setting, by measure


class Constraint(NamedTuple):
    """`text`: as it was typed; `limit` in the measure's unit."""

    text: str
    measure: str
    sign: str
    limit: float

    def granted(self, means: Means) -> bool:
        """Whether a setting grants it; never, where it was not measured."""
        mean = means.get(self.measure)
        return mean is not None and HOLDS[self.sign](mean, self.limit)

    def short_by(self, means: Means) -> float:
        """How far a setting is from it, as a part of the larger of the two values."""
        mean = means.get(self.measure)
        if mean is None:
            return 1.0
        return 0.0 if self.granted(means) else abs(mean - self.limit) / max(mean, self.limit)

    def shown(self, means: Means) -> str:
        """What a setting has in its place."""
        mean = means.get(self.measure)
        if mean is None:
            return "not measured"
        return format_duration(mean) if self.measure.endswith("_us") else f"{mean:.3g}"


def parse_constraint(text: str) -> Constraint:
    """`lost_writes=0`, `gap_write<=5s`.  Raises InputError."""
    found = FORM.fullmatch(text)
    if found is None:
        raise invalid_value("require", text, "MEASURE=VALUE, MEASURE<=VALUE or MEASURE>=VALUE")
    name, sign, value = found.groups()
    known = known_measures()
    measure = next((one for one in (current_name(name), f"{name}_us") if one in known), "")
    if not measure:
        near = get_close_matches(name, known, 3, 0.5) or ["availability", "lost_writes"]
        raise invalid_value("require", text, f"a measure of a trial, such as {', '.join(near)}")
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
            "require", text, "a number of 0 or more; a time with its unit: gap_write<=5s"
        )
    return number / 100 if value.endswith("%") else number


def find_conflicting_constraints(
    wishes: Sequence[Constraint], every: Sequence[Means]
) -> tuple[Constraint, ...]:
    """The fewest wishes that no setting grants together; none where one grants all."""
    for size in range(1, len(wishes) + 1):
        for some in combinations(wishes, size):
            if not any(all(wish.granted(means) for wish in some) for means in every):
                return some
    return ()


def is_cap_tradeoff(some: Sequence[Constraint]) -> bool:
    """Whether they ask for answers and for one truth at once."""
    return all(any(wish.measure.startswith(kind) for wish in some) for kind in (ANSWERS, TRUTH))
