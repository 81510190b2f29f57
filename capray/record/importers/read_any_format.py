"""Detect the format of a history file, and parse the file into a `ColumnTable`.

The formats are EDN, Jepsen's text log, JSON Lines, JSON documents and delimited tables such as CSV.
Files that are often mistaken for histories, such as web pages and TOML, get a specific error
message.

Sources: Jepsen's store directory (`history.edn`, `history.txt`, `test.jepsen`, `results.edn`);
jepsen.util/log-op, which defines the columns of the console log and of `history.txt`.
"""

import csv
import io
import json
import re
from collections.abc import Iterator, Sequence
from itertools import chain, islice, zip_longest
from pathlib import Path
from typing import Any

import msgspec
import numpy as np

from capray.common.text_files import (
    file_extension,
    is_title,
    normalize_typography,
    separator_of,
    strip_table_borders,
)
from capray.errors import InputError, warn_input
from capray.record.importers.edn import EdnError, forms
from capray.record.importers.edn_fast import read_lines
from capray.record.importers.history_columns import Column, ColumnTable, Row
from capray.record.importers.json_documents import rows_of_array, rows_of_object

READS = (
    "capray reads JSON Lines, tables (CSV), Jepsen's history.edn and the formats of "
    "Plume and dbcop, plain or gzipped"
)
_BEGINS_AS_EDN = re.compile(r"(?:[\s,]|;[^\n]*\n)*(?:[\[(]\s*)?(?:\{\s*:|#[a-z_])")
_BEGINS_AS_JSON = re.compile(r'\s*(?:\[\s*)?\{\s*"[^"]*"\s*:')
_NUMBERS = msgspec.json.Decoder(list[int | float | None])
_LINES_AT_ONCE = 50_000  # rows of a table that are converted together
_ASIDE = re.compile(r"(?m)^[ \t]*(?:```|//|# ).*$")  # code fences and comments
# Matches process, type, f, value and an optional error. A log line may begin with a prefix, which
# in Jepsen's log includes a time zone, as in `08:00:00,100{GMT}`.
_COLUMNS = re.compile(
    r"^(?:[^\n{]*(?:\{\w+\}[^\n{]*)?[ \t])?(:?[\w.-]+)[ \t]+(:(?:invoke|ok|fail|info))"
    r"[ \t]+(:[^\s:]+)"
    r"(?:[ \t]+([^\n]*))?$",
    re.MULTILINE,
)
_VECTORS = re.compile(
    r"(?m)^[ \t]*\[([^\s\[\]]+\s+:(?:invoke|ok|fail|info)\s.*)\]$"
)  # Knossos' short form


# Files that are mistaken for histories: a pattern for their beginning, and their description.
_OTHERS = (
    (
        re.compile(r"(?i)\s*<(?:!doctype|html|head|svg|\?xml)"),
        (
            "a web page or an image. The history of a Jepsen run is the file history.edn in "
            "the same directory."
        ),
    ),
    (
        re.compile(r"(?:\s*#.*\n)*\s*(?:[\w.-]+ *= *[\"'\d{\[].*\n|\[\[?[a-z_.]+\]\]? *\n)"),
        (
            "TOML. Use `capray run` for a scenario or a story, and `capray import` for runs "
            "of a real database."
        ),
    ),
    (
        re.compile(r'(?:.*\n){0,6}?[\w.:-]+ \{"[^"]+": ?\d+(?:, ?"[^"]+": ?\d+)*\}'),
        (
            "a ShiViz log of messages with vector clocks. A history lists the requests of "
            "clients and their responses."
        ),
    ),
)


def read_table(text: str, path: str | Path) -> ColumnTable:
    """Parse a history in EDN, JSON, CSV or Jepsen's text log into a table, or raise InputError."""
    if _BEGINS_AS_EDN.match(text):
        return read_lines(text) or ColumnTable.of(_edn(text, path))
    if '"' not in text and text.lstrip().startswith(("{", "[")):
        text = normalize_typography(text)
    rows = _rows(text, path)
    return rows if isinstance(rows, ColumnTable) else ColumnTable.of(rows)


