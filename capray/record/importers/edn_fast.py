"""Parse Jepsen histories with one flat EDN map per line quickly: a million events in seconds.

Lines are grouped by layout. Two lines have the same layout if they have the same keys in the same
order, and keyword values at the same keys, which separates the nemesis from numbered clients.
Within a group, numpy locates and converts all cells of a column at once. Compound values are
usually rewritten to JSON and decoded by msgspec. All other lines go to the full parser in `edn.py`,
and the result is always the same as with that parser.
"""

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec
import numpy as np
import numpy.typing as npt

from capray.record.importers.edn import EdnError, forms
from capray.record.importers.history_columns import Column, ColumnTable, Numbers

_CHUNK = 1 << 20  # bytes parsed at once, which fit into the CPU cache
_BETWEEN = b", :"
_NEXT_MAP = re.compile(r"\} (?=\{:|#\w)")
# string content that the rewrite to JSON could damage
_NOT_JSON = re.compile(rb"[^\w.\x80-\xff-]|nil")
_SENDS = re.compile(rb"\[\[:(?:send|poll)\b")
_WORD = re.compile(rb":[A-Za-z][\w-]*")
_KEY = re.compile(rb"(?<=[{,])(\d+) (?=\[)")  # an integer key of a map
_WORD_KEY = re.compile(rb'(?<=[{,])("[^"]*") (?=\[)')
_MOST_KINDS = 8  # the most line layouts that are tried in one chunk
_MOST_WORDS = 8  # the most distinct keywords in a column for the fast path
_SHORT = 18  # A number with this many digits always fits into 64 bits.
Places = npt.NDArray[np.intp]
Flags = npt.NDArray[np.bool_]


class NeedsFullParser(Exception):
    """The fast path cannot handle this text, so the full EDN parser must read it."""


def read_lines(text: str) -> ColumnTable | None:
    """Parse EDN with one map per line into a table, or return None if the text has another layout.

    The maps may also be inside one vector. The column names lose their leading colon.
    """
    if text.startswith(("[{", "[#")) and text.rstrip().endswith("]"):
        inner = text.rstrip()[1:-1]
        if "\n" in inner:
            return read_lines(inner.replace("\n ", "\n"))
        table = read_lines(_NEXT_MAP.sub("}\n", inner))
        return table and ColumnTable([1] * len(table.lines), table.columns)
    try:
        return ColumnTable.join(list(_chunks(text)))
    except NeedsFullParser:
        return None


def _chunks(text: str) -> Iterator[ColumnTable]:
    """Parse about a megabyte of lines at a time. Raise NeedsFullParser if a line is not a map."""
    begin, first = 0, 1
    while begin < len(text):
        end = text.find("\n", begin + _CHUNK)
        end = len(text) if end < 0 else end
        lines = _Lines.of(text[begin:end].encode())
        yield _read(lines, first)
        begin, first = end + 1, first + len(lines.ends)


class _Lines(NamedTuple):
    """A chunk of EDN text, with the offsets of its lines and of the separators `, :` between
    fields.
    """

    text: bytes
    signs: npt.NDArray[np.uint8]  # the bytes of `text`, padded with zeros
    begins: Places
    ends: Places
    between: Places  # the offsets of the separators
    before: Places  # the number of separators before each line, and before the end

    @staticmethod
    def of(text: bytes) -> _Lines:
        signs = np.frombuffer(text + bytes(_SHORT), np.uint8)
        ends = np.append(np.flatnonzero(signs == ord("\n")), len(text))
        begins = np.append(0, ends[:-1] + 1)
        commas = np.flatnonzero(signs == ord(","))
        between = commas[(signs[commas + 1] == ord(" ")) & (signs[commas + 2] == ord(":"))]
        before = np.searchsorted(between, np.append(begins, len(text)))
        return _Lines(text, signs, begins, ends, between, before)

    def line(self, number: int) -> bytes:
        return self.text[self.begins[number] : self.ends[number]]

    def at(self, places: Places, width: int) -> npt.NDArray[np.bytes_]:
        """Return the `width` bytes that start at each of the offsets `places`."""
        count = max(1, len(self.signs) - width + 1)
        every: npt.NDArray[np.bytes_] = np.ndarray((count,), f"S{width}", self.signs, 0, (1,))
        return every[np.minimum(places, count - 1)]


