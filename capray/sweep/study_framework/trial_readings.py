"""Read a metric from a study's trial as a `Reading`, which says how exact the value is.

A reading can be an exact value, a bound such as "at least 3 lost writes", or unknown.

A study gets each reading with `read_trial`, and passes the readings to `answer_from` or
`summarize_range`. The necessary columns are added to every result row by `RowBuilder`.
"""

from typing import Any

from capray.measures.reading_types import Kind, Reading
from capray.measures.readings import Metrics, read
from capray.measures.stored_doubts import with_stored_doubts


def read_trial(row: Metrics, column: str, *, like: str = "", scale: float = 1) -> Reading:
    """Return what the row of a study's trial shows about `column`.

    Args:
        row: The trial's row.
        column: A column of the row, or one of `doubt_columns.STORED_METRICS`.
        like: The standard metric whose doubts apply to a column that the study computes itself.
        scale: A factor that converts the reading to another unit.

    >>> row = {"lost": 0, STORED_DOUBTS: {"availability_write": 0.0}}
    >>> read_trial(row, "lost", like="lost_writes").reason
    'no write succeeded'
    """
    row = with_stored_doubts(row)
    if like:
        row = {**row, like: row.get(column)}
    return scale_reading(read(row, like or column), scale)


def may_hide(row: Metrics, column: str) -> bool:
    """Return whether a trial neither shows nor rules out the anomaly that `column` counts.

    >>> may_hide({"lost_writes": 0, "unchecked_writes": "keys expire"}, "lost_writes")
    True
    """
    reading = read_trial(row, column)
    return bool(reading.doubts) and not reading.low > 0


def as_reading(value: Reading | float | None) -> Reading:
    """Convert a value to a `Reading`. A number counts as exact, and None as "does not apply".

    A value that is already a `Reading` is returned unchanged.
    """
    if isinstance(value, Reading):
        return value
    if value is None:
        return Reading("", Kind.NOT_APPLICABLE)
    return Reading("", Kind.EXACT, value, value, value)


def scale_reading(reading: Reading, scale: float) -> Reading:
    """Return a reading with its value and its bounds multiplied by `scale`, to change their unit.

    If the measured event never ended, the time for which the trial observed it is scaled too.
    """
    if scale == 1:
        return reading
    numbers = {name: getattr(reading, name) for name in ("position", "low", "high", "waited_us")}
    return reading._replace(
        **{name: _convert(number, scale) for name, number in numbers.items() if number is not None}
    )


def _convert(number: float, scale: float) -> Any:
    """Return `number` times `scale`.

    A scale below 1, such as 1e-6, is applied by dividing by its inverse, because 1e6 has an exact
    floating-point representation and 1e-6 does not.
    """
    return number * scale if scale > 1 else number / (1 / scale)


def number_of(value: Reading | float | None) -> float | None:
    """Return a trial's reading as a plain number to store or draw, or None if it has no number.

    If the measured event never ended, the number is the time for which the trial observed it.
    """
    if not isinstance(value, Reading):
        return value
    return value.waited_us if value.never_ended else value.position