def _rows(text: str, path: str | Path) -> list[Row] | ColumnTable:
    if _VECTORS.match(text.lstrip()):
        return list(_log(_VECTORS.sub(r"\1", text)))
    for begin, kind in _OTHERS:
        if begin.match(text[:4000]):
            raise InputError(f"{path}: this file is not a history, but {kind}")
    if _ASIDE.match(text.lstrip()):
        text = _ASIDE.sub("", text)
    if _BEGINS_AS_JSON.match(text) or text.lstrip().startswith(("[", "{")):
        return _edn(text, path) if _is_only_edn(text, path) else _json(text, path)
    if ":invoke" in text and _COLUMNS.search(text):
        return list(_log(text))
    if file_extension(path) == ".edn":
        return _edn(text, path)
    return _table(strip_table_borders(text), path)


def _is_only_edn(text: str, path: str | Path) -> bool:
    return file_extension(path) == ".edn" and not _BEGINS_AS_JSON.match(text)


# ---- EDN, and Jepsen's columns -------------------------------------------------------------------


def _edn(text: str, path: str | Path) -> list[Row]:
    try:
        rows = list(forms(text))
    except EdnError as error:
        raise InputError(f"{path}:{error.line}: {error.problem}") from None
    return [(line, _plain(form, f"{path}:{line}")) for line, form in rows]


def _plain(form: Any, place: str) -> dict[str, Any]:
    if not isinstance(form, dict):
        raise InputError(
            f"{place}: not an event: expected a map with :process, :type, :f and :value"
        )
    return {name.lstrip(":"): value for name, value in form.items()}


def _log(text: str) -> Iterator[Row]:
    """Yield the events in Jepsen's console log or `history.txt`, and skip all other lines."""
    counted, line = 0, 1
    for event in _COLUMNS.finditer(text):
        line += text.count("\n", counted, event.start())
        counted = event.start()
        process, kind, f, rest = event.groups()
        row = {"process": process, "type": kind, "f": f, "value": None}
        try:
            values = [value for _, value in forms(f"[{rest or ''}]")]
        except EdnError:
            values = [rest]
        row.update(zip(("value", "error"), values))
        yield line, row


# ---- JSON ----------------------------------------------------------------------------------------


def _json(text: str, path: str | Path) -> list[Row]:
    """Return the objects in JSON Lines or in one JSON document, with their line numbers."""
    if text.lstrip().startswith("["):
        try:
            return rows_of_array(text)
        except msgspec.MsgspecError as error:
            raise _no_row(text, str(path), str(error)) from None
    if within := rows_of_object(text, path):
        return within
    rows, lines = [], text.split("\n")
    for number, line in enumerate(lines, 1):
        if line.strip():
            try:
                row = _value(line)
            except msgspec.MsgspecError as error:
                is_cut = number == len(lines) and "truncated" in str(error)
                cause = ". The last line is incomplete, so the writer may still be running."
                raise _no_row(
                    line, f"{path}:{number}", f"{error}{cause if is_cut else ''}"
                ) from None
            if not isinstance(row, dict):
                raise _no_row(line, f"{path}:{number}", "the line is not a JSON object")
            rows.append((number, row))
    return rows


def _value(line: str) -> Any:
    """Decode one JSON value. NaN becomes None, because Python and pandas write it for missing
    data.
    """
    try:
        return msgspec.json.decode(line)
    except msgspec.MsgspecError:
        try:
            return json.loads(
                line.replace("\u00a0", " "),
                parse_constant=lambda name: None if name == "NaN" else float(name),
            )
        except ValueError:
            pass
        raise


def _no_row(line: str, place: str, problem: str) -> InputError:
    if line.lstrip().startswith(("{", "[")):
        return InputError(f"{place}: not an operation: {problem}")
    return InputError(f"{place}: cannot be read: {problem}; {READS}")


# ---- tables --------------------------------------------------------------------------------------


