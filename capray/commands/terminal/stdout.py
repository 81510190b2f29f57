"""Standard output for a command's answers alone.

Decides: what is an answer, and goes to standard output, and what is a report beside it.
May not know: commands.

A reader who has seen enough (`capray check *.jsonl | head -1`) is no error, and the status stays
the answer's: a command that judges goes on without a reader, any other ends there, with 0.
"""

from __future__ import annotations

import io
import os
import sys
import threading
from collections.abc import Sequence

JUDGES = {"check", "compare", "reproduce"}


class MainThreadStdout(io.TextIOBase):
    """Standard output for this thread's answers alone. Ray prints what its machines report (a node
    that died) from threads of its own, to standard output: that goes to standard error."""

    def __init__(self) -> None:
        self.out, self.err, self.thread = sys.stdout, sys.stderr, threading.get_ident()

    def write(self, text: str) -> int:
        if threading.get_ident() != self.thread:
            return self.err.write(text)
        try:
            return self.out.write(text)
        except BrokenPipeError:
            handle_closed_stdout()
            return len(text)

    def flush(self) -> None:
        try:
            self.out.flush()
        except BrokenPipeError:
            handle_closed_stdout()

    def isatty(self) -> bool:
        return self.out.isatty()

    def fileno(self) -> int:
        return self.out.fileno()

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return self.out.encoding


def print_table(lines: Sequence[Sequence[str]]) -> None:
    """Print lines of cells, each column as wide as its longest."""
    widths = [max(map(len, column)) for column in zip(*lines)]
    for line in lines:
        print("  ".join(cell.ljust(width) for cell, width in zip(line, widths)).rstrip())


def handle_closed_stdout() -> None:
    """Go on, or end, now that the reader of standard output has closed it."""
    if len(sys.argv) < 2 or sys.argv[1] not in JUDGES:
        os._exit(0)
    # what is still in Python's buffer, and what follows, goes nowhere
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, sys.__stdout__.fileno() if sys.__stdout__ else 1)
    os.close(nowhere)
