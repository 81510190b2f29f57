"""One trial, tried in this process, and what is made of its record: a job is done alike on every
engine.

Decides: that a trial which fails by itself ends with a `TrialFailure`, and stops no other.
May not know: Ray, how many trials run at once.
"""

from __future__ import annotations

import gc
import math
import random
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any, Final, NamedTuple

import msgspec

from capray.engines.watchdog import watch_for_stall
from capray.errors import TrialFailure, error_text
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.trial import RARELY, Trial

# on the actors, over all fleets: enough that a round's own cost hardly counts, at well under 1 MB a
# trial and node
DEFAULT_IN_FLIGHT = 512
PARTS = 100
# nodes: each is a process, which takes over a second of processor time to start
LARGEST: Final = 3
# of a run's cost: so much of it goes both ways, if that is more than a trial of each policy
COMPARED: Final = 0.06
MOST_RIDERS: Final = 100


Job = tuple[int, Scenario, int]  # (the caller's key, scenario, seed)
Outcome = Any  # a trial's record (or what `then` makes of it), or its TrialFailure
Ending = tuple[int, Outcome, int]  # (the job's key, outcome, rounds on the actors)
Then = Callable[[Scenario, Record], Any]
Tell = Callable[[int, int], None]  # how far a trial is: its virtual time, and that of its end


SITE_KINDS: Final = ("actors", "tasks", "local")
DIFFER: Final = "the trial gave different results with node actors ({}) and without them ({})"
# The sample must not consume numbers from the `random` module, which the user's program may seed.
_sampler: Final = random.Random()


class Site(NamedTuple):
    """The place where a trial ran: one of `SITE_KINDS`, and Ray's ids of the machines involved."""

    kind: str
    machines: frozenset[str] = frozenset()


LOCAL: Final = Site("local")


def actor_key(key: int) -> int:
    """Return the negative key for the actors' copy of job `key`. The function is its own inverse."""
    return -1 - key


def relax_gc() -> None:
    """Have this process collect garbage rarely."""
    gc.set_threshold(*RARELY)


def attempt_trial(
    scenario: Scenario, seed: int, then: Then | None = None, tell: Tell | None = None
) -> Outcome:
    """A trial's record (or what `then` makes of it), or its TrialFailure. `scenario` must be
    resolved. A `then` with a method `whole` runs the trial itself, to look into it on its way."""
    try:
        if (whole := getattr(then, "whole", None)) is not None:
            return whole(scenario, seed)
        trial, end = Trial(scenario, seed), scenario.end_us
        with watch_for_stall(lambda: trial.now):
            if tell is not None:
                for part in range(1, PARTS):
                    trial.advance(end * part // PARTS)
                    tell(trial.now, end)
            trial.advance(end)
        return apply_postprocess(scenario, trial.record(), then)
    except (Exception, SystemExit) as error:  # noqa: BLE001 (a policy's own: whatever it raises is the trial's result, not the sweep's)
        return TrialFailure(error_text(error))


def apply_postprocess(scenario: Scenario, record: Record, then: Then | None) -> Outcome:
    """What `then` makes of a record, or the TrialFailure that it ended with."""
    try:
        return record if then is None else then(scenario, record)
    except Exception as error:  # noqa: BLE001 (a record that cannot be measured must not stop the others)
        return TrialFailure(error_text(error))


def run_local(
    jobs: Iterable[Job], then: Then | None = None, tell: Tell | None = None
) -> Iterator[Ending]:
    """Engine `local`: one trial after another in this process."""
    before = gc.get_threshold()
    relax_gc()
    try:
        for key, scenario, seed in jobs:
            yield key, attempt_trial(scenario, seed, then, tell), 0
    finally:
        gc.set_threshold(*before)


def reconcile_outcomes(on_actors: Outcome, in_task: Outcome) -> Outcome:
    """Return the outcome of a trial that ran twice, or a TrialFailure if the two runs disagree."""
    failed_twice = isinstance(on_actors, TrialFailure) and isinstance(in_task, TrialFailure)
    if failed_twice or _are_equal(on_actors, in_task):
        return in_task
    return TrialFailure(DIFFER.format(_summarize(on_actors), _summarize(in_task)))


def _are_equal(left: Any, right: Any) -> bool:
    """Compare two outcomes as a digest does: NaN equals NaN, and `wall_` columns do not count."""
    if left == right:
        return True
    if isinstance(left, dict) and isinstance(right, dict):
        names = [name for name in left if not str(name).startswith("wall_")]
        return left.keys() == right.keys() and all(_are_equal(left[n], right[n]) for n in names)
    if isinstance(left, (list, tuple)) and isinstance(right, (list, tuple)):
        return len(left) == len(right) and all(map(_are_equal, left, right))
    if isinstance(left, Record) and isinstance(right, Record):
        return left.digest() == right.digest()
    return all(isinstance(value, float) and math.isnan(value) for value in (left, right))


def _summarize(outcome: Outcome) -> str:
    """Return the digest of the outcome's record, or the reason why the trial failed."""
    if isinstance(outcome, Record):
        return outcome.digest()
    if isinstance(outcome, dict):
        return str(outcome.get("record"))
    return repr(outcome.reason[:160] if isinstance(outcome, TrialFailure) else outcome)


# ---- which trials go first, and which both ways ---------------------------------------------------
def estimate_trial_cost(scenario: Scenario) -> float:
    """What a trial is expected to cost: nodes x (operations and a heartbeat a second) x seconds;
    only the proportions matter."""
    return scenario.hosts * (1.0 + scenario.workload.rate) * scenario.end_us


def pick_cross_checked_jobs(jobs: list[Job], known: Collection[str] = ()) -> list[Job]:
    """The trials that also run on the actors: one of each policy that is not `known` yet, and those that
    ride along. Of each of its settings that is the cheapest with a fault, under the last seed; which
    setting it is, differs from run to run. Large clusters are left out where there are smaller ones."""
    last = max((seed for _, _, seed in jobs), default=0)
    largest = max(LARGEST, min((job[1].hosts for job in jobs), default=0))
    fitting = [job for job in jobs if job[2] == last and job[1].hosts <= largest]
    chosen: dict[str, dict[bytes, Job]] = {}
    for job in sorted(
        fitting, key=lambda job: (not job[1].faults, estimate_trial_cost(job[1]), job[0])
    ):
        settings = msgspec.json.encode(job[1].settings, order="deterministic")
        chosen.setdefault(job[1].policy, {}).setdefault(settings, job)
    ones = [_sampler.choice(list(of.values())) for name, of in chosen.items() if name not in known]
    return ones + _riding_along(ones, jobs)


def _riding_along(ones: list[Job], jobs: list[Job]) -> list[Job]:
    """Further trials, drawn at random, that need no more actors and no more turns than these; as many as
    COMPARED allows, and none of the first seed, whose answers are awaited."""
    if not ones:
        return []
    hosts, end_us = max(job[1].hosts for job in ones), max(job[1].end_us for job in ones)
    first, taken = min(seed for _, _, seed in jobs), {key for key, _, _ in ones}
    left = COMPARED * sum(estimate_trial_cost(job[1]) for job in jobs) - sum(
        estimate_trial_cost(job[1]) for job in ones
    )
    riders: list[Job] = []
    for job in _sampler.sample(jobs, len(jobs)):
        key, scenario, seed = job
        fits = (
            scenario.hosts <= hosts
            and scenario.end_us <= end_us
            and estimate_trial_cost(scenario) <= left
        )
        if fits and seed != first and key not in taken and len(riders) < MOST_RIDERS:
            riders.append(job)
            left -= estimate_trial_cost(scenario)
    return riders
