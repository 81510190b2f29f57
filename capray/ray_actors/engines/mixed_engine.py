"""The `mixed` engine, which runs trials in Ray tasks and repeats some of them on node actors.

The repetition checks that both ways of running a trial give identical results. By default, a sweep
repeats one trial (the first seed) for each combination of parameters whose cluster has at most 9
nodes. Other callers, such as `capray choose`, repeat a random sample of their trials, which
`mixed_sample.py` selects.

`mixed_cross_check.py` runs the tasks and the actors side by side, and `cross_check.py` compares
their results.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from capray.ray_actors.engines.mixed_sample import pick_cross_checked_jobs
from capray.ray_actors.engines.ray_session import RaySession
from capray.ray_actors.jobs.cross_check import (
    PredictionStore,
    add_record_hashes,
    merge_results_of_repeated_jobs,
)
from capray.ray_actors.jobs.trial_jobs import (
    FirstJob,
    Job,
    JobResult,
    RecordProcessor,
    Site,
    select_first_jobs,
)

if TYPE_CHECKING:
    from capray.ray_actors.fleet.fleets import Fleets

# A cluster runs without actors if its nodes need more actors than this. The cost of a trial on
# actors grows faster than its cluster, and each actor needs a process.
MOST_NODE_ACTORS = 9
MOST_LARGE_ACTORS = 100  # The limit with `--on-actors large`. That many actors need 5 to 8 GB.
# The fractions of each machine's memory that the actors may use, by default and with `large`.
MEMORY_FRACTION = 0.5
LARGE_MEMORY_FRACTION = 0.9


@dataclass
class MixedEngine:
    """The part of an `Engine` that chooses the trials to repeat on actors and runs them twice.

    `on_actors`, `nodes_per_actor` and `in_flight` are the options of `EngineConfig`.
    """

    session: RaySession
    get_fleets: Callable[[], Fleets]
    on_actors: str
    nodes_per_actor: int
    in_flight: int
    compared_policies: set[str] = field(default_factory=set)  # A later sample skips these.

    @property
    def most_repeated_nodes(self) -> int:
        """The most nodes that a trial may have to be repeated on node actors."""
        most_actors = MOST_LARGE_ACTORS if self.on_actors == "large" else MOST_NODE_ACTORS
        return most_actors * self.nodes_per_actor

    def describe_repeated_jobs(self) -> str:
        """Tell a new user in one sentence which trials of a sweep run twice, and why."""
        which = (
            "the first trial of each configuration, duration and cluster size (up to "
            f"{self.most_repeated_nodes} nodes)"
        )
        if self.on_actors == "sample":
            which = "a random sample of the trials"
        return f"As a check, {which} is repeated with its nodes in separate processes (Ray actors)."

    def choose_jobs_to_repeat(self, jobs: list[Job], first_seed: int | None = None) -> list[Job]:
        """Return the jobs of a sweep that should run a second time, on node actors.

        These are the first trials of all points with at most `most_repeated_nodes` nodes. A trial
        is first if it is a `FirstJob` or has the seed `first_seed`. With `--on-actors sample`, a
        random sample is returned instead.
        """
        if self.on_actors == "sample":
            return self._sample(jobs)
        first = [job for job in jobs if isinstance(job, FirstJob) or job.seed == first_seed]
        return [job for job in first if job.scenario.nodes <= self.most_repeated_nodes]

    def _sample(self, jobs: list[Job]) -> list[Job]:
        sample = pick_cross_checked_jobs(jobs, self.compared_policies)
        self.compared_policies |= {job.scenario.policy for job in jobs}
        return sample

    def run_with_sample(
        self, jobs: list[Job], process_record: RecordProcessor | None
    ) -> Iterator[JobResult]:
        """Run `jobs`, repeat a random sample on actors, and yield each job's final result."""
        sample = self._sample(jobs)
        both_runs = self._run_twice(jobs, jobs, process_record, sample)
        preliminary = {}
        keys = [job.key for job in sample]
        for result, site in merge_results_of_repeated_jobs(both_runs, keys, sample):
            preliminary[result.key] = result
            if not site.awaits_actors:
                yield preliminary.pop(result.key)
        yield from preliminary.values()  # These have had no second run, because Ray did not start.

    def run_sweep(
        self, jobs: list[Job], process_record: RecordProcessor | None, repeated: list[Job]
    ) -> Iterator[tuple[JobResult, Site]]:
        """Run `jobs`, and yield each result together with the place where the job ran.

        A job that is also in `repeated` runs again on actors. It can be yielded twice, first with a
        preliminary result and then with the final one.
        """
        # The first figure needs only the first seed, and tasks run the other seeds.
        early = jobs if self.on_actors == "sample" else select_first_jobs(jobs)
        both_runs = self._run_twice(jobs, early, process_record, repeated)
        return merge_results_of_repeated_jobs(both_runs, (job.key for job in repeated), repeated)

    def _run_twice(
        self,
        jobs: list[Job],
        early: list[Job],
        process_record: RecordProcessor | None,
        repeated: list[Job],
    ) -> Iterator[tuple[JobResult, Site]]:
        """Run all `jobs` without actors and the jobs `repeated` on actors, and yield every result.

        A result from the actors has the key `toggle_actor_copy_key(key)`. The jobs `early` may run
        in child processes while Ray starts.
        """
        # The actors wait only for the first seed, so other predictions could come too late.
        first_keys = {job.key for job in select_first_jobs(jobs)}
        predictions = PredictionStore(job.key for job in repeated if job.key in first_keys)
        process_record = add_record_hashes(process_record, repeated)
        left = yield from self.session.run_until_connected(jobs, early, process_record, predictions)
        if (left or repeated) and self.session.try_to_connect():
            sites: dict[int, Site] = {}
            results = self._run_on_ray(left, repeated, process_record, sites, predictions)
            yield from self.session.follow_run(results, sites)

    def _run_on_ray(
        self,
        jobs: list[Job],
        repeated: list[Job],
        process_record: RecordProcessor | None,
        sites: dict[int, Site],
        predictions: PredictionStore,
    ) -> Generator[JobResult]:
        from capray.ray_actors.engines.mixed_cross_check import run_in_tasks_and_on_actors

        with closing(self.get_fleets()) as fleets:
            is_large = self.on_actors == "large"
            fleets.memory_fraction = LARGE_MEMORY_FRACTION if is_large else MEMORY_FRACTION
            fleets.may_share_actors = True
            yield from run_in_tasks_and_on_actors(
                jobs,
                repeated,
                fleets,
                self.in_flight,
                process_record,
                sites,
                actors_finished=fleets.close,
                predictions=predictions,
                show_status=self.session.show_status,
            )
