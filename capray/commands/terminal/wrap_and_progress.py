"""The lines of a terminal: how long ones are broken, and the one that says how far a command is.

Decides: where a line may be broken, and that progress is wiped before anything else is printed.
May not know: what lines say.

A command just prints. Within `fit_output_to_terminal`, which every command runs in, what goes to a
terminal is broken at words. What goes to a file or a pipe stays as it is, and so does JSON.
"""

from __future__ import annotations

import io
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from typing import Any, TextIO

USUAL = 80  # columns, where no terminal says how many
ROOM = 24  # columns that a table's last cell needs to go on below itself
WIPE = "\r\033[K"
_STYLE = re.compile(r"\033\[[0-9;?]*[A-Za-z]")
_COMMAND = re.compile(r" *capray [a-z]+ (?!.*\S  )(?!.*[.:]$)")  # no table's row, no sentence
_PIECE = re.compile(  # blanks, and what no line ends in if it can be helped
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
    """The width of the terminal that standard output, or `stream`, goes to; else what COLUMNS
    says, or USUAL."""
    with suppress(OSError, ValueError):
        if found := os.get_terminal_size((stream or sys.stdout).fileno()).columns:
            return found
    said = os.environ.get("COLUMNS", "")
    return int(said) if said.isdecimal() and int(said) else USUAL


def wrap_line(line: str, width: int) -> list[str]:
    """A line as lines of at most `width` columns, broken at blanks; a longer word stays whole.
    An indented line goes on as far in, a table's row below its last cell, and a line that is a
    command as a shell takes it.

    >>> wrap_line("  cut off for 20 s, no answer", 17)
    ['  cut off for', '  20 s, no answer']
    >>> wrap_line("capray run --policy redis --for 60s", 30)
    ['capray run --policy redis \\\\', '  --for 60s']
    """
    if _wide(line) <= width:
        return [line]
    plain = _STYLE.sub("", line).rstrip()
    indent = len(plain) - len(plain.lstrip())
    if _COMMAND.match(plain):
        *first, last = _filled(_ARGUMENT.findall(line), width - 2, indent + 2)
        return [*(f"{one} \\" for one in first), last]
    if "  " in plain.lstrip():
        cell = _wide(plain[: plain.rindex("  ") + 2])
        indent = cell if width - cell >= ROOM else indent + 4
    pieces = [
        piece
        for gap, whole in _PIECE.findall(line)
        for piece in (
            _WORD.findall(gap + whole) if _wide(whole) > width - indent else [(gap, whole)]
        )
    ]
    return _filled(pieces, width, indent)


def _filled(pieces: list[tuple[str, str]], width: int, indent: int) -> list[str]:
    """Lines of as many pieces, each after its blanks, as there is room for."""
    lines = [""]
    for gap, piece in pieces:
        if not _wide(piece):  # a style's end
            lines[-1] += piece
        elif _wide(lines[-1] + gap + piece) > width and _wide(lines[-1]):
            lines.append(" " * indent + piece)
        else:
            lines[-1] += gap + piece
    return lines


def _wide(text: str) -> int:
    """The columns that a text takes."""
    plain = _STYLE.sub("", text)
    if plain.isascii():
        return len(plain)
    from rich.cells import cell_len  # which takes time to import

    return cell_len(plain)


def show_progress_line(text: str) -> bool:
    """Say how far a command is, in place of what it said before; "" wipes it, and so does all that
    is printed next. Returns whether there is a terminal: elsewhere nothing is written."""
    if not sys.stderr.isatty():
        return False
    out = sys.stderr.out if isinstance(sys.stderr, Terminal) else sys.stderr
    width = columns(out) - 1  # of a line that wraps only the last part can be written over
    print(WIPE + wrap_line(text, width)[0][:width], end="", file=out, flush=True)
    Terminal.shows_progress = bool(text)
    return True


class Terminal(io.TextIOBase):
    """A stream to a terminal that wipes the progress and breaks long lines."""

    shows_progress = False  # of the one terminal that both streams go to

    def __init__(self, out: TextIO) -> None:
        self.out = out
        self.begun = ""  # a line whose end has not come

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
    """Within it all that is printed to a terminal goes through a `Terminal`."""
    streams: list[Any] = [
        Terminal(one) if one.isatty() else one for one in (sys.stdout, sys.stderr)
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
