"""Text files as people have them: what editors, shells, spreadsheets and other locales save.

Decides: which bytes are text, which kind of file a name means, what a table's cells are, and
whether there is room for them.
May not know: what the text says.
Sources: the byte-order marks of the Unicode standard (section 23.8); without a mark, text that
begins with an ASCII character is UTF-16 where every other byte is zero (RFC 4627, section 3).

UTF-8 is the default whatever the locale is: one file says the same on every machine. What is
neither UTF-8 nor marked is refused, for a legacy code page cannot be told from another.
"""

from __future__ import annotations

import codecs
import csv
import gzip
import os
import re
import zlib
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import lru_cache
from io import StringIO
from pathlib import Path
from typing import Any

from capray.errors import InputError

# A spreadsheet evaluates a cell that starts with one of these characters (OWASP, "CSV Injection").
FORMULA_START = r"[=+@\t\r-]"
_GZIP = b"\x1f\x8b"
# How files begin that hold no text, and what they are.
_BINARY = (
    (b"JEPSEN", "Jepsen's binary test.jepsen, and the history is history.edn beside it"),
    (b"PK\x03\x04", "a zip archive or a spreadsheet; save a spreadsheet as CSV"),
    (b"\xd0\xcf\x11\xe0", "a spreadsheet; save it as CSV"),
    (b"PAR1", "a Parquet table"),
    (b"SQLite format 3", "an SQLite database"),
    (b"\x89PNG", "a picture (PNG)"),
    (b"\xff\xd8\xff", "a picture (JPEG)"),
    (b"GIF8", "a picture (GIF)"),
    (b"%PDF-", "a PDF document"),
    (b"\x28\xb5\x2f\xfd", "packed by zstd; unpack it, or use gzip"),
    (b"\xfd7zXZ", "packed by xz; unpack it, or use gzip"),
)
# What word processors and web pages put in place of quotes and blanks, or between the letters.
_AS_TYPED = str.maketrans(
    {
        **dict.fromkeys("\u201c\u201d\u201e\u00ab\u00bb", '"'),
        **dict.fromkeys("\u2018\u2019\u201a", "'"),
        **dict.fromkeys("\u00a0\u2002\u2003\u2007\u2009\u202f\u3000", " "),
        **dict.fromkeys("\u200b\u2060\ufeff", ""),
    }
)
# UTF-32's mark begins with UTF-16's, so it is looked for first
_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)


class UnreadableFile(InputError):
    """A file that holds no text for us. `problem` says why, without the file's name."""

    def __init__(self, path: str | Path, problem: str, line: int = 0) -> None:
        place = f"{path}:{line}" if line else path
        super().__init__(f"{place}: cannot be read: {problem}")
        self.problem = f"line {line}: {problem}" if line else problem


def file_extension(path: str | Path) -> str:
    """What kind of file a name means: `.edn` for `h.edn`, `H.EDN` and `h.edn.gz`; "" without an
    ending."""
    name = Path(path).name.lower().removesuffix(".gz")
    return Path(name).suffix


def read_text(path: str | Path) -> str:
    """The text of a file, gzipped or not, without a byte-order mark, its lines ended by `\\n`.
    Raises InputError naming the file and why it cannot be read."""
    return decode_text(read_bytes(path), path)


def read_bytes(path: str | Path) -> bytes:
    """The bytes of a file; gzipped ones are unpacked, whatever the file's name is. Raises
    Unreadable."""
    try:
        size = Path(path).stat().st_size
        if size > _SMALL and 2 * size > (free := free_bytes()):  # as bytes, and as text
            raise UnreadableFile(
                path, f"it has {format_size(size)}, and {format_size(free)} are free"
            )
        data = Path(path).read_bytes()
        return gzip.decompress(data) if data.startswith(_GZIP) else data
    except (EOFError, zlib.error, gzip.BadGzipFile):
        problem = "the gzip data are truncated or damaged"
    except MemoryError:
        problem = "unpacked it takes more memory than is free"
    except OSError as error:
        problem = error.strerror or str(error)
    raise UnreadableFile(path, problem)


def decode_text(data: bytes, path: str | Path) -> str:
    """`data` as text; `path` is named where it is none. Raises InputError."""
    for begin, kind in _BINARY:
        if data.startswith(begin):
            raise UnreadableFile(path, f"this is {kind}")
    mark, encoding = _encoding(data)
    try:
        text = data[len(mark) :].decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, len(mark) + error.start) + 1
        byte = data[len(mark) + error.start]
        problem = f"not {encoding.upper()} text (byte 0x{byte:02x}); save the file as UTF-8"
        if encoding == "utf-8" and b"\0" in data[:1000]:
            problem, line = "this is no text, but binary data", 0
        raise UnreadableFile(path, problem, line) from None
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def _encoding(data: bytes) -> tuple[bytes, str]:
    """The byte-order mark (empty where there is none), and the encoding."""
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return mark, encoding
    if len(data) >= 2 and bool(data[0]) != bool(data[1]):
        return b"", "utf-16-le" if data[0] else "utf-16-be"
    return b"", "utf-8"


