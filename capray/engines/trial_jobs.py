"""Jobs and their outcomes, and the `local` engine. All engines share these definitions.

A job is a tuple (key, scenario, seed). Its outcome is the trial's record, or the result of applying
the caller's function `then` to the record. An exception in a policy or in `then` becomes a
`TrialFailure`, so that one trial cannot stop the others. The module also chooses the sample that
the engine `mixed` runs twice, and compares the two outcomes. It must not import Ray.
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

# The trials that run on all fleets at once. With this many, a turn's overhead hardly counts. Each
# trial needs well under 1 MB per node.
DEFAULT_IN_FLIGHT = 512
PARTS = 100
# The most nodes of a sampled trial, because each node actor takes a second of CPU time to start.
LARGEST: Final = 3
# The fraction of a run's cost that the sample may have, unless one trial per policy costs more.
COMPARED: Final = 0.06
MOST_RIDERS: Final = 100


Job = tuple[int, Scenario, int]  # (the caller's key, scenario, seed)
Outcome = Any  # A record, the result of `then`, or a TrialFailure.
Ending = tuple[int, Outcome, int]  # (the job's key, outcome, lookahead windows on the actors)
Then = Callable[[Scenario, Record], Any]
Tell = Callable[[int, int], None]  # Receives a trial's virtual time and its end time.


SITE_KINDS: Final = ("actors", "tasks", "local")
DIFFER: Final = "the trial gave different results with node actors ({}) and without them ({})"
# The sample must not consume numbers from the `random` module, which the user's program may seed.
_sampler: Final = random.Random()


class Site(NamedTuple):
    """The place where a trial ran: one of `SITE_KINDS`, and Ray's ids of the machines involved."""

    kind: str
    machines: frozenset[str] = frozenset()
    nodes_per_actor: int = 0  # The most nodes that one actor hosted, or 0 without actors.


LOCAL: Final = Site("local")


def actor_key(key: int) -> int:
    """Convert between a job's key and the negative key of the job's copy on the actors."""
    return -1 - key


def relax_gc() -> None:
    """Make garbage collection rare in this process, because trials create few reference cycles."""
    gc.set_threshold(*RARELY)


def attempt_trial(
    scenario: Scenario, seed: int, then: Then | None = None, tell: Tell | None = None
) -> Outcome:
    """Run one trial of the resolved `scenario` in this process, and return its outcome.

    If `then` has a method `whole`, that method runs the trial instead, so that it can inspect the
    trial on the way. Otherwise `tell` is called regularly with the trial's progress.
    """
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
    except (Exception, SystemExit) as error:  # noqa: BLE001 (A policy may raise anything.)
        return TrialFailure(error_text(error))


def apply_postprocess(scenario: Scenario, record: Record, then: Then | None) -> Outcome:
    """Return `then(scenario, record)`, the record itself without `then`, or a TrialFailure."""
    try:
        return record if then is None else then(scenario, record)
    except Exception as error:  # noqa: BLE001 (One failed measurement must not stop the rest.)
        return TrialFailure(error_text(error))


def run_local(
    jobs: Iterable[Job], then: Then | None = None, tell: Tell | None = None
) -> Iterator[Ending]:
    """Run `jobs` one after another in this process, and yield (key, outcome, 0) for each job.

    This is the `local` engine.
    """
    before = gc.get_threshold()
    relax_gc()
    try:
        for key, scenario, seed in jobs:
            yield key, attempt_trial(scenario, seed, then, tell), 0
    finally:
        gc.set_threshold(*before)


def reconcile_outcomes(on_actors: Outcome, in_task: Outcome) -> Outcome:
    """Return the outcome of a trial that ran twice, or a TrialFailure if the two runs disagree.

    If both runs failed, the task's failure is returned without comparing the errors.
    """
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


# ---- Cost estimates, and the sample that runs twice ----------------------------------------------
def estimate_trial_cost(scenario: Scenario) -> float:
    """Estimate a trial's relative cost as nodes x (request rate + one heartbeat a second) x
    duration.
    """
    return scenario.hosts * (1.0 + scenario.workload.rate) * scenario.end_us


def pick_cross_checked_jobs(jobs: list[Job], known: Collection[str] = ()) -> list[Job]:
    """Choose a random sample of `jobs` that the engine `mixed` runs on node actors too.

    The candidates are the trials of the last seed with at most `LARGEST` hosts, or with the
    smallest cluster if all clusters are larger. Each policy that has a candidate and is not in
    `known` gets one trial, with a randomly chosen configuration. That trial is the cheapest
    candidate with a fault, or the cheapest candidate if none has a fault. `_riding_along` adds more
    trials.
    """
    last = max((seed for _, _, seed in jobs), default=0)
    largest = max(LARGEST, min((job[1].hosts for job in jobs), default=0))
    fitting = [job for job in jobs if job[2] == last and job[1].hosts <= largest]
    chosen: dict[str, dict[bytes, Job]] = {}
    for job in sorted(
        fitting, key=lambda job: (not job[1].faults, estimate_trial_cost(job[1]), job[0])
    ):
        settings = msgspec.json.encode(job[1].settings, order="deterministic")
        chosen.setdefault(job[1].policy, {}).setdefault(settings, job)
    sample = [
        _sampler.choice(list(by_settings.values()))
        for name, by_settings in chosen.items()
        if name not in known
    ]
    return sample + _riding_along(sample, jobs)


def _riding_along(chosen: list[Job], jobs: list[Job]) -> list[Job]:
    """Choose further random trials that are no larger and no longer than the `chosen` trials.

    These trials need no additional actors or turns. A trial is added only if the whole sample then
    stays within the fraction `COMPARED` of the run's cost. The first seed is excluded, because the
    user is waiting for it.
    """
    if not chosen:
        return []
    hosts, end_us = max(job[1].hosts for job in chosen), max(job[1].end_us for job in chosen)
    first, taken = min(seed for _, _, seed in jobs), {key for key, _, _ in chosen}
    left = COMPARED * sum(estimate_trial_cost(job[1]) for job in jobs) - sum(
        estimate_trial_cost(job[1]) for job in chosen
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
