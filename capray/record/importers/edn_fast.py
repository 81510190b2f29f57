"""EDN as Jepsen prints a history, a flat map a line, read quickly: a million events in seconds.

Decides: which lines are alike.
May not know: events, operations. What edn.py makes of the same text is what comes out.

Lines are alike that have the same names in the same order, and keywords in the same columns (so
that the nemesis stands apart from clients that are numbers). Their cells stand between the names,
so numpy finds all cells of a column at once, and reads numbers and keywords. What else there is is
mostly JSON but for a sign or two. Lines that are like no others go to edn.py.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec
import numpy as np
import numpy.typing as npt

from capray.record.importers.columnar_buffer import Column, ColumnTable, Numbers
from capray.record.importers.edn import EdnError, forms

_CHUNK = 1 << 20  # bytes that are read at once: a processor's cache holds them
_BETWEEN = b", :"
_NEXT_MAP = re.compile(r"\} (?=\{:|#\w)")
_NOT_JSON = re.compile(rb"[^\w.\x80-\xff-]|nil")  # of strings: in which EDN is seen
_SENDS = re.compile(rb"\[\[:(?:send|poll)\b")
_WORD = re.compile(rb":[A-Za-z][\w-]*")
_KEY = re.compile(rb"(?<=[{,])(\d+) (?=\[)")  # of a map
_WORD_KEY = re.compile(rb'(?<=[{,])("[^"]*") (?=\[)')
_MOST_KINDS = 8  # of lines, in so much text
_MOST_WORDS = 8  # of a column that is read word by word
_SHORT = 18  # signs of a number that surely has 64 bits
Places = npt.NDArray[np.intp]
Flags = npt.NDArray[np.bool_]


class NeedsFullParser(Exception):
    """This takes the whole reader."""


def read_lines(text: str) -> ColumnTable | None:
    """The maps of `text`, names without their colon; None where it is not written a map a line.
    They may stand in a vector, as Clojure prints one: all on its one line."""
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
    """The lines of a text, some thousands at a time. Raises NeedsFullParser where one is no map."""
    begin, first = 0, 1
    while begin < len(text):
        end = text.find("\n", begin + _CHUNK)
        end = len(text) if end < 0 else end
        lines = _Lines.of(text[begin:end].encode())
        yield _read(lines, first)
        begin, first = end + 1, first + len(lines.ends)


class _Lines(NamedTuple):
    """Some lines: where each begins and ends, and which of the signs `, :` are its own."""

    text: bytes
    signs: npt.NDArray[np.uint8]  # and a few more behind the last
    begins: Places
    ends: Places
    between: Places  # where `, :` stands
    before: Places  # how many of those come before each line, and before the end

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
        """So many signs from each place on."""
        count = max(1, len(self.signs) - width + 1)
        every = np.ndarray((count,), f"S{width}", self.signs, 0, (1,))
        return every[np.minimum(places, count - 1)]


def _read(lines: _Lines, first: int) -> ColumnTable:
    """The maps of these lines; `first` is the number of the first one."""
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
    """One line, by the whole reader. Raises NeedsFullParser where it is no map."""
    try:
        ((_, body),) = forms(line.decode())
    except (EdnError, ValueError):
        raise NeedsFullParser from None
    if body.__class__ is not dict or line.lstrip().startswith(b"["):
        raise NeedsFullParser
    return {name.lstrip(":"): cell for name, cell in body.items()}


# ---- lines that are alike ------------------------------------------------------------------------


def _like_the_first(lines: _Lines, some: Places) -> tuple[Flags, dict[str, Column]]:
    """Which lines have the names of the first one, and their columns; none where that takes the
    whole reader."""
    head, *others = lines.line(some[0]).split(_BETWEEN)
    tag, brace, cell = head.partition(b"{:")  # perhaps behind a tag
    names = [one.partition(b" ")[0] for one in (cell, *others)]
    marks = [tag + brace + names[0] + b" ", *(_BETWEEN + name + b" " for name in names[1:])]
    alike = lines.before[some + 1] - lines.before[some] == len(others)
    same = some[alike]
    between = [lines.between[lines.before[same] + n] for n in range(len(others))]
    edges = [lines.begins[same], *between, lines.ends[same] - 1]
    fits = lines.signs[edges[-1]] == ord("}")
    for mark, places in zip(marks, edges):
        fits &= lines.at(places, len(mark)) == mark
        is_word = lines.signs[np.minimum(places + len(mark), len(lines.text))] == ord(":")
        fits &= is_word == is_word[0]
    alike[alike] = fits
    if not alike[0] or len(set(names)) < len(names):
        return np.arange(len(some)) == 0, {}
    begins = [places[fits] + len(mark) for mark, places in zip(marks, edges)]
    ends = [places[fits] for places in edges[1:]]
    try:
        cells = [_column(lines, *places) for places in zip(begins, ends)]
    except NeedsFullParser:
        return alike, {}
    return alike, dict(zip([name.decode() for name in names], cells))


def _column(lines: _Lines, begins: Places, ends: Places) -> Column:
    """What cells mean. Raises NeedsFullParser where one is not one value."""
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
    """Rows of digits, ended by zeros, as whole numbers; None where some are none."""
    digits = signs - ord("0")
    if not ((digits < 10) | (signs == 0)).all():
        return None
    numbers = np.zeros(len(signs), np.int64)
    for digit in digits.T:
        numbers = np.where(digit < 10, 10 * numbers + digit, numbers)
    return numbers


def _words(cells: npt.NDArray[np.bytes_]) -> list[Any] | None:
    """A column of few words; None where there are more."""
    which, known = np.full(len(cells), -1), list[Any]()
    while (which < 0).any():
        if len(known) == _MOST_WORDS:
            return None
        word = cells[(which < 0).argmax()]
        which[cells == word] = len(known)
        known.append(_Values()[bytes(word)])
    return [known[n] for n in which.tolist()]


def _joined(signs: npt.NDArray[np.uint8], begins: Places, widths: Places) -> bytes:
    """The cells with a comma between them."""
    widths = widths + 1
    ends = np.cumsum(widths)
    joined: npt.NDArray[np.uint8] = signs[
        np.repeat(begins - ends + widths, widths) + np.arange(ends[-1])
    ]
    joined[ends - 1] = ord(",")
    return joined[:-1].tobytes()


def _json(cells: bytes, count: int) -> list[Any] | None:
    """So many values as JSON; None where EDN would be read otherwise."""
    strings = b"".join(cells.split(b'"')[1::2]) if b'"' in cells else b""
    if b":" in cells or b"null" in cells or _NOT_JSON.search(strings):
        return None
    return _json_of(cells, count)


def _json_of(cells: bytes, count: int) -> list[Any] | None:
    """So many values that are JSON but for nil and spaces; None where they are not."""
    try:
        values = msgspec.json.decode(
            b"[" + cells.replace(b"nil", b"null").replace(b" ", b",") + b"]"
        )
    except msgspec.DecodeError:
        return None
    return values if len(values) == count else None


def _parts(cells: bytes, count: int) -> list[Any] | None:
    """So many lists of sends and polls, `[[:poll {3 [[0 7]]}]]`, as Jepsen's kafka workload has
    them; None where there are others, or text."""
    if not _SENDS.search(cells) or b'"' in cells or b"#" in cells:
        return None
    plain = _WORD.sub(rb'"\g<0>"', cells.replace(b", ", b","))
    return _json_of(_KEY.sub(rb'"\1":', _WORD_KEY.sub(rb"\1:", plain)), count)


class _Values(dict[bytes, Any]):
    """What each cell means; a history repeats many of them."""

    def __missing__(self, cell: bytes) -> Any:
        values = _json(cell, 1)
        try:
            (value,) = values or [one for _, one in forms(f"[{cell.decode()}]")]
        except (EdnError, ValueError):
            raise NeedsFullParser from None
        if value.__class__ is not list:
            self[cell] = value
        return value
