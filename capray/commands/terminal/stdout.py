"""Standard output for commands, protected from Ray's messages and from closed pipes.

A reader that closes the pipe early, as in `capray check *.jsonl | head -1`, is not an error. The
commands `check`, `compare` and `reproduce` then continue without output, so that their exit code
still gives the verdict. Any other command exits with 0 at once.
"""

from __future__ import annotations

import errno
import io
import os
import sys
import threading
from collections.abc import Sequence

from capray.common.display_table import DisplayTable

# The commands whose exit code is a verdict, which a closed pipe must not turn into 0.
JUDGES = {"check", "compare", "course", "reproduce", "run", "search"}


class MainThreadStdout(io.TextIOBase):
    """A replacement for `sys.stdout` that sends the output of other threads to standard error.

    Ray prints events such as a dead node to standard output from its own threads, which would
    corrupt the output of `--json`.
    """

    def __init__(self) -> None:
        self.out, self.err, self.thread = sys.stdout, sys.stderr, threading.get_ident()

    def write(self, text: str) -> int:
        if threading.get_ident() != self.thread:
            return self.err.write(text)
        try:
            return self.out.write(text)
        except OSError as error:
            if not _is_closed_pipe(error):
                raise
            handle_closed_stdout()
            return len(text)

    def flush(self) -> None:
        try:
            self.out.flush()
        except OSError as error:
            if not _is_closed_pipe(error):
                raise
            handle_closed_stdout()

    def isatty(self) -> bool:
        return self.out.isatty()

    def fileno(self) -> int:
        return self.out.fileno()

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return self.out.encoding


def _is_closed_pipe(error: OSError) -> bool:
    """Return whether a write failed because the reader is gone, which Windows reports as EINVAL."""
    is_windows_form = sys.platform == "win32" and error.errno == errno.EINVAL
    return is_windows_form or isinstance(error, BrokenPipeError)


def print_table(lines: Sequence[Sequence[str]]) -> None:
    """Print rows of cells as left-aligned columns."""
    for line in DisplayTable(lines).text_lines():
        print(line)


def handle_closed_stdout() -> None:
    """Exit with 0 after a broken pipe, or discard further output if the command is in `JUDGES`."""
    if len(sys.argv) < 2 or sys.argv[1] not in JUDGES:
        os._exit(0)
    # Send the buffered output and all later output to the null device.
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, sys.__stdout__.fileno() if sys.__stdout__ else 1)
    os.close(nowhere)
