"""Describe the progress of a sweep, and show it in one line in a notebook or on a terminal.

A sweep reports to one `ProgressObserver`. The command line extends the default line with a live
report and with plain lines for a log.
"""

import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.common.this_machine import line_eraser

BAR = 10  # the width of the progress bar in characters


# It receives the first five fields of `Progress`.
type ProgressFunction = Callable[[int, int, int, Row | None, int], object]


class Progress(NamedTuple):
    """The state of a running sweep."""

    done: int  # The stored trials.
    total: int  # The trials that have been planned so far.
    messages: int = 0  # The simulated messages of this run.
    newest: Row | None = None  # The latest row, {} after a failure, or None when a stage begins.
    failed: int = 0
    reused: int = 0  # The stored trials that come from an earlier run.
    cost_done: float = 0.0  # The estimated cost of this run's work so far, or 0 if unknown.
    cost_total: float = 0.0

    @property
    def ended(self) -> int:
        """The trials that are stored or have failed."""
        return self.done + self.failed


class ProgressObserver:
    """Receives everything that a running sweep has to show. This base class shows nothing."""

    def show(self, progress: Progress) -> None:
        """Show the state of the sweep, at the start of a stage and after each trial."""

    def begin_rerun(self) -> None:
        """Note that the coming rows will not appear in the results directory until the last one."""

    def show_status(self, status: str) -> None:
        """Show how many CPUs of the Ray cluster are in use, or what the sweep is waiting for."""


SILENT = ProgressObserver()


class _FunctionObserver(ProgressObserver):
    def __init__(self, function: ProgressFunction) -> None:
        self.function = function

    def show(self, progress: Progress) -> None:
        self.function(*progress[:5])


class ProgressLine(ProgressObserver):
    """Describes a sweep's finished and failed trials, remaining time and CPUs in one line."""

    def __init__(self, write: Callable[[str], object]) -> None:
        """Create the line. The function `write` replaces the line that the user sees."""
        self.write = write
        self.began = time.monotonic()
        self.untimed = Progress(0, 0)  # The state at `began`, which is this run's first result.
        self.fraction_done = 0.0
        self.counts = ""
        self.cluster_status = ""
        self.message_count = ""

    def show(self, progress: Progress) -> None:
        if self.untimed.ended <= progress.reused:  # The start of Ray and its actors must not count.
            self.untimed = progress
            self.began = time.monotonic()
        total = progress.total
        # The first few trials are too few for an estimate of the remaining time.
        enough = min(100.0, max(total / 20, min(10.0, total / 2)))
        # A narrow terminal cuts off the end of the line.
        parts = [format_trial_counts(progress)]
        if progress.ended > self.untimed.ended and progress.ended - progress.reused >= enough:
            parts.append(f"{format_time_left(self._estimate_seconds_left(progress))} left")
        self.fraction_done = progress.done / max(1, total)
        self.counts = ", ".join(parts)
        self.message_count = (
            f"{progress.messages / 1e6:.2f} M messages" if progress.messages else ""
        )
        self._draw(is_last=progress.ended == total)

    def _estimate_seconds_left(self, progress: Progress) -> float:
        """Scale the time spent so far by the trials' estimated costs, or else by their number."""
        spent = time.monotonic() - self.began
        trials_left = progress.total - progress.ended
        cost_left = progress.cost_total - progress.cost_done
        timed_cost = progress.cost_done - self.untimed.cost_done
        if trials_left and cost_left > 0 and timed_cost > 0:
            return spent * cost_left / timed_cost
        return spent * trials_left / (progress.ended - self.untimed.ended)

    def show_status(self, status: str) -> None:
        self.cluster_status = status
        self._draw(is_last=False)

    @property
    def text(self) -> str:
        """The line without its progress bar."""
        return ", ".join(filter(None, (self.counts, self.cluster_status, self.message_count)))

    def _draw(self, is_last: bool) -> None:
        self.write(f"[{'#' * int(BAR * self.fraction_done):{BAR}}] {self.text}")


def format_trial_counts(progress: Progress) -> str:
    """Format the numbers of stored and failed trials, for example as `7/8 trials, 1 FAILED`."""
    counts = f"{progress.done}/{progress.total} {'trial' if progress.total == 1 else 'trials'}"
    return f"{counts}, {progress.failed} FAILED" if progress.failed else counts


def format_time_left(seconds: float) -> str:
    """Format a remaining time, for example as `40 s`, `3 min 20 s` or `2 h 5 min`."""
    whole = round(seconds)
    if whole < 60:
        return f"{whole} s"
    if whole < 3600:
        return f"{whole // 60} min {whole % 60} s"
    return f"{whole // 3600} h {whole % 3600 // 60} min"


@contextmanager
def observe(progress: ProgressFunction | ProgressObserver | None) -> Iterator[ProgressObserver]:
    """Yield the observer for a caller's argument `progress`, as a context manager.

    The default is a progress line, which is erased at the end. Without a notebook or a terminal,
    nothing is shown, so that logs stay clean.
    """
    if progress is not None:
        yield progress if isinstance(progress, ProgressObserver) else _FunctionObserver(progress)
    elif write := _find_display():
        try:
            yield ProgressLine(write)
        finally:
            write("")
    else:
        yield SILENT


def _find_display() -> Callable[[str], None] | None:
    """Return a function that replaces the progress line, or None if nobody would see the line."""
    ipython = sys.modules.get("IPython")  # A notebook has already imported this package.
    if ipython is not None and hasattr(ipython.get_ipython(), "kernel"):
        return _NotebookOutput().write
    return _write_to_terminal if sys.stderr is not None and sys.stderr.isatty() else None


class _NotebookOutput:
    """An output of the running cell that is replaced in place."""

    def __init__(self) -> None:
        from IPython.display import display

        self.handle = display({"text/plain": ""}, raw=True, display_id=True)

    def write(self, line: str) -> None:
        self.handle.update({"text/plain": line}, raw=True)


def _write_to_terminal(line: str) -> None:
    width = shutil.get_terminal_size().columns - 1  # A wrapped line could not be overwritten.
    print(line_eraser(width) + line[:width], end="", file=sys.stderr, flush=True)
