"""Parse files of measured latencies into columns of numbers with a unit.

A file has one number per line, or columns separated by commas, semicolons, tabs or spaces. Empty
lines, empty columns, comments and a spreadsheet's `sep=;` line are skipped. The header can give the
unit, as in `rtt_ms`, `rtt (ms)`, `rttMillis` or `ms`. The header may be a comment, as numpy's
savetxt writes it, and the units may be on a second line.

Rows of totals and rows for lost messages are skipped with a note. `benchmark_output.py` parses the
output of tools such as ping, and `distributions.py` builds distributions from the result.
"""

import csv
import math
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import pairwise, zip_longest
from unicodedata import normalize

from capray.common.text_files import (
    UnreadableFile,
    bare_column_name,
    format_size,
    has_decimal_commas,
    is_title,
    normalize_typography,
    read_text,
    replace_decimal_comma,
    split_unit,
    strip_table_borders,
    unit_in,
)
from capray.common.this_machine import free_bytes
from capray.errors import UNITS_US, InputError, invalid_value, warn_input
from capray.scenario.latency.benchmark_output import (
    Cells,
    SampleTable,
    identify_summary_output,
    parse_tool_output,
)

UNITS = {"ns": 0.001, **UNITS_US}
# A quoted cell may contain line breaks. A comment is matched too, so that its quotes open no cell.
_QUOTED_CELL = re.compile(r'^ *# .*|(?<![^;\t, \n])"(?:[^"]++|"")*+"(?![^;\t, \r\n])', re.MULTILINE)
# Matches a comment, but not a spreadsheet error such as #N/A.
_REMARK = re.compile(r"\s*```|\s*#(?!N/A|REF!|VALUE!|DIV/0!|NUM!|NAME\?|NULL!)")
_BLANKS_BETWEEN = re.compile(r"(?m)^ *[-+.0-9eE]+(?: +[-+.0-9eE]+)+ *$")
_SHARE = re.compile(r"(?i)prob(?!e)|quantile|percent|pctl|cdf|share|cumul|fraction|^(?:[pq%]|pct)$")
_NAMED_SHARE = re.compile(r"(?i)p([0-9]+(?:\.[0-9]+)?)|([0-9]+(?:\.[0-9]+)?) ?(?:%|th)")
_TIME = re.compile(r"(?i)time|latency|delay|duration|trip|rtt")
_ROUND_TRIP = re.compile(r"(?i)rtt|round.?trip")
_WORD_SHARES = {"min": "0", "median": "50", "max": "100"}
_SINCE_1970 = 1_200_000_000  # A Unix timestamp in 2008.
BYTES_A_CELL = 350  # The measured memory use of one parsed cell.
_TOTAL = re.compile(
    r"(?i)(?:grand |sub)?total|sum(?:me|ma)?|average|avg|mean|median|min(?:imum)?|max(?:imum)?"
    r"|count|std ?dev|stdev|gesamt|mittelwert"
)
_CLOCKS = frozenset(
    (
        "t",
        "at",
        "ts",
        "time",
        "timestamp",
        "date",
        "datetime",
        "clock",
        "elapsed",
        "elapsedtime",
        "since",
        "start",
        "started",
        "starttime",
        "uptime",
        "offset",
        "second",
        "seconds",
        "seq",
        "sequence",
    )
)
_COUNTS = frozenset(("count", "counts", "frequency", "weight"))
_LOST = frozenset(("", "nan", "null", "none", "n/a", "-", "*", "lost", "timeout", "timed out"))


