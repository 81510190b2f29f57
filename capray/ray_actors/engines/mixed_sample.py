"""Choose the random sample of trials that the engine `mixed` repeats on node actors.

`capray choose`, searches and sweeps with `--on-actors sample` use it. It must not import Ray.
"""

import random
from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from capray.ray_actors.jobs.trial_jobs import (
    Job,
    JobTuple,
    as_jobs,
    estimate_trial_cost,
    select_first_jobs,
)

# The most nodes of a sampled trial, because each node actor takes a second of CPU time to start.
MOST_SAMPLED_NODES: Final = 3
# The fraction of a run's cost that the sample may have, unless one trial per policy costs more.
SAMPLE_COST_FRACTION: Final = 0.06
MOST_EXTRA_SAMPLES: Final = 100
# The sample must not consume numbers from the `random` module, which the user's program may seed.
_sampler: Final = random.Random()


def pick_cross_checked_jobs(jobs: Iterable[JobTuple], known: Collection[str] = ()) -> list[Job]:
    """Return a random sample of `jobs`, which the engine `mixed` repeats on node actors.

    The sample has one trial of each policy, except for the policies in `known`. That trial has the
    policy's last seed and a random configuration. It is the cheapest such trial with a fault, or
    the cheapest of all if none has a fault.

    Only clusters of up to `MOST_SAMPLED_NODES` hosts are considered, so a policy without such a
    cluster is left out. If all clusters are larger, the smallest size is used instead.
    `_pick_extra_cross_checked_jobs` then adds more trials.
    """
    all_jobs = as_jobs(jobs)
    largest = max(MOST_SAMPLED_NODES, min((job.scenario.hosts for job in all_jobs), default=0))
    small = [job for job in all_jobs if job.scenario.hosts <= largest]
    last = {job.scenario.policy: job.seed for job in sorted(small, key=lambda job: job.seed)}
    fitting = [job for job in small if job.seed == last[job.scenario.policy]]
    chosen: dict[str, dict[bytes, Job]] = {}
    for job in sorted(
        fitting,
        key=lambda job: (not job.scenario.faults, estimate_trial_cost(job.scenario), job.key),
    ):
        settings = msgspec.json.encode(job.scenario.settings, order="deterministic")
        chosen.setdefault(job.scenario.policy, {}).setdefault(settings, job)
    sample = [
        _sampler.choice(list(by_settings.values()))
        for name, by_settings in chosen.items()
        if name not in known
    ]
    return sample + _pick_extra_cross_checked_jobs(sample, all_jobs)


def _pick_extra_cross_checked_jobs(chosen: list[Job], jobs: list[Job]) -> list[Job]:
    """Choose further random trials that are no larger and no longer than the `chosen` trials.

    These trials need no additional actors or turns. A trial is added only if the whole sample then
    stays within the fraction `SAMPLE_COST_FRACTION` of the run's cost. The first seed is excluded,
    because the user is waiting for it.
    """
    if not chosen:
        return []
    hosts, end_us = (
        max(job.scenario.hosts for job in chosen),
        max(job.scenario.end_us for job in chosen),
    )
    excluded = {job.key for job in [*chosen, *select_first_jobs(jobs)]}
    left = SAMPLE_COST_FRACTION * sum(estimate_trial_cost(job.scenario) for job in jobs) - sum(
        estimate_trial_cost(job.scenario) for job in chosen
    )
    extra: list[Job] = []
    for job in _sampler.sample(jobs, len(jobs)):
        key, scenario, _ = job
        fits = (
            scenario.hosts <= hosts
            and scenario.end_us <= end_us
            and estimate_trial_cost(scenario) <= left
        )
        if fits and key not in excluded and len(extra) < MOST_EXTRA_SAMPLES:
            extra.append(job)
            left -= estimate_trial_cost(scenario)
    return extra