def _table(text: str, path: str | Path) -> ColumnTable:
    """Parse a delimited table with a header row, in batches because it may have millions of
    rows.
    """
    first = list(islice(filter(str.strip, io.StringIO(text)), 20))
    has_mark = bool(first) and first[0].startswith("sep=")
    separator = separator_of(first[has_mark:])
    if not separator:
        line = first[0].strip() if first else ""
        number = text[: text.find(line)].count("\n") + 1 if line else 1
        raise _no_row(
            line, f"{path}:{number}", "the line is neither a JSON object nor a row of a table"
        )
    rows = _cells(text, separator)
    if has_mark:
        next(rows)
    (above, names), (number, below) = next(rows), next(rows, (0, []))
    while below and is_title(names, below):
        (above, names), (number, below) = (number, below), next(rows, (0, []))
    if any(isinstance(_cell(name), (int, float)) for name in names):
        raise InputError(
            f"{path}:{above}: the first line must name the columns, such as process,f,value, "
            f"but it is {separator.join(names)}"
        )
    parts, known = [], dict[str, Any]()
    rows = chain([(number, below)] if below else (), rows)
    if not text.endswith("\n"):
        rows = _without_cut_end(rows, len(names), path)
    while some := list(islice(rows, _LINES_AT_ONCE)):
        parts.append(_part(names, some, known, path))
    return ColumnTable.join(parts)


def _without_cut_end(
    rows: Iterator[tuple[int, list[str]]], width: int, path: str | Path
) -> Iterator[tuple[int, list[str]]]:
    """Yield the rows of a file without a final newline, and drop the last row if it is truncated.

    The last row counts as truncated if it has fewer cells than the header and every other row.
    """
    last, before = next(rows, None), 0
    for row in rows:
        assert last is not None
        width, before = min(width, len(last[1])), before + 1
        yield last
        last = row
    if last is not None and before and len(last[1]) < width:
        warn_input(
            f"{path}:{last[0]}: the last line is cut off and was ignored. The writer may "
            "still be running."
        )
    elif last is not None:
        yield last


def _cells(text: str, separator: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the line number and the cells of each non-empty CSV row. A quoted cell may span
    lines.
    """
    reader = csv.reader(io.StringIO(text), delimiter=separator, skipinitialspace=True)
    last = 0
    for cells in reader:
        if any(cells) and any(map(str.strip, cells)):
            yield last + 1, [cell.strip() for cell in cells]
        last = reader.line_num


def _part(
    names: Sequence[str],
    rows: Sequence[tuple[int, list[str]]],
    known: dict[str, Any],
    path: str | Path,
) -> ColumnTable:
    """Convert a batch of CSV rows to a table. Raise InputError if a row has too many cells."""
    columns = list(zip_longest(*(cells for _, cells in rows), fillvalue=""))
    if any(map(any, columns[len(names) :])):
        number, cells = next(row for row in rows if any(row[1][len(names) :]))
        raise InputError(
            f"{path}:{number}: not an operation: the row has {len(cells)} cells, but there "
            f"are {len(names)} columns. Put quotes around a cell that contains the separator."
        )
    filled = [*columns, *[()] * (len(names) - len(columns))]
    meant = {name: _column(cells, known) for name, cells in zip(names, filled)}
    if "" in meant and not any(cell is not None for cell in meant[""]):
        del meant[""]
    return ColumnTable([number for number, _ in rows], meant)


def _column(cells: Sequence[str], known: dict[str, Any]) -> Column:
    """Parse the cells of a CSV column, in one step if they are all numbers or empty."""
    if (next(filter(None, cells), "")).isdecimal():
        listed = ",".join([cell or "null" for cell in cells])
        try:
            numbers = _NUMBERS.decode(f"[{listed}]")
        except msgspec.MsgspecError:
            numbers = []
        if len(numbers) == len(cells):
            return _as_array(numbers)
    column = []
    for cell in cells:
        if cell not in known:
            known[cell] = _cell(cell)
        column.append(known[cell])
    return column


def _as_array(numbers: list[Any]) -> Column:
    """Return a numpy array if all numbers are 64-bit integers, and otherwise the list itself."""
    if set(map(type, numbers)) != {int}:
        return numbers
    try:
        return np.array(numbers, np.int64)
    except OverflowError:
        return numbers


def _cell(text: str) -> Any:
    """Parse a CSV cell as JSON if possible, and otherwise keep the text.

    An empty cell and words such as `null`, `nil` and `NA` become None.
    """
    if text.lower() in _WORDS:
        return _WORDS[text.lower()]
    try:
        return msgspec.json.decode(text)
    except msgspec.MsgspecError:
        return text


_WORDS: dict[str, Any] = {
    **dict.fromkeys(("", "null", "nil", "none", "nan", "na", "n/a")),
    "true": True,
    "false": False,
}