def read_lines(path: str, field: str, is_data: Callable[[Sequence[str]], bool]) -> SampleTable:
    """Read a latency file as a table. The first row is the header unless `is_data` accepts it.

    Raises InputError if the file is unreadable or contains only a summary.
    """
    text = _text(path, field)
    if lines := parse_tool_output(text):
        return _in_one_unit(lines)
    if what := identify_summary_output(text):
        raise invalid_value(field, path, f"measured times or percentiles, but this is {what}")
    table_rows, remark = _cells(strip_table_borders(text))
    while len(table_rows) > 1 and is_title(table_rows[0][1], table_rows[1][1]):
        del table_rows[0]
    is_open = len(table_rows) > 2 and not text.endswith("\n")
    if is_open and len(table_rows[-1][1]) < min(len(cells) for _, cells in table_rows[:-1]):
        warn_input(f"{path}: the last line is incomplete and is skipped")
        del table_rows[-1]
    first = table_rows[0][1] if table_rows else []
    if not table_rows or is_data([_bare(cell) if len(first) == 1 else cell for cell in first]):
        return _in_one_unit(SampleTable(remark if len(remark) == len(first) else [], table_rows))
    names, rows = first, table_rows[1:]
    units = rows[0][1] if rows else []
    if any(map(unit_in, units)) and not any(is_number(_bare(unit)) for unit in units):
        names = [f"{name} {unit}" for name, unit in zip_longest(names, units, fillvalue="")]
        del rows[0]
    return _in_one_unit(SampleTable(names, rows))


def _text(path: str, field: str) -> str:
    """Return a file's text. Raises InputError if it is unreadable or too large to parse."""
    try:
        text = read_text(path)
    except UnreadableFile as error:
        raise invalid_value(field, path, f"a readable text file ({error.problem})") from None
    lines = text.count("\n")
    needed = BYTES_A_CELL * lines + BYTES_A_CELL // 3 * sum(map(text.count, ";\t,"))
    if needed > (free := free_bytes()):
        room = (
            f"{lines:,} lines need about {format_size(needed)} of memory, but only "
            f"{format_size(free)} is free"
        )
        raise invalid_value(field, path, f"fewer lines, such as every tenth, because {room}")
    return text if text.isascii() else normalize("NFC", normalize_typography(text))


