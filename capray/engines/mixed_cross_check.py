"""The `mixed` engine, which runs trials in Ray tasks and runs some of them on node actors too.

Every engine must give identical results, and `mixed` checks this on the trials that it runs twice.
If the two results of a trial differ in anything but wall-clock times, the trial fails with a
message that identifies both results.

By default, a sweep chooses the first seed of every point of up to 9 nodes for the actors, and
compares the results itself (`sweep/run.py`). Other callers, such as `capray choose`, use
`run_mixed`, which compares a random sample. The actors start only after the first seed has finished
in tasks, because tasks are several times faster and the user waits for the first figure.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Protocol

from capray.engines.actors.fleets import FleetRun
from capray.engines.tasks import TaskRun, iter_finished_jobs
from capray.engines.trial_jobs import (
    Ending,
    Job,
    Site,
    Then,
    actor_key,
    pick_cross_checked_jobs,
    reconcile_outcomes,
)


class HasFleets(Protocol):
    """An object that starts its fleets of actors when `fleets` is first read."""

    @property
    def fleets(self) -> list[Any]: ...


class CrossCheckRun:
    """The part of a mixed run that uses the actors. It starts when the set `awaited` is empty."""

    def __init__(self, jobs: list[Job], awaited: set[int], actors: HasFleets, *how: Any) -> None:
        """`how` holds the remaining arguments of `FleetRun`."""
        self.jobs, self.awaited, self.actors, self.how = jobs, awaited, actors, how
        self.run: FleetRun | None = None

    def ask(self) -> list[Any]:
        """Give the actors work if they may start, and return the Ray calls that are pending."""
        if self.run is None and self.jobs and not self.awaited:
            self.run = FleetRun(self.actors.fleets, self.jobs, *self.how)
        return self.run.ask() if self.run else []

    def take(self, call: Any) -> Iterator[Ending]:
        """Yield the trials that the completed Ray call `call` has finished."""
        assert self.run is not None
        return self.run.take(call)


def run_in_tasks_and_on_actors(
    in_tasks: list[Job],
    on_actors: list[Job],
    fleets: HasFleets,
    in_flight: int,
    then: Then | None = None,
    sites: dict[int, Site] | None = None,
    actors_finished: Callable[[], None] = lambda: None,
) -> Iterator[Ending]:
    """Run two lists of jobs side by side, and yield each job when it finishes.

    A job of `on_actors` is yielded under `actor_key(key)`, because the job may be in both lists.
    `sites` receives the place where each job ran, under the key that is yielded.
    `actors_finished` is called after the last job of `on_actors`, so that the caller can give the
    actors' CPUs to the remaining tasks.
    """
    renamed = [(actor_key(key), scenario, seed) for key, scenario, seed in on_actors]
    first_seed = min((seed for _, _, seed in [*in_tasks, *on_actors]), default=0)
    awaited = {key for key, _, seed in in_tasks if seed == first_seed}
    actors = CrossCheckRun(renamed, awaited, fleets, in_flight, then, sites)
    left_on_actors = len(renamed)
    # The actors are asked first, so that they reserve their CPUs before tasks occupy them all.
    for ending in iter_finished_jobs(actors, TaskRun(in_tasks, 0, then, sites)):
        awaited.discard(ending[0])
        if ending[0] < 0:
            left_on_actors -= 1
            if not left_on_actors:
                actors_finished()
        yield ending


def run_mixed(
    jobs: list[Job],
    fleets: HasFleets,
    in_flight: int,
    then: Then | None = None,
    known: set[str] | None = None,
    both: list[Job] | None = None,
) -> Iterator[Ending]:
    """Run every job in a task and a sample on actors too, and yield each job once.

    Args:
        known: The policies that earlier calls have compared. This call adds its own policies.
        both: The jobs to compare, if the caller has already chosen them.
    """
    known = set() if known is None else known
    both = pick_cross_checked_jobs(jobs, known) if both is None else both
    known |= {scenario.policy for _, scenario, _ in jobs}
    first_endings: dict[int, Ending | None] = {key: None for key, _, _ in both}
    for key, outcome, rounds in run_in_tasks_and_on_actors(jobs, both, fleets, in_flight, then):
        job = key if key >= 0 else actor_key(key)
        if job not in first_endings:
            yield key, outcome, rounds
        elif (first := first_endings[job]) is None:
            first_endings[job] = key, outcome, rounds
        else:
            on_actors, in_task = (first[1], outcome) if key >= 0 else (outcome, first[1])
            yield job, reconcile_outcomes(on_actors, in_task), max(rounds, first[2])
