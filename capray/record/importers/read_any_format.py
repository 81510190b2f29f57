"""A history's file as a table by plain names, whichever form it has.

Decides: which form a file has.
May not know: what an operation is.
Sources: Jepsen's store (`history.edn`, and what lies beside it: `history.txt`, `test.jepsen`,
`results.edn`); jepsen.util/log-op, whose columns its console log and history.txt have.
"""

from __future__ import annotations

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

from capray.errors import InputError, warn_input
from capray.record.importers.columnar_buffer import Column, ColumnTable, Row
from capray.record.importers.edn import EdnError, forms
from capray.record.importers.edn_fast import read_lines
from capray.record.importers.json_documents import rows_of_array, rows_of_object
from capray.text_files import (
    file_extension,
    is_title,
    normalize_typography,
    separator_of,
    strip_table_borders,
)

READS = (
    "capray reads JSON Lines, tables (CSV), Jepsen's history.edn and the formats of "
    "Plume and dbcop, plain or gzipped"
)
_BEGINS_AS_EDN = re.compile(r"(?:[\s,]|;[^\n]*\n)*(?:[\[(]\s*)?(?:\{\s*:|#[a-z_])")
_BEGINS_AS_JSON = re.compile(r'\s*(?:\[\s*)?\{\s*"[^"]*"\s*:')
_NUMBERS = msgspec.json.Decoder(list[int | float | None])
_LINES_AT_ONCE = 50_000  # of a table
_ASIDE = re.compile(r"(?m)^[ \t]*(?:```|//|# ).*$")  # fences and remarks
# process, type, f, value, and perhaps an error; a log has its own words before them, and Jepsen's
# its time zone: `08:00:00,100{GMT}`
_COLUMNS = re.compile(
    r"^(?:[^\n{]*(?:\{\w+\}[^\n{]*)?[ \t])?(:?[\w.-]+)[ \t]+(:(?:invoke|ok|fail|info))"
    r"[ \t]+(:[^\s:]+)"
    r"(?:[ \t]+([^\n]*))?$",
    re.MULTILINE,
)
_VECTORS = re.compile(
    r"(?m)^[ \t]*\[([^\s\[\]]+\s+:(?:invoke|ok|fail|info)\s.*)\]$"
)  # Knossos' short form


# Files that lie beside a history: how they begin, and what they are.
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
    """What stands in a file. Raises InputError naming the line, and the form where it is
    another."""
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
    """The events of a console log or history.txt, other lines passed over."""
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
    """The objects of JSON Lines, or of one document, with their lines."""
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
                raise _no_row(line, f"{path}:{number}", f"{error}{cause * is_cut}") from None
            if not isinstance(row, dict):
                raise _no_row(line, f"{path}:{number}", "the line is not a JSON object")
            rows.append((number, row))
    return rows


def _value(line: str) -> Any:
    """One JSON value; NaN, which Python and pandas write for what is missing, is null."""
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
    """A CSV file by the names of its columns, which stand above them; some thousand lines at a
    time, since it may have millions."""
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
    """The lines of a file whose last has no end, but that one if it has fewer cells than all."""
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
    """The number and the cells of each line that has some; a quoted cell may go over several."""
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
    """Some lines as columns. Raises InputError for one that has more cells than there are names."""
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
    """What the cells of a column mean: read at once where all are numbers, or empty."""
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
    """Whole numbers of 64 bits as an array; others as they are."""
    if set(map(type, numbers)) != {int}:
        return numbers
    try:
        return np.array(numbers, np.int64)
    except OverflowError:
        return numbers


def _cell(text: str) -> Any:
    """What a cell means: JSON where it is some, else text; an empty one nothing. `007` is text."""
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
