"""Show the progress of a sweep in one line, in a notebook or on a terminal.

`run_sweep` uses this line by default. The command line extends it with a live report and with plain
lines for a log.
"""

import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from capray.common.plain_data import Row
from capray.common.this_machine import line_eraser

BAR = 10  # the width of the progress bar in characters


class ProgressLine:
    """Describes a sweep's finished and failed trials, remaining time and CPUs in one line."""

    def __init__(self, write: Callable[[str], object]) -> None:
        """Create the line. The function `write` replaces the line that the user sees."""
        self.write = write
        self.began = time.monotonic()
        self.first = -1  # the trials finished before this run, or -1 before the first call
        self.awaiting_actors = 0
        self.untimed = 0  # the trials that had ended at `began`, which is this run's first result
        # The estimated costs of the finished trials, of all trials, and of the untimed trials.
        self.cost_done = self.cost_total = self.cost_untimed = 0.0
        self.fraction_done = 0.0
        self.counts = ""
        self.cluster_status = ""
        self.message_count = ""

    def __call__(
        self, done: int, total: int, messages: int, newest: Row | None, failed: int = 0
    ) -> None:
        """Redraw the line for `done` finished and `failed` failed trials out of `total`.

        `messages` counts the simulated messages so far. `newest` is the latest trial's result row,
        or None at the start of a batch of trials.
        """
        if newest is None and self.first < 0:
            self.first = self.untimed = done + failed
        self.cost_done = (newest or {}).get("wall_cost_done", self.cost_done)
        self.cost_total = (newest or {}).get("wall_cost_total", self.cost_total)
        if self.untimed <= self.first:  # The start of Ray and its actors must not count.
            self.untimed = done + failed
            self.cost_untimed = self.cost_done
            self.began = time.monotonic()
        spent = time.monotonic() - self.began
        timed = done + failed - self.untimed
        self.awaiting_actors = (newest or {}).get("wall_awaiting_actors", self.awaiting_actors)
        # The first few trials are too few for an estimate of the remaining time.
        enough = min(100.0, max(total / 20, min(10.0, total / 2)))
        # A narrow terminal cuts off the end of the line.
        parts = [f"{done}/{total} {'trial' if total == 1 else 'trials'}"]
        if failed:
            parts.append(f"{failed} FAILED")
        if self.awaiting_actors:  # These trials take longest, so no estimate would hold.
            parts.append(f"{self.awaiting_actors} left to repeat as a check")
        elif timed > 0 and done + failed - self.first >= enough:
            work_left = self._work_left_per_timed_work(total - done - failed, timed)
            parts.append(f"{format_time_left(spent * work_left)} left")
        self.fraction_done = done / max(1, total)
        self.counts = ", ".join(parts)
        self.message_count = f"{messages / 1e6:.2f} M messages" if messages else ""
        self._show(is_last=done + failed == total and not self.awaiting_actors)

    def _work_left_per_timed_work(self, trials_left: int, timed_trials: int) -> float:
        """Return the factor by which to multiply the time spent so far to estimate the time left.

        The factor is the estimated cost of the remaining trials divided by that of the trials timed
        so far. If the costs are unknown, it is `trials_left / timed_trials`.
        """
        cost_left = self.cost_total - self.cost_done
        timed_cost = self.cost_done - self.cost_untimed
        if trials_left and cost_left > 0 and timed_cost > 0:
            return cost_left / timed_cost
        return trials_left / timed_trials

    def show_status(self, status: str) -> None:
        """Show how many CPUs of the Ray cluster are in use, or what the sweep is waiting for."""
        self.cluster_status = status
        self._show(is_last=False)

    @property
    def text(self) -> str:
        """The line without its progress bar."""
        return ", ".join(filter(None, (self.counts, self.cluster_status, self.message_count)))

    def _show(self, is_last: bool) -> None:
        self.write(f"[{'#' * int(BAR * self.fraction_done):{BAR}}] {self.text}")


def format_time_left(seconds: float) -> str:
    """Format a remaining time, for example as `40 s`, `3 min 20 s` or `2 h 5 min`."""
    whole = round(seconds)
    if whole < 60:
        return f"{whole} s"
    if whole < 3600:
        return f"{whole // 60} min {whole % 60} s"
    return f"{whole // 3600} h {whole % 3600 // 60} min"


@contextmanager
def progress_or_default(
    progress: Callable[..., None] | None,
) -> Iterator[Callable[..., None] | None]:
    """Yield the function with which a sweep reports its progress, as a context manager.

    This is `progress` if the caller has given one. Otherwise it is a progress line, which is erased
    at the end. Without a notebook or terminal to show that line, None is yielded, so that logs stay
    clean.
    """
    if progress is not None or (write := _find_display()) is None:
        yield progress
        return
    try:
        yield ProgressLine(write)
    finally:
        write("")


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
