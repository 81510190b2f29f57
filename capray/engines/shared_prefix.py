"""Simulate the common beginning of trials that differ only in their partition's duration once.

Such trials form a family. The trial with the longest partition runs in the calling process. Just
before a shorter partition would heal, `os.fork` copies the process, and the copy finishes the
shorter trial (`simulation/shorten_partition.py`) and sends back its record. A fork copies any state
that a policy may hold, whereas `copy.deepcopy` would share closures and fail on generators.

Only the worker processes of `early_trials.py` call `run_family`, which requires Linux, because Ray's
workers and the user's own process cannot safely fork. The actors get less from a family, because
each trial's nodes must still run the common prefix (`simulation/host_turn_scheduler.py`).
"""

from __future__ import annotations

import ctypes
import gc
import os
import signal
from collections.abc import Hashable, Iterator
from contextlib import suppress

import msgspec

from capray.engines.trial_jobs import Ending, Job, Then, apply_postprocess, attempt_trial
from capray.engines.watchdog import watch_for_stall
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.shorten_partition import heal_time_us, prefix_key, shorten_partition
from capray.simulation.trial import Trial

PR_SET_PDEATHSIG = 1  # The option of prctl(2) that sends a process a signal when its parent dies.


def group_families(jobs: list[Job], largest: int) -> list[list[Job]]:
    """Divide `jobs` into families of at most `largest` jobs, in the order of their first jobs."""
    families: list[list[Job]] = []
    growing: dict[Hashable, list[Job]] = {}
    keys: dict[int, Hashable] = {}  # The seeds of a point share one scenario object.
    for job in jobs:
        _, scenario, seed = job
        if id(scenario) not in keys:
            keys[id(scenario)] = prefix_key(scenario)
        key = keys[id(scenario)], seed
        if key[0] is None or key not in growing or len(growing[key]) == largest:
            growing[key] = []
            families.append(growing[key])
        growing[key].append(job)
    return families


def run_family(family: list[Job], then: Then) -> Iterator[Ending]:
    """Run the jobs of one family, and yield (key, outcome, 0) for each job like `run_local`."""
    left = {key: (scenario, seed) for key, scenario, seed in family}
    # A function with the method `whole` runs its trials itself (see `attempt_trial`).
    if len(family) > 1 and not hasattr(then, "whole"):
        # After an error, the remaining trials run from their beginning. Each of them then reports
        # its own error, or succeeds if the error lies in another trial's part of the simulation.
        with suppress(Exception, SystemExit):
            for key, record in _simulate_family(family):
                yield key, apply_postprocess(left[key][0], record, then), 0
                del left[key]
    for key, (scenario, seed) in left.items():
        yield key, attempt_trial(scenario, seed, then), 0


def _simulate_family(family: list[Job]) -> Iterator[tuple[int, Record]]:
    """Yield the key and the record of each job, from the shortest partition to the longest."""
    *others, (last_key, longest, seed) = sorted(family, key=lambda job: heal_time_us(job[1]))
    trial = Trial(longest, seed)
    for key, shorter, _ in others:
        _advance(trial, heal_time_us(shorter) - 1)
        yield key, _finish_in_fork(trial, shorter)
    _advance(trial, longest.end_us)
    yield last_key, trial.record()


def _advance(trial: Trial, until: int) -> None:
    with watch_for_stall(lambda: trial.now):
        trial.advance(until)


def _finish_in_fork(trial: Trial, shorter: Scenario) -> Record:
    """Finish a copy of `trial` as a trial of `shorter`, and return the copy's record.

    Raises msgspec.DecodeError if the copy fails. The copy computes no metrics, because a custom
    metric may use a library whose threads do not survive a fork.
    """
    read_end, write_end = os.pipe()
    with open(read_end, "rb") as reader, open(write_end, "wb") as writer:
        process = os.fork()
        if not process:
            try:
                # The worker is killed when Ray is up, and its copy must not go on simulating.
                ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
                reader.close()
                gc.freeze()  # Otherwise garbage collection would touch, and so copy, every page.
                shorten_partition(trial, shorter)
                _advance(trial, shorter.end_us)
                writer.write(msgspec.msgpack.encode(trial.record()))
                writer.flush()
            finally:
                os._exit(0)  # Skip the exit handlers that were inherited from the worker.
        writer.close()
        encoded = reader.read()
    os.waitpid(process, 0)
    return msgspec.msgpack.decode(encoded, type=Record)
