"""The driver's loop, which waits for Ray's tasks and actors and yields the trials that they finish."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Protocol

import ray
from ray.exceptions import RuntimeEnvSetupError

from capray.errors import InputError
from capray.ray_actors.cluster.call_results import fetch_together
from capray.ray_actors.cluster.cluster_state import READ_EVERY_S, MachineMonitor
from capray.ray_actors.cluster.connection_owner import CONNECTION
from capray.ray_actors.cluster.worker_starts import WorkerStartWatch
from capray.ray_actors.jobs.trial_jobs import JobResult


class Run(Protocol):
    """A list of jobs that is running on a Ray cluster, in tasks or on actors.

    A run may also have these members:

    - `awaited_resources` names what the run lacks, if it cannot start.
    - `activity` counts the starting or running actors for the progress line.
    - `recover_from_dead_machines()` queues the trials of dead machines again, and yields those that
      have failed for good.
    """

    def submit_waiting_jobs(self) -> list[Any]:
        """Submit more work, and return the pending Ray calls, or [] if all jobs have ended."""

    def collect_finished_trials(self, call: Any) -> Iterator[JobResult]:
        """Yield the jobs that the completed Ray call `call` has finished."""


def drive_runs_and_yield_finished_jobs(
    *runs: Run, show_status: Callable[[str], None] | None = None
) -> Iterator[JobResult]:
    """Drive several runs at once, and yield each of their jobs when it finishes.

    `show_status` receives the state of the cluster, as a text for the progress line.
    """
    monitor = MachineMonitor(show_status)
    starts = WorkerStartWatch()
    with _abandon_silent_link_on_interrupt():
        while calls := {call: (run, call) for run in runs for call in run.submit_waiting_jobs()}:
            active = {run for run, _ in calls.values()}
            awaited = min(getattr(run, "awaited_resources", "") for run in active)
            monitor.report(awaited, max(getattr(run, "activity", "") for run in active))
            answered = wait_for_answers(list(calls), starts)
            with fetch_together(answered), explain_runtime_env_failure():
                # With ray://, `ray.wait` returns equal references and not the same objects.
                for run, call in (calls[reference] for reference in answered):
                    yield from run.collect_finished_trials(call)
            for run in runs:
                yield from getattr(run, "recover_from_dead_machines", list)()


@contextmanager
def _abandon_silent_link_on_interrupt() -> Iterator[None]:
    """Abort an unresponsive `ray://` connection if Ctrl-C interrupts the block.

    The cleanup after the interrupt would otherwise wait for that connection.
    """
    try:
        yield
    except KeyboardInterrupt:
        if CONNECTION.link is not None:
            CONNECTION.link.abort_if_silent()
        raise


@contextmanager
def explain_runtime_env_failure() -> Iterator[None]:
    """Raise InputError with the reason if a worker cannot set up Ray's runtime environment."""
    try:
        yield
    except RuntimeEnvSetupError as error:
        # Ray's message is a traceback or the output of pip, both of which end with the reason.
        reason = str(error).strip().splitlines()[-1].strip()[:300]
        raise InputError(
            f"engine: A worker cannot set up Ray's runtime environment ({reason}). Check the "
            "environment's `pip` and `working_dir`, and whether the workers can download them."
        ) from None


def wait_for_answers(calls: list[Any], starts: WorkerStartWatch) -> list[Any]:
    """Wait until one of the Ray `calls` completes, and return all that have completed.

    After `READ_EVERY_S` without an answer, [] is returned, so that the caller can check the
    cluster.

    The cost of `ray.wait` grows with the pending calls, so a busy driver takes many answers at once.
    Raises InputError if `starts` finds that the workers cannot start.
    """
    answered, _ = ray.wait(calls, num_returns=len(calls), timeout=0)
    answered = answered or ray.wait(calls, num_returns=1, timeout=READ_EVERY_S)[0]
    starts.count_wait(bool(answered))
    return list(answered)
