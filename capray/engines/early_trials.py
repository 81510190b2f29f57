"""Run a sweep's first trials in forked child processes, before Ray is up.

Starting Ray takes several seconds and half of a small machine, which would delay the first figure.
So one child per CPU runs trials at once. Ray starts when every point has its first result, or after
`MOST_S`. The children are killed as soon as Ray is up, and the caller reruns any trial that they
left unfinished. The children are forked only on Linux.

A child takes a whole family of trials at a time, and simulates their common beginning only once
(`shared_prefix.py`).
"""

from __future__ import annotations

import multiprocessing
import os
import signal
import struct
import sys
import time
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection
from pickle import UnpicklingError
from queue import Empty, SimpleQueue
from tempfile import TemporaryFile
from threading import Thread

from capray.engines.shared_prefix import group_families, run_family
from capray.engines.trial_jobs import Ending, Job, Then, relax_gc

LATER = 10  # The children's niceness, which gives Ray's start priority.
# Ray starts after this many seconds even if some points have no result yet. The first seed of the
# built-in sweep must fit well within this time, because Ray's start would delay its figure.
MOST_S = 60.0
# Families are split so that each CPU gets at least this many, because a family runs on one CPU.
FAMILIES_A_CPU = 2
NUMBER = struct.Struct("I")
Pipe = tuple[Connection, Connection]  # The end for reading and the end for writing.


def run_while_ray_starts(
    jobs: list[Job], then: Then | None, start: Callable[[], object]
) -> Iterator[Ending]:
    """Run `jobs` in child processes, and yield each result that is ready before Ray.

    The jobs start in order, except that a job starts with the first job of its family. `start`
    starts Ray. It is called when the jobs of the first seed have finished or after `MOST_S`, unless
    no job is left. No job runs here if there are no more jobs than CPUs, or without `then`, because
    whole records are too large to send to the parent.
    """
    count = len(os.sched_getaffinity(0)) if sys.platform == "linux" else 0
    if then is None or len(jobs) <= count:
        start()
        return
    first, left = {key for key, _, seed in jobs if seed == jobs[0][2]}, len(jobs)
    families = group_families(jobs, max(1, len(first) // (FAMILIES_A_CPU * count)))
    ended: SimpleQueue[Ending] = SimpleQueue()
    context, latest = multiprocessing.get_context("fork"), time.monotonic() + MOST_S
    # The children share this file's position, so each family's number is read only once.
    with TemporaryFile(buffering=0) as numbers:
        numbers.write(b"".join(map(NUMBER.pack, range(len(families)))))
        numbers.seek(0)
        pipes = [context.Pipe(duplex=False) for _ in range(count)]
        children = [
            context.Process(
                target=_work, args=(families, then, numbers.fileno(), at, pipes), daemon=True
            )
            for at in range(count)
        ]
        readers = [Thread(target=_read, args=(near, ended), daemon=True) for near, _ in pipes]
        try:
            for child in children:
                child.start()
            for reader in readers:  # Threads start last, because forking with threads is unsafe.
                reader.start()
            for _, far in pipes:
                far.close()
            while (
                first and time.monotonic() < latest and any(child.is_alive() for child in children)
            ):
                try:
                    ending = ended.get(timeout=0.1)
                except Empty:
                    continue
                first.discard(ending[0])
                left -= 1
                yield ending
            if left:
                start()
        finally:
            for child in children:
                if child.pid is not None:  # A child without a pid was never started.
                    child.kill()
                    child.join()
    for reader in readers:
        reader.join()
    while not ended.empty():
        yield ended.get()


def _work(families: list[list[Job]], then: Then, numbers: int, at: int, pipes: list[Pipe]) -> None:
    """Run families in child number `at` until none is left, and send each result to the parent."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # With these ends open, a child would block forever after its parent's death.
    for near, _ in pipes:
        near.close()
    results = pipes[at][1]
    null_device = os.open(os.devnull, os.O_RDWR)
    for stream in (0, 1, 2):  # A policy's own output is hidden, as in a Ray task.
        os.dup2(null_device, stream)
    os.nice(LATER)
    relax_gc()
    while number := os.read(numbers, NUMBER.size):
        for ending in run_family(families[NUMBER.unpack(number)[0]], then):
            results.send(ending)


def _read(results: Connection, ended: SimpleQueue[Ending]) -> None:
    """Put the results that one child sends into the queue `ended`, until the child exits."""
    try:
        while True:
            ended.put(results.recv())
    # The child has exited, perhaps in the middle of a message.
    except (EOFError, OSError, UnpicklingError):
        results.close()
