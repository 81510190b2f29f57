"""Line wrapping and the progress line for output to a terminal.

Commands simply call `print`. They run inside `fit_output_to_terminal`, which wraps long lines at
word boundaries and erases the progress line before other output. JSON, and all output to a file or
a pipe, is left unchanged.
"""

import io
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from typing import Any, TextIO

from capray.common.this_machine import has_posix_shell, line_eraser

USUAL = 80  # The width in columns if the terminal's width is unknown.
ROOM = 24  # A table's last cell wraps within its own column if that column is at least this wide.
_STYLE = re.compile(r"\033\[[0-9;?]*[A-Za-z]")
# Excludes table rows and sentences.
_COMMAND = re.compile(r" *capray [a-z]+ (?!.*\S  )(?!.*[.:]$)")
_PIECE = re.compile(  # Matches spaces followed by text that should stay on one line.
    r"""(\ *)(
        (?: `[^`]*`                                # a command within a sentence
          | capray(?:\ [^ ]*[^ ,.;:])+             # the same, up to a comma or a full stop
          | --[a-z-]+\ (?!-)                       # an option and its value
          | \d\ (?=(?:m?s|min|h|writes?|reads?)\b) # a number and its unit
          | [^ ]
        )+)""",
    re.VERBOSE,
)
_WORD = re.compile(r"( *)([^ ]+)")
_ARGUMENT = re.compile(r"""( *)((?:--[a-z-]+ (?!-)|'[^']*'|"[^"]*"|[^ ])+)""")


def columns(stream: Any = None) -> int:
    """Return the terminal width of `stream` (standard output by default), or $COLUMNS, or 80."""
    with suppress(OSError, ValueError):
        if width := os.get_terminal_size((stream or sys.stdout).fileno()).columns:
            return width
    setting = os.environ.get("COLUMNS", "")
    return int(setting) if setting.isdecimal() and int(setting) else USUAL


def wrap_line(line: str, width: int) -> list[str]:
    """Wrap a line at spaces to at most `width` columns, without splitting long words.

    An indented line keeps its indentation, a table row continues below its last cell, and a
    `capray` command is continued with backslashes.

    >>> wrap_line("  cut off for 20 s, no answer", 17)
    ['  cut off for', '  20 s, no answer']
    >>> wrap_line("capray run --policy redis --for 60s", 30)
    ['capray run --policy redis \\\\\\\\', '  --for 60s']
    """
    if _display_width(line) <= width:
        return [line]
    plain = _STYLE.sub("", line).rstrip()
    indent = len(plain) - len(plain.lstrip())
    if _COMMAND.match(plain):
        if not has_posix_shell():  # PowerShell and cmd.exe each continue a line in another way.
            return [line]
        *first, last = _fill_lines(_ARGUMENT.findall(line), width - 2, indent + 2)
        return [*(f"{part} \\" for part in first), last]
    if "  " in plain.lstrip():
        cell = _display_width(plain[: plain.rindex("  ") + 2])
        indent = cell if width - cell >= ROOM else indent + 4
    pieces = [
        piece
        for gap, whole in _PIECE.findall(line)
        for piece in (
            _WORD.findall(gap + whole) if _display_width(whole) > width - indent else [(gap, whole)]
        )
    ]
    return _fill_lines(pieces, width, indent)


def _fill_lines(pieces: list[tuple[str, str]], width: int, indent: int) -> list[str]:
    """Fill lines greedily with (leading spaces, text) pieces, and indent the continuation lines."""
    lines = [""]
    for gap, piece in pieces:
        if not _display_width(piece):  # An ANSI escape sequence takes no room.
            lines[-1] += piece
        elif _display_width(lines[-1] + gap + piece) > width and _display_width(lines[-1]):
            lines.append(" " * indent + piece)
        else:
            lines[-1] += gap + piece
    return lines


def _display_width(text: str) -> int:
    """Return the number of terminal columns that a text occupies, ignoring ANSI escapes."""
    plain = _STYLE.sub("", text)
    if plain.isascii():
        return len(plain)
    from rich.cells import cell_len  # Imported late, because Rich is slow to import.

    return cell_len(plain)


def show_progress_line(text: str) -> bool:
    """Replace the progress line on standard error with `text`, or erase it if `text` is empty.

    Returns False and writes nothing if standard error is not a terminal.
    """
    if not sys.stderr.isatty():
        return False
    out = sys.stderr.out if isinstance(sys.stderr, Terminal) else sys.stderr
    width = columns(out) - 1  # A wrapped line could not be overwritten completely.
    print(line_eraser(width) + wrap_line(text, width)[0][:width], end="", file=out, flush=True)
    Terminal.shows_progress = bool(text)
    return True


def print_wrapped(text: str) -> None:
    """Print lines of text wrapped at the terminal's width, also into a pipe such as `less`."""
    for line in text.split("\n"):
        print(*wrap_line(line, columns()), sep="\n")


class Terminal(io.TextIOBase):
    """A terminal stream that erases the progress line before writing, and wraps long lines."""

    shows_progress = False  # This is shared, because both streams write to the same terminal.

    def __init__(self, out: TextIO) -> None:
        self.out = out
        self.begun = ""  # The buffered start of an unfinished line.

    def write(self, text: str) -> int:
        *lines, self.begun = (self.begun + text).split("\n")
        for line in lines:
            is_json = line.startswith(('{"', "[{"))
            self._put("\n".join([line] if is_json else wrap_line(line, columns(self.out))) + "\n")
        return len(text)

    def flush(self) -> None:
        begun, self.begun = self.begun, ""
        if begun:
            self._put(begun)

    def _put(self, text: str) -> None:
        if Terminal.shows_progress:
            show_progress_line("")
        self.out.write(text)
        self.out.flush()

    def isatty(self) -> bool:
        return True

    def fileno(self) -> int:
        return self.out.fileno()

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return self.out.encoding


@contextmanager
def fit_output_to_terminal() -> Iterator[None]:
    """Wrap standard output and standard error in a `Terminal` if they are terminals."""
    streams: list[Any] = [
        Terminal(original) if original.isatty() else original
        for original in (sys.stdout, sys.stderr)
    ]
    with redirect_stdout(streams[0]), redirect_stderr(streams[1]):
        try:
            yield
        finally:
            if Terminal.shows_progress:
                show_progress_line("")
            for stream in streams:
                if isinstance(stream, Terminal):
                    stream.flush()
