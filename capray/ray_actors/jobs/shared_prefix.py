"""Speed up trials that differ only in their partition's duration, by sharing their beginning.

Such trials form a family, whose common beginning is simulated once. The trial with the longest
partition runs in the calling process. Just before a shorter partition would heal, `os.fork` copies
the process, and the copy finishes the shorter trial (`simulation/shorten_partition.py`) and sends
back its record. A fork copies any state that a policy may hold, whereas `copy.deepcopy` would share
closures and fail on generators.

Only the worker processes of `early_trials.py` and `process_pool.py` run a family this way, on
Linux. They have no connection to Ray, whose threads and sockets would not survive a fork in the
middle of a trial.
"""

import gc
import os
import sys
from collections.abc import Hashable, Iterable, Iterator
from contextlib import suppress

import msgspec

from capray.ray_actors.cluster.forking.launcher import die_with_parent
from capray.ray_actors.jobs.trial_jobs import (
    Job,
    JobResult,
    JobTuple,
    RunsWholeTrials,
    Then,
    apply_postprocess,
    as_jobs,
    run_trial_catching_failure,
)
from capray.ray_actors.jobs.watchdog import watch_for_stall
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.arrival_recorder import ArrivalRecorder, PredictedWindow, Prediction
from capray.simulation.shorten_partition import (
    heal_time_us,
    scenario_key_without_partition_duration,
    shorten_partition,
)
from capray.simulation.trial import Trial


def group_jobs_by_shared_prefix(jobs: Iterable[JobTuple], largest: int) -> list[list[Job]]:
    """Divide `jobs` into families of at most `largest` jobs, in the order of their first jobs."""
    families: list[list[Job]] = []
    growing: dict[Hashable, list[Job]] = {}
    keys: dict[int, Hashable] = {}  # The seeds of a point share one scenario object.
    for job in as_jobs(jobs):
        _, scenario, seed = job
        if id(scenario) not in keys:
            keys[id(scenario)] = scenario_key_without_partition_duration(scenario)
        key = keys[id(scenario)], seed
        if key[0] is None or key not in growing or len(growing[key]) == largest:
            growing[key] = []
            families.append(growing[key])
        growing[key].append(job)
    return families


def run_jobs_with_shared_prefix(
    family: list[Job], then: Then, predicts: bool = False
) -> Iterator[tuple[JobResult, Prediction]]:
    """Run the jobs of one family, and yield each result with the trial's predicted messages.

    The messages are recorded only if `predicts` is true. They speed up a second run of the trial on
    actors.
    """
    unfinished = {job.key: job for job in family}
    if len(family) > 1 and not isinstance(then, RunsWholeTrials):
        # After an error, the remaining trials run from their beginning. Each of them then reports
        # its own error, or succeeds if the error lies in another trial's part of the simulation.
        with suppress(Exception, SystemExit):
            for job, record, prediction in _simulate_jobs_with_shared_prefix(
                family, ArrivalRecorder(predicts)
            ):
                yield JobResult(job.key, apply_postprocess(job.scenario, record, then)), prediction
                del unfinished[job.key]
    for key, scenario, seed in unfinished.values():
        recorder = ArrivalRecorder(predicts)
        outcome = run_trial_catching_failure(scenario, seed, then, recorder=recorder)
        yield JobResult(key, outcome), recorder.prediction


def _simulate_jobs_with_shared_prefix(
    family: list[Job], recorder: ArrivalRecorder
) -> Iterator[tuple[Job, Record, Prediction]]:
    """Simulate a family's trials, and yield each job with its record and predicted messages.

    The common beginning is simulated only once. The jobs are yielded in the order in which their
    partitions heal.
    """
    *shorter_jobs, longest = sorted(family, key=lambda job: heal_time_us(job.scenario))
    trial = Trial(longest.scenario, longest.seed)
    trial.skip_unobserved_syncs()
    for job in shorter_jobs:
        # The partition ends before any other event of its instant, so the fork must come earlier.
        _advance_trial_with_watchdog(trial, heal_time_us(job.scenario) - 1, recorder)
        yield job, *_finish_shorter_trial_in_fork(trial, job.scenario, recorder)
    _finish_trial_with_watchdog(trial, recorder)
    yield longest, trial.build_record(), recorder.prediction


def _advance_trial_with_watchdog(trial: Trial, until: int, recorder: ArrivalRecorder) -> None:
    with watch_for_stall(lambda: trial.now):
        recorder.advance(trial, until)


def _finish_trial_with_watchdog(trial: Trial, recorder: ArrivalRecorder) -> None:
    with watch_for_stall(lambda: trial.now):
        recorder.run_to_end(trial)


def _finish_shorter_trial_in_fork(
    trial: Trial, shorter: Scenario, recorder: ArrivalRecorder
) -> tuple[Record, Prediction]:
    """Fork this process, and let the child finish `trial` with the scenario `shorter`.

    That scenario's partition heals earlier. Returns the child's record and predicted messages, and
    raises msgspec.DecodeError if the child fails. The child computes no metrics, because a custom
    metric may use a library whose threads do not survive a fork.
    """
    if sys.platform == "win32":
        raise NotImplementedError("Windows cannot fork")
    read_end, write_end = os.pipe()
    with open(read_end, "rb") as reader, open(write_end, "wb") as writer:
        process = os.fork()
        if not process:
            try:
                # The worker is killed when Ray is up, and its copy must not go on simulating.
                die_with_parent()
                reader.close()
                gc.freeze()  # Otherwise garbage collection would touch, and so copy, every page.
                shorten_partition(trial, shorter)
                _finish_trial_with_watchdog(trial, recorder)
                writer.write(msgspec.msgpack.encode((trial.build_record(), recorder.prediction)))
                writer.flush()
            finally:
                os._exit(0)  # Skip the exit handlers that were inherited from the worker.
        writer.close()
        encoded = reader.read()
    os.waitpid(process, 0)
    # The compiled `PredictedWindow` has no annotations that msgspec could use.
    record, windows = msgspec.msgpack.decode(
        encoded, type=tuple[Record, list[tuple[int, tuple[bytes, ...]]]]
    )
    return record, [PredictedWindow(*window) for window in windows]