def _read(lines: _Lines, first: int) -> ColumnTable:
    """Parse a chunk of lines into a table. `first` is the line number of the chunk's first line."""
    is_map = (lines.begins < lines.ends) & (lines.signs[lines.begins] != ord(";"))
    is_odd = np.zeros(len(is_map), np.bool_)
    is_odd[np.searchsorted(lines.ends, np.flatnonzero(lines.signs == ord("\\")))] = True
    odd, left = np.flatnonzero(is_map & is_odd), np.flatnonzero(is_map & ~is_odd)
    parts = []
    for _ in range(_MOST_KINDS):
        if len(left):
            alike, columns = _like_the_first(lines, left)
            if columns:
                parts.append(ColumnTable((left[alike] + first).tolist(), columns))
            else:
                odd = np.append(odd, left[alike])
            left = left[~alike]
    odd = np.sort(np.append(odd, left))
    if len(odd):
        parts.append(ColumnTable.of([(first + n, _map(lines.line(n))) for n in odd.tolist()]))
    if len(parts) == 1:
        return parts[0]
    joined = ColumnTable.join(parts)
    return joined.take(sorted(range(len(joined.lines)), key=joined.lines.__getitem__))


def _map(line: bytes) -> dict[str, Any]:
    """Parse one line with the full EDN parser. Raise NeedsFullParser if the line is not a single
    map.
    """
    try:
        ((_, body),) = forms(line.decode())
    except EdnError, ValueError:
        raise NeedsFullParser from None
    if body.__class__ is not dict or line.lstrip().startswith(b"["):
        raise NeedsFullParser
    return {name.lstrip(":"): cell for name, cell in body.items()}


# ---- lines with the same layout ------------------------------------------------------------------


def _like_the_first(lines: _Lines, candidates: Places) -> tuple[Flags, dict[str, Column]]:
    """Find the lines among `candidates` that have the first line's layout, and parse their columns.

    Return a mask of these lines and the columns, which are empty if the lines need the full parser.
    """
    head, *others = lines.line(candidates[0]).split(_BETWEEN)
    tag, brace, cell = head.partition(b"{:")  # A tag may precede the map.
    names = [part.partition(b" ")[0] for part in (cell, *others)]
    marks = [tag + brace + names[0] + b" ", *(_BETWEEN + name + b" " for name in names[1:])]
    alike = lines.before[candidates + 1] - lines.before[candidates] == len(others)
    same = candidates[alike]
    between = [lines.between[lines.before[same] + n] for n in range(len(others))]
    edges = [lines.begins[same], *between, lines.ends[same] - 1]
    fits = lines.signs[edges[-1]] == ord("}")
    for mark, places in zip(marks, edges):
        fits &= lines.at(places, len(mark)) == mark
        is_word = lines.signs[np.minimum(places + len(mark), len(lines.text))] == ord(":")
        fits &= is_word == is_word[0]
    alike[alike] = fits
    if not alike[0] or len(set(names)) < len(names):
        return np.arange(len(candidates)) == 0, {}
    begins = [places[fits] + len(mark) for mark, places in zip(marks, edges)]
    ends = [places[fits] for places in edges[1:]]
    try:
        cells = [_column(lines, *places) for places in zip(begins, ends)]
    except NeedsFullParser:
        return alike, {}
    return alike, dict(zip([name.decode() for name in names], cells))


