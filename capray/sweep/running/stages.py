"""Plan the trials of a sweep, in stages.

The first stage runs every point with `Sweep.seeds` seeds. If the sweep has a stopping rule, each
further stage adds seeds to the points whose confidence intervals are still too wide.

If two points have the same scenario, the trial runs once and its result is stored for both points.
For example, all partition topologies are the same at a duration of 0.
"""

import hashlib
from collections.abc import Callable, Iterator, Sequence
from math import ceil

import msgspec

from capray.ray_actors.jobs.trial_jobs import Job
from capray.scenario.faults import FIELD_DURATIONS
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Point, Sweep, build_trial_scenario, points, trial_key
from capray.sweep.running.stored_sweep import StoredSweep
from capray.sweep.specification.point_scenarios import build_point_scenarios

# A sweep with more trials takes long to plan, so its cost is first estimated from its first seeds.
MOST_SAMPLED_TRIALS = 20_000


class Stage:
    """One batch of a sweep's trials, which runs some grid points with a range of seeds.

    The range has `seeds` seeds and begins at `first`. `jobs` lists the trials to run. Grid points
    with identical scenarios share a trial, so `places[n]` lists all points that get the result of
    `jobs[n]`.
    """

    def __init__(self, sweep: Sweep, chosen: list[Point], first: int, seeds: int) -> None:
        """List the trials of the grid points `chosen`, with `seeds` seeds starting at seed `first`.

        The trials are ordered by seed, so that an interrupted sweep already covers every point.

        Raises InputError if the scenario of a point is invalid.
        """
        self.points = chosen
        self.first = first
        self.seeds = seeds
        self.jobs: list[Job] = []
        self.places: list[list[Point]] = []
        numbers: dict[tuple[bytes, int], int] = {}
        scenarios = build_point_scenarios(sweep, chosen, first)
        identities = list(map(_identify_scenario, scenarios))
        for shared_seed in range(first, first + seeds):
            for point, scenario, identity in zip(chosen, scenarios, identities):
                if not point.has_seed(shared_seed - sweep.first_seed):
                    continue
                seed = shared_seed + point.variant.seed_offset
                if point.duration in FIELD_DURATIONS:
                    scenario = build_trial_scenario(sweep, point, seed)
                    identity = _identify_scenario(scenario)
                number = numbers.setdefault((identity, seed), len(self.jobs))
                if number == len(self.jobs):
                    self.jobs.append(Job(number, scenario, seed))
                    self.places.append([])
                self.places[number].append(point)

    def row_keys_of_job(self, number: int) -> list[str]:
        """Return the identifiers of the result rows that the trial `jobs[number]` produces.

        A trial produces several rows if several grid points have the same scenario.
        """
        return [trial_key(point, self.jobs[number].seed) for point in self.places[number]]


def _identify_scenario(scenario: Scenario) -> bytes:
    """Return a hash of all fields of a scenario, which is ten times faster than its `digest`."""
    try:
        fields = msgspec.msgpack.encode(scenario, order="deterministic")
    except OverflowError:  # MessagePack has no integers beyond 64 bits.
        fields = repr(scenario).encode()
    return hashlib.blake2b(fields, digest_size=16).digest()


def plan_sample(sweep: Sweep) -> Stage:
    """Return a stage that covers every point of a sweep, and normally has all `sweep.seeds` seeds.

    A very large sweep gets only enough seeds for about `MOST_SAMPLED_TRIALS` trials. Raises
    InputError if a point's scenario is invalid.
    """
    planned = points(sweep)
    seeds = min(sweep.seeds, ceil(MOST_SAMPLED_TRIALS / len(planned)))
    return Stage(sweep, planned, sweep.first_seed, seeds)


def plan_stages(
    sample: Stage, stored: StoredSweep, forecast: Callable[[list[Job], Sequence[float]], None]
) -> Iterator[Stage]:
    """Yield the stages of a sweep. The caller must run each stage before it asks for the next.

    If `sample` has only the first seeds, `forecast` first receives its jobs and the number of
    missing trials that each job stands for.
    """
    sweep, stage = stored.sweep, sample
    if sample.seeds < sweep.seeds:
        limits = [min(sweep.seeds, it[0].max_seeds or sweep.seeds) for it in sample.places]
        total = sum(min(sweep.seeds, it.max_seeds or sweep.seeds) for it in sample.points)
        if (missing_fraction := 1 - len(stored.index) / total) > 0:
            forecast(sample.jobs, [missing_fraction * max(1, it / sample.seeds) for it in limits])
        stage = Stage(sweep, sample.points, sample.first, sweep.seeds)
    while True:
        yield stage
        seeds = stage.first + stage.seeds - sweep.first_seed
        if not sweep.until or stored.failed:
            return
        growing = [point for point in stage.points if point.has_seed(seeds)]
        imprecise = [point for point in growing if not stored.has_enough_seeds(point, seeds)]
        if not imprecise:
            return
        stage = Stage(sweep, imprecise, stage.first + stage.seeds, sweep.until.seeds_to_add(seeds))
