"""The function with which released versions ran the engine `mixed`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from capray.engines.actors.fleets import Fleets
from capray.engines.cross_check import merge_results_of_repeated_jobs
from capray.engines.mixed_cross_check import HasFleets, run_in_tasks_and_on_actors
from capray.engines.trial_jobs import (
    LOCAL,
    JobResult,
    JobTuple,
    Then,
    as_jobs,
    pick_cross_checked_jobs,
)


def run_in_tasks_with_actor_cross_check(
    jobs: Sequence[JobTuple],
    fleets: Fleets | HasFleets,
    in_flight: int,
    then: Then | None = None,
    known: set[str] | None = None,
    both: Sequence[JobTuple] | None = None,
) -> Iterator[JobResult]:
    """Run every job in a task and a sample on the given `fleets` too, and yield each job once.

    Args:
        known: The policies that earlier calls have compared. This call adds its own policies.
        both: The jobs to compare, if the caller has already chosen them.
    """
    known = set() if known is None else known
    sample = pick_cross_checked_jobs(jobs, known) if both is None else as_jobs(both)
    known |= {scenario.policy for _, scenario, _ in jobs}
    results = run_in_tasks_and_on_actors(as_jobs(jobs), sample, fleets, in_flight, then)
    paired = merge_results_of_repeated_jobs(
        ((result, LOCAL) for result in results), (job.key for job in sample)
    )
    return (result for result, site in paired if not site.awaits_actors)