def _column(lines: _Lines, begins: Places, ends: Places) -> Column:
    """Parse the cells between `begins` and `ends`. Raise NeedsFullParser unless each is one
    value.
    """
    widths = ends - begins
    first, widest = chr(lines.signs[begins[0]]), int(widths.max())
    if widest <= _SHORT and (first == ":" or first.isdecimal()) and widths.min() > 0:
        cells = lines.at(begins, widest)
        signs = cells.view(np.uint8).reshape(-1, widest)
        signs[np.arange(widest) >= widths[:, None]] = 0
        column = _words(cells) if first == ":" else _numbers(signs)
        if column is not None:
            return column
    listed = _joined(lines.signs, begins, widths)
    column = _json(listed, len(begins)) or _parts(listed, len(begins))
    if column is None:
        known = _Values()
        column = [known[lines.text[a:b]] for a, b in zip(begins.tolist(), ends.tolist())]
    return column


def _numbers(signs: npt.NDArray[np.uint8]) -> Numbers | None:
    """Convert rows of ASCII digits, padded with zero bytes, to integers. Return None for other
    text.
    """
    digits = signs - ord("0")
    if not ((digits < 10) | (signs == 0)).all():
        return None
    numbers = np.zeros(len(signs), np.int64)
    for digit in digits.T:
        numbers = np.where(digit < 10, 10 * numbers + digit, numbers)
    return numbers


def _words(cells: npt.NDArray[np.bytes_]) -> list[Any] | None:
    """Parse a column with few distinct keywords, or return None if it has more than
    `_MOST_WORDS`.
    """
    which, known = np.full(len(cells), -1), list[Any]()
    while (which < 0).any():
        if len(known) == _MOST_WORDS:
            return None
        word = cells[(which < 0).argmax()]
        which[cells == word] = len(known)
        known.append(_Values()[bytes(word)])
    return [known[n] for n in which.tolist()]


def _joined(signs: npt.NDArray[np.uint8], begins: Places, widths: Places) -> bytes:
    """Concatenate the bytes of the cells, with commas between them."""
    widths = widths + 1
    ends = np.cumsum(widths)
    joined: npt.NDArray[np.uint8] = signs[
        np.repeat(begins - ends + widths, widths) + np.arange(ends[-1])
    ]
    joined[ends - 1] = ord(",")
    return joined[:-1].tobytes()


def _json(cells: bytes, count: int) -> list[Any] | None:
    """Decode `count` EDN values with the JSON decoder, or return None if the result could
    differ.
    """
    strings = b"".join(cells.split(b'"')[1::2]) if b'"' in cells else b""
    if b":" in cells or b"null" in cells or _NOT_JSON.search(strings):
        return None
    return _json_of(cells, count)


def _json_of(cells: bytes, count: int) -> list[Any] | None:
    """Replace `nil` and spaces, and decode `count` JSON values. Return None if that fails."""
    try:
        values = msgspec.json.decode(
            b"[" + cells.replace(b"nil", b"null").replace(b" ", b",") + b"]"
        )
    except msgspec.DecodeError:
        return None
    return values if len(values) == count else None


def _parts(cells: bytes, count: int) -> list[Any] | None:
    """Decode `count` values of Jepsen's Kafka workload, such as `[[:poll {3 [[0 7]]}]]`, through
    JSON.

    Return None for other values, and for values that contain strings.
    """
    if not _SENDS.search(cells) or b'"' in cells or b"#" in cells:
        return None
    plain = _WORD.sub(rb'"\g<0>"', cells.replace(b", ", b","))
    return _json_of(_KEY.sub(rb'"\1":', _WORD_KEY.sub(rb"\1:", plain)), count)


class _Values(dict[bytes, Any]):
    """A cache that parses an EDN cell on first use. Lists are not cached, because they are
    mutable.
    """

    def __missing__(self, cell: bytes) -> Any:
        values = _json(cell, 1)
        try:
            (value,) = values or [form for _, form in forms(f"[{cell.decode()}]")]
        except EdnError, ValueError:
            raise NeedsFullParser from None
        if value.__class__ is not list:
            self[cell] = value
        return value
