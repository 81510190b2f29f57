"""Trials that run before Ray is up: its start takes seconds, and half of a machine.

Decides: which trials run then, and when Ray starts: when every point has its first answer, or after
MOST_S.
May not know: Ray.

Each processor has a child of this process. When Ray is up they are killed: a trial that one of them
was at is done anew there, as if nothing had been.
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

from capray.engines.trial_jobs import Ending, Job, Then, attempt_trial, relax_gc

LATER = 10  # how nice the children are: Ray's start comes first
MOST_S = 15.0  # then Ray starts, however many points there are
NUMBER = struct.Struct("I")
Pipe = tuple[Connection, Connection]  # to read, and to write


def run_while_ray_starts(
    jobs: list[Job], then: Then | None, start: Callable[[], object]
) -> Iterator[Ending]:
    """Do jobs in their order, and yield what became of each. When those of the first seed are done,
    call `start`, and go on until it is; not where no job is left."""
    count = len(os.sched_getaffinity(0)) if sys.platform == "linux" else 0
    if then is None or len(jobs) <= count:
        start()
        return
    first, left = {key for key, _, seed in jobs if seed == jobs[0][2]}, len(jobs)
    ended: SimpleQueue[Ending] = SimpleQueue()
    context, latest = multiprocessing.get_context("fork"), time.monotonic() + MOST_S
    with TemporaryFile(buffering=0) as numbers:  # of jobs: who reads one has the next
        numbers.write(b"".join(map(NUMBER.pack, range(len(jobs)))))
        numbers.seek(0)
        pipes = [context.Pipe(duplex=False) for _ in range(count)]
        children = [
            context.Process(
                target=_work, args=(jobs, then, numbers.fileno(), at, pipes), daemon=True
            )
            for at in range(count)
        ]
        readers = [Thread(target=_read, args=(near, ended), daemon=True) for near, _ in pipes]
        try:
            for child in children:
                child.start()
            for reader in readers:  # no child may be forked beside a thread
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
                if child.pid is not None:  # else it could not be started
                    child.kill()
                    child.join()
    for reader in readers:
        reader.join()
    while not ended.empty():
        yield ended.get()


def _work(jobs: list[Job], then: Then, numbers: int, at: int, pipes: list[Pipe]) -> None:
    """A child: do the next job that no other has, and tell what became of it."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    for near, _ in pipes:  # else it would wait for a reader for ever once its parent is gone
        near.close()
    told = pipes[at][1]
    nobody = os.open(os.devnull, os.O_RDWR)
    for stream in (0, 1, 2):  # as in a Ray task: what a policy prints is not shown
        os.dup2(nobody, stream)
    os.nice(LATER)
    relax_gc()
    while number := os.read(numbers, NUMBER.size):
        key, scenario, seed = jobs[NUMBER.unpack(number)[0]]
        told.send((key, attempt_trial(scenario, seed, then), 0))


def _read(told: Connection, ended: SimpleQueue[Ending]) -> None:
    """Take what a child tells, as long as it lives."""
    try:
        while True:
            ended.put(told.recv())
    except (EOFError, OSError, UnpicklingError):  # it was killed, perhaps as it told
        told.close()
