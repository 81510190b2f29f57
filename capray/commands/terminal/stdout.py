"""The output streams of commands, protected from Ray's messages and from closed pipes.

A reader that closes the pipe early, as in `capray check *.jsonl | head -1`, is not an error. The
command discards that stream's output and finishes its work, so that neither its exit code nor its
files depend on the reader.
"""

import io
import os
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from capray.common.atomic_write import is_closed_pipe
from capray.common.display_table import DisplayTable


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
        return self.out.write(text)

    def flush(self) -> None:
        self.out.flush()

    def close(self) -> None:
        """Do not flush at garbage collection, when the stream's owner may have closed it."""

    def isatty(self) -> bool:
        return self.out.isatty()

    def fileno(self) -> int:
        return self.out.fileno()

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return self.out.encoding


class _OutputPipe(io.FileIO):
    """An output descriptor that leads to the null device once its reader has gone."""

    def write(self, data: Any) -> int:
        try:
            return super().write(data)
        except OSError as error:
            if not is_closed_pipe(error):
                raise
        _redirect_to_null_device(self.fileno())  # Child processes then inherit no broken pipe.
        return len(data)


def _redirect_to_null_device(descriptor: int) -> None:
    with open(os.devnull, "wb") as nowhere:
        os.dup2(nowhere.fileno(), descriptor)


def flush_stdout() -> None:
    """Write the rest of a command's output, or raise OSError, for example if the disk is full.

    After an error, the rest is discarded. Python would otherwise try again at its exit, print a
    traceback and change the exit code.
    """
    try:
        sys.stdout.flush()
    except OSError:
        _redirect_to_null_device(sys.stdout.fileno())
        raise


def outlive_closed_streams() -> None:
    """Make standard output and standard error discard the text that nobody can read.

    The change lasts until the process ends, because a script prints more after its sweep. A terminal
    is left alone, and so is a stream that the caller has replaced.
    """
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        if stream is None:  # The shell has closed the descriptor, as with `>&-`.
            setattr(sys, name, open(os.devnull, "w", encoding="utf-8"))  # noqa: SIM115
        elif stream is getattr(sys, f"__{name}__") and not stream.isatty():
            pipe = io.BufferedWriter(_OutputPipe(stream.fileno(), "w", closefd=False))
            by_line = stream.line_buffering or stream.write_through
            text = io.TextIOWrapper(pipe, stream.encoding, stream.errors, line_buffering=by_line)
            with suppress(OSError):
                stream.flush()
            setattr(sys, name, text)


def print_table(lines: Sequence[Sequence[str]]) -> None:
    """Print rows of cells as left-aligned columns."""
    for line in DisplayTable(lines).text_lines():
        print(line)