def normalize_typography(text: str) -> str:
    """The text with plain quotes and blanks."""
    return text.translate(_AS_TYPED)


# ---- room ----------------------------------------------------------------------------------------
_SMALL = 1_000_000  # bytes, for which there always is room
# a limit of /proc/self/limits (ulimit -v, -d), and what /proc/self/status counts against it
_LIMITS = (("Max address space", "VmSize"), ("Max data size", "VmData"))


def free_bytes() -> int:
    """The memory that this process may still take; where Linux does not tell it, all that there
    is."""
    free = [_told("/proc/meminfo", "MemAvailable"), _told("/sys/fs/cgroup/memory.max", "")]
    for limit, used in _LIMITS:
        if (most := _told("/proc/self/limits", limit)) is not None:
            free.append(max(0, most - (_told("/proc/self/status", used) or 0)))
    with suppress(AttributeError, ValueError, OSError):  # a system that does not tell
        free.append(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"))
    return min((one for one in free if one is not None), default=1 << 62)


def _told(file: str, name: str) -> int | None:
    """The bytes that one of Linux's files has behind a name; None where it has no number there."""
    try:
        text = Path(file).read_text(encoding="ascii", errors="replace")
    except OSError:
        return None
    found = re.search(rf"(?m)^{name}:?\s*(\d+)( kB)?", text)
    return None if found is None else int(found[1]) * (1024 if found[2] else 1)


def format_size(size: int) -> str:
    """A size in words."""
    return f"{size / 1e6:.0f} MB" if 1e6 <= size < 1e9 else f"{size / 1e9:.1f} GB"


# ---- tables --------------------------------------------------------------------------------------
SEPARATORS = ";\t,|"
_PLAIN_INTEGER = re.compile(r"0|-?[1-9][0-9]*")
_WITH_UNIT = re.compile(
    r"([-+]?[0-9]+(?:\.[0-9]*)?(?:[eE][-+]?[0-9]+)?)\s*([num\u00b5\u03bc]?s(?:ec(?:ond)?s?)?)?"
)
_MINUTES = re.compile(r"(?:([0-9]+)h)?([0-9]+)m([0-9]+(?:\.[0-9]+)?)s")  # as Go prints them
# After a blank or a sign, so that `times` tells nothing; `min` would rather be the least than
# minutes.
_UNIT_OF_NAME = re.compile(
    r"(?:^|[\s_(\[/,.:-])(?:(?P<ns>n|nano)|(?P<us>u|micro)|(?P<ms>m|milli))?s(?:ec(?:ond)?s?)?[)\].]*$"
)
_BARS = "|\u2502\u2503\u2551"
_RULE = re.compile(
    r"(?m)^(?=.*(?:[-=\u2500\u2501\u2550]{3}|\|[ :]*-+[ :]*\|))[-=+|: \t\u2500-\u257f]+$"
)
_FOOTER = re.compile(r"(?m)^(?:\(\d+ \w+\)|\d+ rows? in set.*|\[\d+ rows x \d+ columns\]) *$")
_DAY_AND_TIME = re.compile(r"(?<=\d{4}-\d\d-\d\d) (?=\d\d:\d\d)")
_DECIMAL_COMMA = re.compile(r"(-?[0-9]+),([0-9]+)(\s*[^\W\d_]*)")


def strip_table_borders(text: str) -> str:
    """A table as psql, MySQL, SQLite, Markdown or pandas print it, with tabs between its cells, and
    each line where it was. Other text stays as it is."""
    head = re.sub(r"(?m)^\s*#.*", "", text[:4000])
    has_rule = bool(_RULE.search(head))
    head = _RULE.sub("", head)
    first = next(filter(str.strip, head.split("\n")), "")
    has_signs = any(sign in head for sign in SEPARATORS)
    if not has_rule and (has_signs or "  " not in first.strip()):
        return text
    text = _FOOTER.sub("", _RULE.sub("", text))
    if any(bar in first for bar in _BARS):
        text = re.sub(f"[{_BARS}]", "\t", text)
        return re.sub(r"(?m)^ *\t|\t *$", "", text) if first.lstrip()[0] in _BARS else text
    if any(sign in first for sign in SEPARATORS):
        return text
    return _aligned(_DAY_AND_TIME.sub("T", text).split("\n")) or text


def _aligned(lines: Sequence[str]) -> str:
    """Lines whose cells stand below one another, with tabs between those; "" where they do not."""
    filled = [line for line in lines if line.strip() and not line.startswith("#")]
    used = 0  # a bit for each place at which some line has a sign
    for pattern in {re.sub("[^ ]", "1", line).replace(" ", "0") for line in filled}:
        used |= int(pattern[::-1], 2)
    spans = [column.span() for column in re.finditer("1+", f"{used:b}"[::-1])]
    if len(spans) < 2 or not all(filled[0][begin:end].strip() for begin, end in spans[1:]):
        return ""
    if any("  " in filled[0][begin:end].strip() for begin, end in spans):
        return ""
    return "\n".join(
        re.sub(" {2,}", "\t", line)
        if line.startswith("#")
        else "\t".join(line[begin:end].strip() for begin, end in spans)
        for line in lines
    )


def has_decimal_commas(cells: Iterable[Any]) -> bool:
    """Whether 0,5 is a half among these cells. Where 1,234 is the only kind of comma it may be a
    thousand and more."""
    found = (_DECIMAL_COMMA.fullmatch(cell) for cell in cells if cell.__class__ is str)
    return any(
        len(one[2]) != 3 or len(whole := one[1].lstrip("-")) > 3 or whole == "0"
        for one in found
        if one
    )


def replace_decimal_comma(cell: Any) -> Any:
    """A cell with a decimal point in place of its decimal comma."""
    is_number = cell.__class__ is str and _DECIMAL_COMMA.fullmatch(cell)
    return cell.replace(",", ".") if is_number else cell


def separator_of(lines: Sequence[str]) -> str:
    """What stands between the columns of a table: the sign that all its first lines have; "" where
    there is none."""
    first = lines[:20]
    shared = {one: min((line.count(one) for line in first), default=0) for one in SEPARATORS}
    some = {one: sum(one in line for line in first) for one in SEPARATORS}
    best = max(SEPARATORS, key=lambda one: (shared[one] > 0, some[one], shared[one]))
    return best if some[best] else ""


def is_title(cells: Sequence[str], below: Sequence[str]) -> bool:
    """Whether a line is a title above the names of the columns: it fills its first cell alone. An
    index without a name, as pandas writes one, leaves just that cell empty."""
    return bool(cells) and bool(cells[0]) and not any(cells[1:]) and sum(map(bool, below)) > 1


def coerce_integer(value: Any) -> Any:
    """Whole numbers as integers: `10.0` and `"10"`, as tools write a column with gaps or large
    numbers; all else as it is."""
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, str) and _PLAIN_INTEGER.fullmatch(value):
        return int(value)
    return value


