"""Stop a trial whose policy loops forever, without stopping the other trials.

A trial is stuck if its thread uses `LIMIT_S` of CPU time while virtual time stands still. The
watchdog measures CPU time and not wall-clock time, because a busy or suspended machine is not the
policy's fault. A second thread raises `NeverEnds` inside the trial's thread with CPython's
PyThreadState_SetAsyncExc, which interrupts any loop in Python. macOS and Windows do not expose
another thread's CPU time, so the whole process's CPU time is used there.
"""

import ctypes
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

LIMIT_S = 60.0  # Seconds of CPU time. A normal window takes milliseconds.
CHECK_EVERY_S = 1.0


class NeverEnds(Exception):
    """The trial used up its CPU time without virtual time passing.

    The cause is a handler that loops forever, or timers that keep firing with no delay.
    """


def thread_cpu_time_s(thread: int) -> float:
    """Return the CPU seconds that the thread with the identifier `thread` has used.

    On systems without a CPU clock for each thread, such as Windows, return the CPU seconds of the
    whole process instead.
    """
    if sys.platform == "win32" or not hasattr(time, "pthread_getcpuclockid"):
        return time.process_time()
    return time.clock_gettime(time.pthread_getcpuclockid(thread))


def _constant_default_progress() -> object:
    """Return None. This is the default `progress` of a watchdog, and never signals progress."""
    return None


class Watchdog:
    """Raises `NeverEnds` in a thread that makes no progress between `begin` and `end`."""

    def __init__(
        self,
        limit_s: float | None = None,
        progress: Callable[[], object] = _constant_default_progress,
    ) -> None:
        """Start the watchdog's thread. Its timer restarts when `progress` returns a new value."""
        self.limit_s = LIMIT_S if limit_s is None else limit_s
        self.progress = progress
        self.thread: int | None = None
        self.cpu_s_at_progress = 0.0
        self.last_progress: object = None
        self.closed = threading.Event()
        self.lock = threading.Lock()
        threading.Thread(target=self._poll_and_interrupt_stalled_thread, daemon=True).start()

    def begin(self) -> None:
        """Start watching the calling thread."""
        self.cpu_s_at_progress = thread_cpu_time_s(threading.get_ident())
        self.thread = threading.get_ident()

    def end(self) -> None:
        """Stop watching the thread.

        If the watchdog has just detected a stall, this call may still raise `NeverEnds`.
        """
        with self.lock:
            self.thread = None

    def __enter__(self) -> None:
        self.begin()

    def __exit__(self, *_: object) -> None:
        self.end()

    def close(self) -> None:
        """End the watchdog's thread."""
        self.closed.set()

    def _poll_and_interrupt_stalled_thread(self) -> None:
        while not self.closed.wait(min(CHECK_EVERY_S, self.limit_s)):
            with self.lock:
                thread = self.thread
                if thread is None:
                    continue
                used = thread_cpu_time_s(thread)
                progress = self.progress()
                if progress != self.last_progress:
                    self.last_progress, self.cpu_s_at_progress = progress, used
                elif used - self.cpu_s_at_progress > self.limit_s:
                    # Restart the limit, because another trial in the same turn of a node actor may
                    # be stuck too.
                    self.cpu_s_at_progress = used
                    ctypes.pythonapi.PyThreadState_SetAsyncExc(
                        ctypes.c_ulong(thread), ctypes.py_object(NeverEnds)
                    )


# A platform without threads, such as a browser, sets this function to replace the Watchdog.
without_threads: Callable[[Callable[[], object]], None] | None = None
# Watchdogs are reused, because starting a thread costs as much as a short trial.
_idle_watchdogs: list[Watchdog] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_idle_watchdogs.clear)  # Threads do not survive a fork.


@contextmanager
def watch_for_stall(progress: Callable[[], object]) -> Iterator[None]:
    """Raise `NeverEnds` inside the `with` block if `progress` stops changing. See `Watchdog`."""
    if without_threads is not None:
        without_threads(progress)
        yield
        return
    watchdog = _idle_watchdogs.pop() if _idle_watchdogs else Watchdog()
    watchdog.limit_s, watchdog.progress = LIMIT_S, progress
    watchdog.begin()
    try:
        yield
    finally:
        watchdog.end()
        watchdog.progress = _constant_default_progress
        _idle_watchdogs.append(watchdog)
