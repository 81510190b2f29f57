"""Jobs and their outcomes, and the `local` engine. All engines share these definitions.

A job is a key, a scenario and a seed. Its outcome is the trial's record, or the result of applying
the caller's function `process_record` to the record. An exception in a policy or in
`process_record` becomes a `TrialFailure`, so that one trial cannot stop the others. The module must
not import Ray.
"""

import gc
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple, Protocol, runtime_checkable

from capray.errors import error_text, trial_failure
from capray.ray_actors.jobs.watchdog import watch_for_stall
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.trial import Trial, garbage_collection_paused_for, gc_threshold

# The trials that run on all fleets at once. With this many, a turn's overhead hardly counts. Each
# trial needs well under 1 MB per node.
DEFAULT_IN_FLIGHT = 512
PROGRESS_STEPS = 100  # How often a trial reports its progress, if the caller asks for that.


Outcome = Any  # A record, the result of `process_record`, or a TrialFailure.
JobTuple = tuple[int, Scenario, int]  # Callers may pass a plain tuple instead of a `Job`.
RecordProcessor = Callable[[Scenario, Record], Any]
ProgressCallback = Callable[[int, int], None]  # Receives a trial's virtual time and its end time.


SITE_KINDS: Final = ("actors", "tasks", "local")


class Job(NamedTuple):
    """A trial to run. The caller chooses the `key`, which must be unique."""

    key: int
    scenario: Scenario
    seed: int


@runtime_checkable
class RunsWholeTrials(Protocol):
    """A `process_record` that runs its trials itself, so that it can inspect them on the way."""

    def whole(self, scenario: Scenario, seed: int) -> Outcome:
        """Run one trial, and return its outcome."""


class JobResult(NamedTuple):
    """The outcome of the job that `key` identifies.

    `windows` is the number of lookahead windows that the job took on node actors.
    """

    key: int
    outcome: Outcome
    windows: int = 0


class Work(NamedTuple):
    """The lookahead windows that some trials on node actors have had, and will have in all.

    Hundreds of trials advance side by side there, so the finished ones say little about progress.
    `cost` is the sum of `estimate_trial_cost` over the trials.
    """

    done: float = 0.0
    total: float = 0.0
    cost: float = 0.0


def add_up_work(parts: Iterable[Work]) -> Work:
    """Return the work of several groups of trials together."""
    return Work(*map(sum, zip(*parts)))


class Site(NamedTuple):
    """Where and how a trial ran.

    Attributes:
        kind: One of `SITE_KINDS`.
        machines: Ray's ids of the machines involved.
        nodes_per_actor: The most nodes that one actor hosted, or 0 without actors.
    """

    kind: str
    machines: frozenset[str] = frozenset()
    nodes_per_actor: int = 0


LOCAL: Final = Site("local")


def as_jobs(jobs: Iterable[JobTuple]) -> list[Job]:
    """Return `jobs` as named tuples."""
    return [job if isinstance(job, Job) else Job(*job) for job in jobs]


def reduce_gc_frequency() -> None:
    """Make garbage collection rare in this process, because trials create few reference cycles."""
    gc.set_threshold(200_000, 20, 20)


def run_trial_catching_failure(
    scenario: Scenario,
    seed: int,
    process_record: RecordProcessor | None = None,
    tell: ProgressCallback | None = None,
) -> Outcome:
    """Run one trial in this process, and return its outcome, or a TrialFailure if it raises.

    `scenario` must be resolved. `tell` is called regularly with the trial's progress. It is
    ignored if `process_record` runs the trial itself (`RunsWholeTrials`).
    """
    try:
        if isinstance(process_record, RunsWholeTrials):
            return process_record.whole(scenario, seed)
        # A trial is one large reference cycle. The low threshold frees it as soon as the pause
        # ends, so that the metrics can reuse its memory.
        with gc_threshold(5_000):
            with garbage_collection_paused_for(scenario):
                record = _simulate(scenario, seed, tell)
            return process_record_catching_failure(scenario, record, process_record)
    except (Exception, SystemExit) as error:  # noqa: BLE001 (A policy may raise anything.)
        return trial_failure(error_text(error))


def _simulate(scenario: Scenario, seed: int, tell: ProgressCallback | None) -> Record:
    trial = Trial(scenario, seed)
    trial.skip_unobserved_syncs()
    step_us = scenario.end_us // PROGRESS_STEPS + 1
    with watch_for_stall(lambda: trial.now):
        while tell is not None and trial.now + step_us < trial.end_us:
            trial.advance(trial.now + step_us)
            tell(trial.now, trial.end_us)
        while trial.now < trial.end_us:
            trial.advance(trial.end_us)
    return trial.build_record()


def process_record_catching_failure(
    scenario: Scenario, record: Record, process_record: RecordProcessor | None
) -> Outcome:
    """Return `process_record(scenario, record)`, or a TrialFailure if that call raises an error.

    If `process_record` is None, the record itself is returned.
    """
    if process_record is None:
        return record
    try:
        with garbage_collection_paused_for(scenario):
            return process_record(scenario.for_seed(record.seed), record)
    except Exception as error:  # noqa: BLE001 (One failed measurement must not stop the rest.)
        return trial_failure(error_text(error))


def run_local(
    jobs: Iterable[JobTuple],
    process_record: RecordProcessor | None = None,
    tell: ProgressCallback | None = None,
) -> Iterator[JobResult]:
    """Run `jobs` one after another in this process, and yield the result of each job.

    This is the `local` engine.
    """
    for key, scenario, seed in jobs:
        yield JobResult(key, run_trial_catching_failure(scenario, seed, process_record, tell))


def estimate_trial_cost(scenario: Scenario) -> float:
    """Estimate a trial's relative cost as nodes x (request rate + one heartbeat a second) x
    duration.
    """
    return scenario.hosts * (1.0 + scenario.workload.rate) * scenario.end_us
