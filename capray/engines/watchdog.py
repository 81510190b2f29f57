"""A policy that never ends must end its own trial only.

Decides: when a trial is going nowhere: so much processor time of its thread, and no virtual time
passed.
May not know: policies, Ray. Processor time and not the wall's: a machine that is busy, or was
asleep, is no fault of the policy's. A thread beside the trial's raises the error within it
(PyThreadState_SetAsyncExc, CPython), so that any loop in Python ends, in a handler or of timers
that are due at once. macOS does not tell one thread's time to another: there it is the process's.
"""

from __future__ import annotations

import ctypes
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

LIMIT_S = 60.0  # of processor time; a window takes milliseconds
LOOK_EVERY_S = 1.0


class NeverEnds(Exception):
    """The trial used up its processor time without virtual time passing: a handler that loops, or
    timers that are due at once for ever."""


def thread_cpu_time_s(thread: int) -> float:
    """The processor time of a thread, in seconds; of the whole process where the system tells no
    more."""
    if not hasattr(time, "pthread_getcpuclockid"):
        return time.process_time()
    return time.clock_gettime(time.pthread_getcpuclockid(thread))


def _nothing() -> object:
    """No progress is looked at."""
    return None


class Watchdog:
    """Watches the thread that calls `begin`, until it calls `end`."""

    def __init__(
        self, limit_s: float | None = None, progress: Callable[[], object] = _nothing
    ) -> None:
        """`progress`: what changes as virtual time passes; the limit begins anew when it does."""
        self.limit_s = LIMIT_S if limit_s is None else limit_s
        self.progress = progress
        self.thread: int | None = None
        self.began = 0.0
        self.seen: object = None
        self.closed = threading.Event()
        self.lock = threading.Lock()
        threading.Thread(target=self._watch, daemon=True).start()

    def begin(self) -> None:
        """What follows, in this thread, is watched."""
        self.began = thread_cpu_time_s(threading.get_ident())
        self.thread = threading.get_ident()

    def end(self) -> None:
        """It has ended.  Should the error be on its way already, it is raised here."""
        with self.lock:
            self.thread = None

    def __enter__(self) -> None:
        self.begin()

    def __exit__(self, *_: object) -> None:
        self.end()

    def close(self) -> None:
        """No more watching."""
        self.closed.set()

    def _watch(self) -> None:
        while not self.closed.wait(min(LOOK_EVERY_S, self.limit_s)):
            with self.lock:
                thread = self.thread
                if thread is None:
                    continue
                used = thread_cpu_time_s(thread)
                seen = self.progress()
                if seen != self.seen:
                    self.seen, self.began = seen, used
                elif used - self.began > self.limit_s:
                    # a round of the actors has windows of many trials: the next that never ends is
                    # ended too
                    self.began = used
                    ctypes.pythonapi.PyThreadState_SetAsyncExc(
                        ctypes.c_ulong(thread), ctypes.py_object(NeverEnds)
                    )


# Where there are no threads, as in a browser, this is told what to watch in place of a Watchdog.
without_threads: Callable[[Callable[[], object]], None] | None = None
_idle: list[Watchdog] = []  # a thread takes as long to start as a short trial does to run
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_idle.clear)  # threads do not go along


@contextmanager
def watch_for_stall(progress: Callable[[], object]) -> Iterator[None]:
    """What is done within is watched (see Watchdog)."""
    if without_threads is not None:
        without_threads(progress)
        yield
        return
    dog = _idle.pop() if _idle else Watchdog()
    dog.limit_s, dog.progress = LIMIT_S, progress
    dog.begin()
    try:
        yield
    finally:
        dog.end()
        dog.progress = _nothing
        _idle.append(dog)