def split_unit(cell: Any) -> tuple[float | None, str]:
    """The number of a cell and the unit that it has: `182.5 ms`, `14ms`, `1m2.5s`, `0.2`; None
    where it is no number."""
    if isinstance(cell, (int, float)) and not isinstance(cell, bool):
        return float(cell), ""
    if isinstance(cell, str) and (long := _MINUTES.fullmatch(cell.strip())):
        hours, minutes, seconds = (float(part or 0) for part in long.groups())
        return 3600 * hours + 60 * minutes + seconds, "s"
    match = _WITH_UNIT.fullmatch(cell.strip()) if isinstance(cell, str) else None
    return (float(match[1]), unit_in(match[2] or "")) if match else (None, "")


def normalize_column_name(name: str) -> str:
    """A column's name in small letters, its words apart: `rttMs` is rtt_ms, and so is `rtt (ms)` as
    far as a unit goes."""
    # both letters that look like a mu
    return re.sub("[\u00b5\u03bc]", "u", re.sub("(?<=[a-z])(?=[A-Z])", "_", name)).strip().lower()


@lru_cache(maxsize=1024)
def unit_in(name: str) -> str:
    """The unit that a column's name tells: ns, us, ms or s; "" where it tells none."""
    found = _UNIT_OF_NAME.search(normalize_column_name(name))
    if found is None:
        return ""
    return next((unit for unit, said in found.groupdict().items() if said), "s")


def bare_column_name(name: str) -> str:
    """The name of a column by its letters alone: `Start time (ms)` is starttime."""
    words = normalize_column_name(name)
    found = _UNIT_OF_NAME.search(words)
    return re.sub(r"[\W_]", "", words[: found.start()] if found and found.start() else words)


def escape_formula(text: str) -> str:
    """Put an apostrophe before text that a spreadsheet would otherwise evaluate as a formula."""
    return f"'{text}" if re.match(FORMULA_START, text) else text


def format_csv(rows: Iterable[Iterable[object]]) -> str:
    """Return rows as CSV in which text stays text when a spreadsheet opens the file.

    >>> format_csv([("=1+1", -2)])
    "'=1+1,-2\\n"
    """
    text = StringIO()
    csv.writer(text, lineterminator="\n").writerows(
        [escape_formula(cell) if isinstance(cell, str) else cell for cell in row] for row in rows
    )
    return text.getvalue()
