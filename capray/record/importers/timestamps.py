"""Parse the timestamps and durations of an imported history into nanoseconds.

A time can be a number, a number with a unit, an ISO 8601 date or a time of day. A number that would
be a Unix time between 2008 and 2049 is read as one, so 1767225600 is in seconds and 1767225600100
is in milliseconds. Other numbers have the unit in the column's name (`start_ms`). Without such a
unit, fractional numbers are read as seconds with a note, and integers have the format's default
unit.
"""

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from capray.common.text_files import (
    coerce_integer,
    has_decimal_commas,
    replace_decimal_comma,
    split_unit,
    unit_in,
)
from capray.errors import InputError, invalid_value, warn_input
from capray.record.importers.history_columns import ColumnTable

NS = {"ns": 1, "us": 1_000, "ms": 1_000_000, "s": 1_000_000_000}
_FIRST_S, _LAST_S = 1_200_000_000, 2_500_000_000
_STAMP = re.compile(r"(\d{4}-?\d\d-?\d\d[T ]\d\d:?\d\d(?::?\d\d)?)(?:[.,](\d+))?(.*)")
_OF_A_DAY = re.compile(r"(?i)(\d\d?):([0-5]\d)(?::([0-5]\d)(?:[.,](\d+))?)? ?([ap]m)?")
DAY_NS = 86_400 * NS["s"]
_CLOCKS = ("invoke", "complete", "time", "duration")


def detect_epoch_unit(least: float) -> str:
    """Return the unit in which `least` is a Unix time between 2008 and 2049, or "" if there is
    none.
    """
    for unit, ns in NS.items():
        scale = NS["s"] // ns
        if _FIRST_S * scale <= least < _LAST_S * scale:
            return unit
    return ""


def parse_times_ns(cells: Sequence[Any], name: str, default: str) -> list[int | None]:
    """Convert the cells of the time column `name` to nanoseconds, with None for empty cells.

    Raise ValueError with the cell as its argument if a cell is not a time.
    """
    if set(map(type, cells)) == {int} and max(map(abs, cells)) < 1 << 63:
        scale = NS[_unit(cells, name, default)]
        return [cell * scale for cell in cells]
    parsed = [_number(cell) for cell in cells]
    numbers = [time for time in parsed if time is not None and not isinstance(time, _Stamp)]
    if not numbers:
        return [None if time is None else int(time) for time in parsed]
    units = {split_unit(cell)[1] for cell, time in zip(cells, parsed) if isinstance(time, _Stamp)}
    cell_unit = units.pop() if len(units) == 1 and not unit_in(name) else ""  # `10 ms`, then 20, 30
    scale = NS[cell_unit or _unit(numbers, name, default)]
    return [
        time if time is None or isinstance(time, _Stamp) else _scaled(time, scale)
        for time in parsed
    ]


def _unit(numbers: Sequence[int | float], name: str, default: str) -> str:
    unit = detect_epoch_unit(min(numbers)) or unit_in(name)
    if not unit and any(isinstance(number, float) for number in numbers):
        warn_input(f"The times in {name} have fractions and no unit, so they are read as seconds.")
        unit = "s"
    return unit or default


def read_times(
    table: ColumnTable, name: str, called: str, default: str, file: str
) -> list[int | None]:
    """Return the time column `name` in nanoseconds, or raise InputError for an invalid cell.

    `called` is the file's name for the column, and `default` is the unit of plain integers.
    """
    if name not in table.columns:
        return [None] * len(table.lines)
    cells = _with_points(table, name)
    try:
        times = parse_times_ns(cells, called, default)
    except ValueError as error:
        place = f"{file}:{table.lines[cells.index(error.args[0])]}"
        raise InputError(
            f"{place}: {called}: {error.args[0]!r} is not accepted; it takes a number, or a date "
            "and time as 2026-01-31T23:59:59.125Z or 23:59:59.125"
        ) from None
    first = next(filter(None, cells), None)
    if not is_time_of_day(first):
        return times
    begin = next(filter(None, table.cells("invoke")), first)
    return _over_midnight(times, int(_number(begin if is_time_of_day(begin) else first) or 0))


def is_time_of_day(cell: Any) -> bool:
    """Return whether a cell is a time of day without a date, such as `23:59:59.125`."""
    return isinstance(cell, str) and bool(_OF_A_DAY.fullmatch(cell.strip()))