def _number_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield each line with its number, and join the lines over which a quoted cell extends."""
    if '"' in text:
        text = _QUOTED_CELL.sub(lambda found: "\0".join(found[0].splitlines()), text)
    number = 1
    for line in text.splitlines():
        yield number, line.replace("\0", " ")
        number += 1 + line.count("\0")


def _cells(text: str) -> tuple[Cells, list[str]]:
    """Split a text into numbered rows, and return them with the names in the comment above them."""
    lines = [(number, line) for number, line in _number_lines(text) if line.strip()]
    if lines and lines[0][1].startswith("sep="):
        del lines[0]
    has_remarks = "#" in text or "```" in text
    data = [entry for entry in lines if not _REMARK.match(entry[1])] if has_remarks else lines
    if not data:
        return [], []
    separator = next((sign for sign in ";\t," for _, line in data[-2:] if sign in line), ",")
    if separator == "," and _BLANKS_BETWEEN.search(text):
        separator = " "
    split = _split if '"' in text or separator == " " else _split_plain
    rows = [(number, split(line, separator)) for number, line in data]
    rows = [row for row in rows if any(row[1])]
    width = max((len(cells) for _, cells in rows), default=0)
    empty = {at for at in range(width) if not any(any(cells[at : at + 1]) for _, cells in rows)}
    if empty:
        rows = [(n, [cell for at, cell in enumerate(row) if at not in empty]) for n, row in rows]
    above = [line for _, line in lines[: lines.index(data[0])]]
    names = _split(above[-1].lstrip(" #"), separator) if above else []
    is_sentence = any(len(name.split()) > 2 for name in names)
    has_commas = "," in text and (separator != "," or '"' in text)
    return _with_points(rows) if has_commas else rows, [] if is_sentence else names


def _split(line: str, separator: str) -> list[str]:
    cells = next(csv.reader([line.strip(" ")], delimiter=separator, skipinitialspace=True), [])
    return [cell.strip() for cell in cells if cell or separator != " "]


def _split_plain(line: str, separator: str) -> list[str]:
    """Split a line without quotes into cells, which is faster than using the csv module."""
    return [cell.strip() for cell in line.split(separator)]


def _bare(cell: str) -> str:
    """Remove the unit from a cell such as `14ms`, and return other cells unchanged."""
    number, unit = split_unit(cell)
    return repr(number) if unit else cell


def _in_one_unit(lines: SampleTable) -> SampleTable:
    """Convert cells with units, such as `850us`, to their column's unit.

    If the column's name has no unit, a unit from the cells is added to the name. Ambiguous input
    stays unchanged. That is a table of several columns without a header, or a column whose name has
    no unit and whose cells mix bare numbers with several units.
    """
    names, rows = list(lines.names), lines.cells
    width = max((len(cells) for _, cells in rows), default=0)
    if not names and width > 1:  # Without a header, `0,4 ms` could be one number or two.
        return lines
    common = ""  # A matrix of regions needs the same unit in all columns.
    for at in range(width):
        timed = [cells for _, cells in rows if at < len(cells) and cells[at].endswith(("s", "sec"))]
        times = [(cells, *split_unit(cells[at])) for cells in timed]
        units = {unit for _, _, unit in times if unit}
        if not units:
            continue
        names += [""] * (at + 1 - len(names))
        if not unit_in(names[at]):
            has_bare = any(is_number(cells[at]) for _, cells in rows if at < len(cells))
            if has_bare and len(units) > 1:
                continue  # The column is ambiguous, so its cells are rejected later.
            first_unit = next(unit for _, _, unit in times if unit)
            common = common or first_unit
            names[at] += f" ({first_unit if has_bare else common})"
        for cells, number, unit in times:
            if number is not None and unit:
                cells[at] = repr(number * (UNITS[unit] / UNITS[unit_in(names[at])]))
    return SampleTable(names, rows)


def _with_points(lines: Cells) -> Cells:
    """Replace decimal commas by points if the file clearly uses decimal commas.

    Cells such as `1,234` are ambiguous on their own, so they stay and are rejected later.
    """
    cells = [cell for _, row in lines for cell in row]
    if not has_decimal_commas(cells) or any("." in text and is_number(text) for text in cells):
        return lines
    return [(number, list(map(replace_decimal_comma, row))) for number, row in lines]


def split_common_unit(names: Sequence[str]) -> tuple[list[str], str]:
    """Return column names such as `oslo (ms)` without their shared unit, and that unit.

    If the names have no unit or different units, they are returned unchanged with "".
    """
    column_units = [unit_in(name) if name.endswith(")") else "" for name in names]
    units = set(column_units) - {""}
    if len(units) != 1:
        return list(names), ""
    bare = [
        name.rpartition("(")[0].strip() if unit else name for name, unit in zip(names, column_units)
    ]
    return bare, units.pop()


def is_number(cell: str) -> bool:
    """Return whether a cell is a finite number, such as `0.31` or `1.2e3`."""
    try:
        return "_" not in cell and math.isfinite(float(cell))
    except ValueError:
        return False


def keep_measurement_rows(lines: SampleTable, columns: Sequence[int], path: str) -> Cells:
    """Return the rows with measurements, and warn about skipped totals and lost messages.

    `columns` has the indexes of the columns that must contain a time.
    """
    kept, totals, lost = [], list[str](), 0
    words = {cell for _, cells in lines.cells for cell in cells if not cell[:1].isdecimal()}
    sums = {word for word in words if _TOTAL.fullmatch(word.rstrip(":"))}
    gaps = {word for word in words if word.lower() in _LOST}
    for line in lines.cells:
        number, cells = line
        if sums and not sums.isdisjoint(cells):
            totals.append(f"line {number} ({next(cell for cell in cells if cell in sums)})")
        elif gaps and any(at < len(cells) and cells[at] in gaps for at in columns):
            lost += 1
        else:
            kept.append(line)
    if totals:
        warn_input(f"{path}: skipped {', '.join(totals)}, because totals are not measurements")
    if lost:
        warn_input(f"{path}: {lost} of {len(lines.cells)} lines have no time and are skipped")
    return kept


def unit_us(unit: str, name: str, field: str, default: str = "") -> float:
    """Return the microseconds per unit, from the `unit` option or from the column's `name`.

    Raises InputError if the two disagree, or if there is neither a unit nor a default.
    """
    named = unit_in(name)
    if unit and unit not in UNITS:
        raise invalid_value(f"{field}.unit", unit, "one of " + ", ".join(UNITS))
    if unit and named and named != unit:
        raise invalid_value(f"{field}.unit", unit, f"{named}, as the column {name!r} says")
    chosen = unit or named or default
    if not chosen:
        raise invalid_value(
            f"{field}.unit", unit, "the unit of the measured numbers: " + ", ".join(UNITS)
        )
    return UNITS[chosen]


def parse_time_cell(cells: Sequence[str], at: int, place: str) -> float:
    """Parse `cells[at]` as a non-negative number. Raises InputError that starts with `place`."""
    cell = cells[at] if at < len(cells) else ""
    if is_number(cell) and float(cell) >= 0:
        return float(cell)
    takes = "a number of 0 or more, written with a decimal point"
    raise InputError(f"{place}: {cell!r} is not accepted; it takes {takes}")


def read_samples_lines(path: str, field: str) -> SampleTable:
    """Read a file of samples, whose first row is a header unless it contains a number."""
    return read_lines(path, field, lambda cells: any(map(is_number, cells)))


def column_of(lines: SampleTable, path: str, column: str, field: str) -> tuple[str, list[float]]:
    """Return the name and the values of the column of measured times. Raises InputError."""
    at = _place(lines, column, field)
    values = parse_time_column(keep_measurement_rows(lines, [at], path), at, f"{field}: {path}")
    if not values:
        raise invalid_value(field, path, "a file with at least one number")
    counts = next((i for i, name in enumerate(lines.names) if name.lower() in _COUNTS), at)
    if counts != at:  # The file is a histogram.
        raise invalid_value(
            f"{field}.file",
            path,
            f"a line for each measured time, without {lines.names[counts]!r};"
            " use the shape empirical for a table of percentiles",
        )
    return lines.names[at] if lines.names else "", values


def parse_time_column(rows: Cells, at: int, place: str) -> list[float]:
    """Parse column `at` as non-negative numbers. Raises InputError that starts with `place`."""
    with suppress(ValueError, IndexError):
        times = [float(cells[at].replace("_", "?")) for _, cells in rows]
        if math.isfinite(sum(times)) and min(times, default=0) >= 0:
            return times
    return [parse_time_cell(cells, at, f"{place} line {number}") for number, cells in rows]


def find_probability_column(names: Sequence[str]) -> int | None:
    """Return the index of the column whose name suggests probabilities, or None."""
    called = (at for at, name in enumerate(names) if _SHARE.search(name) and not unit_in(name))
    return next(called, None)


def parse_percentile_rows(lines: SampleTable) -> SampleTable | None:
    """Parse a table with one percentile per row, or return None for any other table.

    Labels such as `p99` and `99%` are converted to fractions.
    """
    names, rows = lines
    at = find_probability_column(names) or 0
    if len(rows) < 2 or any(len(cells) < max(2, at + 1) for _, cells in rows):
        return None
    if not is_number(rows[0][1][at]):
        named = [(number, cells, _percent(cells[at])) for number, cells in rows]
        rows = [(n, [*cells[:at], share, *cells[at + 1 :]]) for n, cells, share in named if share]
        if len(rows) < 2 or 2 * len(rows) < len(named) or float(rows[-1][1][at]) < 50:
            return None
        # Convert to fractions now, because percentiles up to 1% would later be mistaken for
        # fractions.
        rows = [(n, [*row[:at], repr(float(row[at]) / 100), *row[at + 1 :]]) for n, row in rows]
        names = [*names[:at], "percentile", *(names[at + 1 :] or [""])]
    elif find_probability_column(names) is None:
        return None
    if not all(is_number(cells[at]) for _, cells in rows):
        return None
    shares = [float(cells[at]) for _, cells in rows]
    is_rising = shares == sorted(shares) and 2 * len(set(shares)) > len(shares)
    return SampleTable(names, rows) if is_rising and 0 <= shares[0] < shares[-1] <= 100 else None


def parse_percentile_columns(lines: SampleTable) -> SampleTable | None:
    """Convert a table with one percentile per column into rows, or return None for other tables.

    Locust and redis-benchmark write such tables. The values come from the only row, or from the row
    `Aggregated`.
    """
    shares = [_percent(re.split(r"[\s_(]", name)[0]) for name in lines.names]
    rows = [row for row in lines.cells if len(lines.cells) == 1 or "Aggregated" in row[1]]
    if len({*shares} - {"", "0", "50", "100"}) < 2 or len(rows) != 1:
        return None
    (number, cells), unit = rows[0], unit_in(lines.names[shares.index(max(shares))])
    times = {float(share) / 100: cell for share, cell in zip(shares, cells) if share}
    percentile_rows = [(number, [repr(share), times[share]]) for share in sorted(times)]
    return SampleTable(["percentile", f"time ({unit})" if unit else "time"], percentile_rows)


def _percent(cell: str) -> str:
    """Return the percentile that a label such as `p99`, `99%` or `max` means, or "" if none."""
    match = _NAMED_SHARE.fullmatch(cell)
    return match[1] or match[2] if match else _WORD_SHARES.get(cell.lower(), "")


def _place(lines: SampleTable, column: str, field: str) -> int:
    """Return the index of `column`, or of the only column that can hold times. Raises
    InputError.
    """
    names, width = lines.names, len(lines.cells[0][1]) if lines.cells else 1
    same = [name.lower() for name in names]
    if column and column.lower() in same:
        return same.index(column.lower())
    named = [name for name in names if name]
    clocks = [name for at, name in enumerate(names) if len(named) > 1 and _is_clock(lines, at)]
    left = [name for name in named if name not in clocks]
    timed = [name for name in left if unit_in(name)]
    for only in (timed, left):  # An unnamed index column is ignored.
        if not column and len(only) == 1:
            if clocks:
                warn_input(
                    f"{field}: {only[0]} is read as the measured time, because "
                    f"{', '.join(clocks)} looks like a timestamp"
                )
            return names.index(only[0])
    if column or width > 1:
        nameless = "a file of one column, or a first line that names the columns"
        known = "one of " + ", ".join(named) if names else nameless
        raise invalid_value(f"{field}.column", column, known)
    return 0


def _is_clock(lines: SampleTable, at: int) -> bool:
    """Return whether a column has timestamps rather than durations.

    The column's name must suggest a clock. Its values must be rising numbers or Unix times, or
    include text, which is assumed to be a date.
    """
    if bare_column_name(lines.names[at]) not in _CLOCKS:
        return False
    cells = [cells[at] for _, cells in lines.cells if at < len(cells) and cells[at]]
    if not all(map(is_number, cells)):
        return True  # The cells are dates.
    times = [float(cell) for cell in cells]
    is_rising = len(times) > 1 and all(before < after for before, after in pairwise(times))
    return is_rising or min(times, default=0) > _SINCE_1970


def find_quantile_columns(names: Sequence[str]) -> tuple[int, int]:
    """Return the indexes of the probability and time columns, or (0, 1) if there is no header."""
    columns = range(len(names))
    timed = [at for at in columns if unit_in(names[at])]
    share = find_probability_column(names)
    if share is None:
        share = next((at for at in columns if at not in timed), 0)
    called = [at for at in columns if _TIME.search(names[at])]
    time = next((at for at in (*timed, *called, *columns[share:], *columns) if at != share), 1)
    return share, time


def times_rise(lines: SampleTable) -> bool:
    """Return whether a table's times never decrease, as in a table of percentiles."""
    at = find_quantile_columns(lines.names)[1]
    times = [float(row[at]) for _, row in lines.cells if at < len(row) and is_number(row[at])]
    return times == sorted(times)


def pad_percentiles(points: list[tuple[float, float]], place: str) -> list[tuple[float, float]]:
    """Extend a percentile table to 0% and 100% by repeating its end values, and warn if needed."""
    if len(points) < 2 or not 0 <= points[0][0] < points[-1][0] <= 1:
        return points
    (first, least), (last, most) = points[0], points[-1]
    if (first, last) != (0, 1):
        warn_input(
            f"{place} has the percentiles from {100 * first:g} to {100 * last:g}, so no time"
            " outside that range is sampled"
        )
    start = [(0.0, least)] if first > 0 else []
    end = [(1.0, most)] if last < 1 else []
    return start + points + end


def names_round_trips(column: str) -> bool:
    """Return whether a column's name says that its times are round trips, as `rtt_ms` does."""
    return bool(_ROUND_TRIP.search(column))
