"""Store and read what a study's trial shows about a metric: an exact value, a bound or nothing.

`RowBuilder` adds `doubt_columns` to every row. A study then gets each value with `read_trial`, and
passes the readings to `answer_from` or `summarize_range`.
"""

from __future__ import annotations

from typing import Any

from capray.common.plain_data import Row
from capray.measures.measure import CONDITION_COLUMNS, measure
from capray.measures.readings import Kind, Metrics, Reading, is_needed_for_readings, read
from capray.measures.stored_doubts import STORED_DOUBTS, with_stored_doubts
from capray.record.record import Record

# These standard metrics are stored with the flags, so that no study needs to compute them itself.
STORED_METRICS = (
    "lost_writes",
    "lost_write_time_us",
    "gap_read_us",
    "gap_write_us",
    "gap_write_node_us",
)


def has_doubts(row: Metrics) -> bool:
    """Return whether a row has the flags of its readings, as a row with all standard metrics does."""
    return STORED_DOUBTS in row or CONDITION_COLUMNS[0] in row


def doubt_columns(record: Record, row: Row) -> Row:
    """Return the column `STORED_DOUBTS` for a study's `row`, unless the row does not need it."""
    if has_doubts(row):
        return {}
    stored = {
        column: value
        for column, value in measure(record).items()
        if column in STORED_METRICS or is_needed_for_readings(column)
    }
    return {STORED_DOUBTS: stored}


def read_trial(row: Metrics, column: str, *, like: str = "", scale: float = 1) -> Reading:
    """Return what the row of a study's trial shows about `column`.

    Args:
        row: The trial's row.
        column: A column of the row, or one of `STORED_METRICS`.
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


def as_reading(value: Reading | float | None) -> Reading:
    """Return a reading unchanged, and take a plain number as exact."""
    if isinstance(value, Reading):
        return value
    if value is None:
        return Reading("", Kind.NOT_APPLICABLE)
    return Reading("", Kind.EXACT, value, value, value)


def scale_reading(reading: Reading, scale: float) -> Reading:
    """Convert all numbers of a reading to another unit, including the time that was waited."""
    if scale == 1:
        return reading
    numbers = {name: getattr(reading, name) for name in ("position", "low", "high", "waited_us")}
    return reading._replace(
        **{name: _convert(number, scale) for name, number in numbers.items() if number is not None}
    )


def _convert(number: float, scale: float) -> Any:
    """Multiply by `scale`. A scale such as 1e-6 has no exact float, so divide by its inverse."""
    return number * scale if scale > 1 else number / (1 / scale)


def number_of(value: Reading | float | None) -> float | None:
    """Return the number to store or draw for a trial. If its event never ended, that is the wait."""
    if not isinstance(value, Reading):
        return value
    return value.waited_us if value.never_ended else value.position