def _over_midnight(times: Sequence[int | None], last: int) -> list[int | None]:
    """Shift times of day by whole days so that each is nearest to its predecessor, starting at
    `last`.
    """
    days: list[int | None] = []
    for time in times:
        if time is not None:
            time = last = time + (last - time + DAY_NS // 2) // DAY_NS * DAY_NS
        days.append(time)
    return days


def _with_points(table: ColumnTable, name: str) -> list[Any]:
    """Return a time column, with decimal points in place of commas if the table uses decimal
    commas.
    """
    cells = table.cells(name)
    if not any(cell.__class__ is str and "," in cell for cell in cells):
        return cells
    has_commas = any(has_decimal_commas(table.cells(clock)) for clock in _CLOCKS)
    return list(map(replace_decimal_comma, cells)) if has_commas else cells


def read_durations(
    table: ColumnTable, called: Mapping[str, str], clock: str, default: str, file: str
) -> list[int | None]:
    """Return the column `duration` in nanoseconds, or raise InputError for an invalid cell.

    The unit comes from the cells or the column's name, and otherwise from the time column `clock`.
    """
    name, cells = called.get("duration", "duration"), _with_points(table, "duration")
    clocks = [_number(cell) for cell in _with_points(table, clock)]
    numbers = [time for time in clocks if time is not None and not isinstance(time, _Stamp)]
    units = {split_unit(cell)[1] for cell in cells if cell.__class__ is str} - {""}
    unit = unit_in(name) or (units.pop() if len(units) == 1 else "")
    if not unit and numbers:
        unit = _unit(numbers, called.get(clock, clock), default)
    lengths: list[int | None] = []
    for line, cell in zip(table.lines, cells):
        number, cell_unit = split_unit(cell)
        if number is None and cell in (None, ""):
            lengths.append(None)
        elif number is None or number < 0 or not (cell_unit or unit):
            takes = "a duration with a unit, either in the cell or in the column's name (took_ms)"
            raise InputError(f"{file}:{line}: {invalid_value(name, cell, takes)}")
        else:
            lengths.append(round(number * NS[cell_unit or unit]))
    return lengths


def _scaled(time: float, scale: int) -> int:
    """Convert a time to nanoseconds. A float Unix time is rounded to microseconds, its
    precision.
    """
    if isinstance(time, int):
        return time * scale
    if time >= _FIRST_S and scale >= NS["us"]:
        return round(time * (scale // 1000)) * 1000
    return round(time * scale)


class _Stamp(int):
    """A time that is already in nanoseconds, because its cell had a date, a time of day or a
    unit.
    """


def _number(cell: Any) -> int | float | None:
    if cell is None:
        return None
    value = coerce_integer(cell)
    if value == "":
        return None
    if isinstance(value, (int, float)) and not isinstance(value, bool) and abs(value) < 1 << 63:
        return value
    if isinstance(value, str):
        for read in (int, float):
            try:
                return _finite(read(value))
            except ValueError:
                pass
        number, unit = split_unit(value)
        if number is not None and unit:  # `100 ms`
            return _Stamp(round(number * NS[unit]))
        if clock := _OF_A_DAY.fullmatch(value.strip()):
            return _Stamp(_of_a_day(*clock.groups("")))
        stamp = _STAMP.fullmatch(value.strip())
        try:
            return _Stamp(_stamp(*stamp.groups())) if stamp else _refuse(cell)
        except ValueError:
            pass
    return _refuse(cell)


def _finite(number: float) -> float:
    if abs(number) < 1 << 63:
        return number
    raise ValueError


def _refuse(cell: Any) -> int:
    raise ValueError(cell)


def _of_a_day(hours: str, minutes: str, seconds: str, fraction: str, half: str) -> int:
    hour = int(hours) % 12 + (12 if half.lower() == "pm" else 0) if half else int(hours)
    whole_s = 3600 * hour + 60 * int(minutes) + int(seconds or 0)
    return whole_s * NS["s"] + int(fraction.ljust(9, "0")[:9])


def _stamp(seconds: str, fraction: str | None, zone: str) -> int:
    """Convert the parts of an ISO 8601 timestamp to Unix nanoseconds. The default time zone is
    UTC.
    """
    at = datetime.fromisoformat(seconds + zone.strip().replace(" UTC", "Z"))
    whole_s = int((at if at.tzinfo else at.replace(tzinfo=UTC)).timestamp())
    return whole_s * NS["s"] + int((fraction or "0").ljust(9, "0")[:9])
