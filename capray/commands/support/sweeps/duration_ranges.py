"""Expand a range of durations with a step, such as `2s..120s:2s`, in the option `--durations`."""

import re
from collections.abc import Iterator
from decimal import Decimal
from typing import NamedTuple

from capray.errors import UNITS_US, duration_us, invalid_value, refused_because

EXAMPLE = "2s..120s:2s"
# A step in the wrong unit gives millions of durations, and checking their scenarios would take many
# minutes and gigabytes before the first trial.
MOST_DURATIONS = 10_000
_PART = r"(\d+(?:\.\d+)?) *([a-z]*)"
# This also matches the other ways in which people write a range, so that the error can correct them.
_RANGE = re.compile(rf"{_PART} *(\.\.\.?|-|:) *{_PART}(?: *(\.\.\.?|-|:|/) *{_PART})?")


class DurationRange(NamedTuple):
    """The durations of a range in microseconds, and the unit in which they are written."""

    values_us: range
    unit: str

    def texts(self) -> Iterator[str]:
        """Yield each duration as a user would have typed it in a list."""
        scale = UNITS_US[self.unit]
        for value_us in self.values_us:
            whole, rest = divmod(value_us, scale)
            number = f"{Decimal(value_us) / scale:f}" if rest else whole
            yield f"{number}{self.unit}"


def parse_duration_range(text: str) -> DurationRange | None:
    """Return the range that `text` describes, or None if the text is not meant as a range.

    The range includes its end if a step arrives there. Raises InputError if the range is malformed
    or has more than `MOST_DURATIONS` durations.
    """
    match = _RANGE.fullmatch(text)
    if match is None:
        if ".." in text:
            raise invalid_value("durations", text, f"a range with a step, such as {EXAMPLE}")
        return None
    first, first_unit, dots, last, last_unit, colon, step, step_unit = match.groups()
    unit = last_unit or first_unit or step_unit or "s"
    first_unit = first_unit or unit
    start = first + first_unit
    end = last + unit
    start_us = duration_us(start, "durations")
    end_us = duration_us(end, "durations")
    if end_us < start_us:
        accepts = f"a range from a shorter to a longer duration, such as {EXAMPLE}"
        raise invalid_value("durations", text, accepts)
    has_step = step is not None and Decimal(step) > 0
    stride = step + (step_unit or unit) if has_step else _suggest_step(end_us - start_us)
    has_units = (match[2] or first == "0") and last_unit and step_unit
    if not (has_step and has_units and dots == ".." and colon == ":"):
        raise invalid_value(
            "durations", text, f"a range with units and a step, such as {start}..{end}:{stride}"
        )
    step_us = duration_us(stride, "durations")
    count = (end_us - start_us) // step_us + 1
    if count > MOST_DURATIONS:
        reason = (
            f"it has {count:,} durations, and a range has at most {MOST_DURATIONS:,}. "
            "Use a larger step"
        )
        raise refused_because("durations", text, reason)
    smaller_unit = min(first_unit, step_unit, key=UNITS_US.__getitem__)
    return DurationRange(range(start_us, end_us + 1, step_us), smaller_unit)


def _suggest_step(span_us: int) -> str:
    """Return the smallest round step that divides a span into at most 60 parts."""
    steps = ("1ms", "10ms", "100ms", "1s", "2s", "5s", "10s", "1min", "10min")
    return next((step for step in steps if span_us <= 60 * duration_us(step)), "1h")
