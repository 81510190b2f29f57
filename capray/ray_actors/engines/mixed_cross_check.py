"""Run the tasks and the actors of the `mixed` engine side by side on a Ray cluster.

The actors repeat trials that tasks have run. They start only when those trials of the first seed
have finished in the tasks, because they need the messages that those runs recorded (the predicted
messages). `mixed_engine.py` chooses the trials.
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

from capray.ray_actors.cluster.forking.handle import FORK_VARIABLE
from capray.ray_actors.cluster.ray_cluster import workers_are_forked
from capray.ray_actors.fleet.fleet_run import FleetPool, FleetRun
from capray.ray_actors.jobs.cross_check import (
    PredictionStore,
    WithRecordHash,
    hash_record,
)
from capray.ray_actors.jobs.driver_loop import drive_runs_and_yield_finished_jobs
from capray.ray_actors.jobs.job_ledger import require_each_job_once
from capray.ray_actors.jobs.tasks import TaskRun
from capray.ray_actors.jobs.trial_jobs import (
    DEFAULT_IN_FLIGHT,
    Job,
    JobResult,
    RecordProcessor,
    Site,
    select_first_jobs,
    toggle_actor_copy_key,
)


class CrossCheckRun:
    """The part of a mixed run that uses the actors. It starts when the set `awaited` is empty."""

    def __init__(
        self,
        jobs: list[Job],
        awaited: set[int],
        actors: FleetPool,
        in_flight: int = DEFAULT_IN_FLIGHT,
        process_record: RecordProcessor | None = None,
        sites: dict[int, Site] | None = None,
        *,
        predictions: PredictionStore | None = None,
        beside: TaskRun | None = None,
    ) -> None:
        """Prepare to run `jobs` on the fleets `actors` as soon as the set `awaited` is empty.

        `awaited` holds the keys of the jobs that must first finish in tasks, and the caller removes
        each key. `FleetRun` describes the other arguments.
        """
        self.jobs = jobs
        self.awaited = awaited
        self.actors = actors
        self.run_arguments = in_flight, process_record, sites
        self.predictions = predictions or PredictionStore()
        self.beside = beside
        self.run: FleetRun | None = None

    @property
    def awaited_resources(self) -> str:
        """A phrase that names the resources that the actors are waiting for, or "" if none."""
        return self.run.awaited_resources if self.run else ""

    @property
    def activity(self) -> str:
        """A text for the progress line, such as `6 actors running`, or "" before their start."""
        return self.run.activity if self.run else ""

    def submit_waiting_jobs(self) -> list[Any]:
        """Send trials to the actors, and return the pending Ray calls.

        Nothing is sent until the tasks have finished all jobs in `self.awaited`.
        """
        if self.run is None and self.jobs and not self.awaited:
            predictions = {
                toggle_actor_copy_key(key): one for key, one in self.predictions.pop_all().items()
            }
            self.run = FleetRun(
                self.actors, self.jobs, *self.run_arguments, predictions, self.beside
            )
        return self.run.submit_waiting_jobs() if self.run else []

    def collect_finished_trials(self, call: Any) -> Iterator[JobResult]:
        """Yield the trials that the completed Ray call `call` has finished."""
        assert self.run is not None
        return self.run.collect_finished_trials(call)

    def recover_from_dead_machines(self) -> Iterator[JobResult]:
        """Replace the fleets on dead machines, and yield the trials that have failed for good."""
        return self.run.recover_from_dead_machines() if self.run else iter(())

    def close(self) -> None:
        """Stop the trials that are still running after an interrupt or an error."""
        if self.run:
            self.run.close()


def run_in_tasks_and_on_actors(
    in_tasks: list[Job],
    on_actors: list[Job],
    fleets: FleetPool,
    in_flight: int,
    process_record: RecordProcessor | None = None,
    sites: dict[int, Site] | None = None,
    actors_finished: Callable[[], None] = lambda: None,
    predictions: PredictionStore | None = None,
    show_status: Callable[[str], None] | None = None,
) -> Iterator[JobResult]:
    """Run some jobs in Ray tasks and others on actors, and yield each result when it is ready.

    A job may be in both lists, so a result from the actors has the key
    `toggle_actor_copy_key(key)`. `sites` receives the place where each job ran, under the key of
    its result.

    `actors_finished` is called after the last job of `on_actors`, so that the caller can give the
    actors' CPUs to the remaining tasks. The tasks store each trial's predicted messages in
    `predictions`, and the actors use them.
    """
    copies = [job._replace(key=toggle_actor_copy_key(job.key)) for job in on_actors]
    in_both = {job.key for job in in_tasks} & {job.key for job in on_actors}
    awaited = in_both & {job.key for job in select_first_jobs([*in_tasks, *on_actors])}
    tasks = TaskRun(in_tasks, 0, process_record, sites, predictions)
    if in_both and workers_are_forked():
        # Forked workers share Python's hash seed, so they would agree on the results of a policy
        # that depends on the order of a set of strings.
        tasks.options = {"runtime_env": {"env_vars": {FORK_VARIABLE: "0"}}}
    on_repeat = hash_record if isinstance(process_record, WithRecordHash) else process_record
    actors = CrossCheckRun(
        copies, awaited, fleets, in_flight, on_repeat, sites, predictions=predictions, beside=tasks
    )
    left_on_actors = len(copies)
    with closing(tasks), closing(actors):
        # The actors come first, so that they reserve their CPUs before tasks occupy them all.
        results = drive_runs_and_yield_finished_jobs(actors, tasks, show_status=show_status)
        for result in require_each_job_once([*in_tasks, *copies], results):
            awaited.discard(result.key)
            yield result
            if result.key < 0:
                left_on_actors -= 1
                if not left_on_actors:
                    actors_finished()
