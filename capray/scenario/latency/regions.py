"""Read measured latencies between regions from a matrix or from a log of pings.

    rtt_ms,oslo,lima          at,from,to,rtt_ms
    oslo,0.4,190              12:00,oslo,lima,190.4
    lima,190,0.5              12:01,oslo,lima,204.1

In a log, the smallest time between two regions is their distance, and the remainders form the
distribution of the jitter. A missing direction copies the opposite direction. Either a column's
name (`rtt`, `round trip`, `one way`) or the option `round_trip` must say whether the times are
round trips, because capray does not guess.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from capray.common.text_files import bare_column_name, unit_in
from capray.errors import InputError, invalid_value
from capray.scenario.latency.benchmark_output import SampleTable
from capray.scenario.latency.distributions import Samples, read_samples
from capray.scenario.latency.sample_files import (
    is_number,
    keep_measurement_rows,
    parse_time_cell,
    parse_time_column,
    read_lines,
    split_common_unit,
    unit_us,
)

_PLACE = "(?:region|zone|site|city|host|node|dc|datacenter|location)?"
_FROM = re.compile(f"{_PLACE}(?:from|src|source|origin|client|sending|sender){_PLACE}")
_TO = re.compile(
    f"{_PLACE}(?:to|dst|dest|destination|target|peer|server|receiving|receiver){_PLACE}"
)
_ROUND_TRIP = re.compile(r"(?i)rtt|round.?trip|ping")
_ONE_WAY = re.compile(r"(?i)one.?way")
_NO_DISTANCE = frozenset(
    ("", "-", "--", "\u2013", "\u2014", "\u2212", "x", "n/a", "na", "nan", ".")
)
OPTIONS = frozenset(("file", "column", "unit", "round_trip"))
Times = dict[tuple[str, str], list[float]]  # The measured times by (source, destination).


def read_regions(given: str | Mapping[str, Any], field: str) -> dict[str, Any]:
    """Read a latency file into the `Link` fields `regions`, `names` and `between`.

    `given` is a path, or a table with `file`, `column`, `unit` and `round_trip`. Raises InputError.
    """
    table = {"file": given} if isinstance(given, str) else dict(given)
    path = table.get("file")
    if not isinstance(path, str) or not table.keys() <= OPTIONS:
        raise invalid_value(
            field,
            given,
            "a square table of durations, or a table with file, unit, round_trip and column",
        )
    lines = read_lines(path, field, lambda cells: all(map(is_number, cells)))
    if not lines.cells:
        raise invalid_value(field, path, "a file with at least one latency, but this file has none")
    plain = [bare_column_name(name) for name in lines.names]
    ends = [
        next((at for at, name in enumerate(plain) if end.fullmatch(name)), -1)
        for end in (_FROM, _TO)
    ]
    is_corner = max(ends) == 0 and any(cells[0] in lines.names for _, cells in lines.cells)
    if min(ends) < 0 <= max(ends) and not is_corner:
        here = ", ".join(lines.names)
        raise invalid_value(
            field, path, f"two columns of regions, such as from and to, but the columns are {here}"
        )
    if min(ends) >= 0:
        column, names, times = _pings(lines, ends, str(table.get("column", "")), path, field)
    else:
        column, names, times = _square(lines, path, field)
    scale = unit_us(table.get("unit", ""), column, field)
    if _is_round_trip(table.get("round_trip"), column, path, field):
        scale /= 2
    return _as_link(names, times, scale, f"{field}: {path}")


def _is_round_trip(option: Any, column: str, path: str, field: str) -> bool:
    if isinstance(option, bool):
        return option
    if _ONE_WAY.search(column) or _ROUND_TRIP.search(column):
        return _ONE_WAY.search(column) is None
    raise invalid_value(
        f"{field}.round_trip",
        option,
        f"true or false, because {path} does not say whether it has round-trip times",
    )


def _pings(
    lines: SampleTable, ends: Sequence[int], column: str, path: str, field: str
) -> tuple[str, list[str], Times]:
    """Parse a log of pings into (name of the time column, regions in order, times by pair)."""
    names = lines.names
    others = [at for at in range(len(names)) if at not in ends]
    if column:
        candidates = [
            at for at in others if bare_column_name(names[at]) == bare_column_name(column)
        ]
    else:
        timed = [at for at in others if unit_in(names[at]) or _ROUND_TRIP.search(names[at])]
        candidates = timed or others
    if len(candidates) != 1:
        known = ", ".join(names[at] for at in others) or "none"
        raise invalid_value(
            f"{field}.column",
            column,
            f"the name of one column of times in {path}, which has {known}",
        )
    rows, times = keep_measurement_rows(lines, candidates, path), Times()
    for (number, cells), took in zip(
        rows, parse_time_column(rows, candidates[0], f"{field}: {path}")
    ):
        if len(cells) <= max(ends):
            raise InputError(f"{field}: {path} line {number}: a region is missing")
        times.setdefault((cells[ends[0]], cells[ends[1]]), []).append(took)
    met = dict.fromkeys(cells[at] for _, cells in lines.cells for at in ends if at < len(cells))
    measured = {name for pair in times for name in pair}
    return names[candidates[0]], [name for name in met if name in measured], times


def _square(lines: SampleTable, path: str, field: str) -> tuple[str, list[str], Times]:
    """Parse a latency matrix into (label of its corner with the unit, regions, times by pair)."""
    rows, has_header = [cells for _, cells in lines.cells], bool(lines.names)
    columns, unit = split_common_unit(lines.names[1:])
    columns = columns or [str(at) for at in range(len(rows))]
    named = [cells[0] if has_header else str(at) for at, cells in enumerate(rows)]
    spelled = {name.casefold(): name for name in named}
    columns = [name if name in named else spelled.get(name.casefold(), name) for name in columns]
    if sorted(named) == sorted(columns) or named[1:] == columns[:-1]:
        names = list(dict.fromkeys([named[0], *columns]))
    elif named[:-1] == columns[1:]:  # A lower triangle without its empty row and column.
        names = [columns[0], *named]
    else:
        sides = f"the rows are {', '.join(named)} and the columns are {', '.join(columns)}"
        raise invalid_value(field, path, f"a square table, but {sides}")
    times: Times = {}
    for (number, cells), line in zip(lines.cells, named):
        for at, column in enumerate(columns, has_header):
            if at < len(cells) and cells[at].lower() not in _NO_DISTANCE:
                times[line, column] = [parse_time_cell(cells, at, f"{field}: {path} line {number}")]
    return f"{lines.names[0] if has_header else ''} {unit}".strip(), names, times


def _as_link(names: list[str], times: Times, scale: float, place: str) -> dict[str, Any]:
    regions, between = [], {}
    for source in names:
        row = []
        for target in names:
            itself = [0.0] if source == target else []
            measured = times.get((source, target)) or times.get((target, source)) or itself
            if not measured:
                raise InputError(f"{place}: nothing was measured between {source} and {target}")
            least = min(measured)
            row.append(round(least * scale))
            if len(measured) > 1:
                more = tuple((value - least) * scale for value in measured)
                jitter = read_samples(Samples(values=more, unit="us"), place)
                plain = msgspec.to_builtins(jitter)
                between[f"{source}>{target}"] = {key: item for key, item in plain.items() if item}
        regions.append(row)
    return {"regions": regions, "names": names, **({"between": between} if between else {})}
