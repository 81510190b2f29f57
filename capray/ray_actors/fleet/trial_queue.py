"""Queue the trials of a run on actors, and deal them out to the fleets.

The next trial goes to the fleet with the least work (longest-first list scheduling, Graham 1969).
Fleets that have not started yet take part in the deal, and their trials stay in the queue. The first
fleet would otherwise take all the expensive ones.
"""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass

from capray.ray_actors.fleet.fleet_handle import FleetHandle
from capray.ray_actors.jobs.trial_jobs import Job, estimate_trial_cost


@dataclass
class FleetShare:
    """The estimated cost and the number of the jobs that a fleet has, or that are kept for it."""

    fleet: FleetHandle
    cost: float
    jobs: int = 0


class TrialQueue:
    """The jobs that no fleet has yet."""

    def __init__(self, jobs: list[Job]) -> None:
        """Queue `jobs`, with the largest clusters first."""
        self.jobs: deque[Job] = deque()
        self.dealt_cost = _estimate_cost(jobs)  # The cost of the jobs that are not in the queue.
        self.put_first(jobs)

    def put_first(self, jobs: list[Job]) -> None:
        """Put `jobs` at the front of the queue, for example after their fleet has died."""
        self.jobs.extendleft(sorted(jobs, key=self._position, reverse=True))
        self.dealt_cost -= _estimate_cost(jobs)

    def _position(self, job: Job) -> tuple[int, float, str, int]:
        # Larger clusters go first, because a fleet can add node actors only while it runs no trial.
        # The estimate ignores the policy, so each policy's trials are dealt out in a row.
        key, scenario, _ = job
        cost = estimate_trial_cost(scenario)
        return -scenario.hosts, -cost, scenario.policy, key

    def deal(self, fleets: list[FleetHandle], most_jobs: int) -> None:
        """Assign queued jobs to the started fleets, each to the fleet with the least work.

        A fleet gets no further job once it has `most_jobs` jobs.
        """
        shares = self._current_shares(fleets) if self.jobs else []
        kept = []
        while self.jobs:
            shares = [it for it in shares if it.jobs < most_jobs]
            if not any(share.fleet.takes_jobs for share in shares):
                break
            job = self.jobs.popleft()
            cost = estimate_trial_cost(job.scenario)
            share = min(shares, key=lambda share: share.cost)
            share.cost += cost
            share.jobs += 1
            if share.fleet.takes_jobs:
                share.fleet.assign(job)
                self.dealt_cost += cost
            else:
                kept.append(job)
        self.jobs.extendleft(reversed(kept))

    def _current_shares(self, fleets: list[FleetHandle]) -> list[FleetShare]:
        """Return the work that each fleet already has, as one `FleetShare` for each fleet.

        The fleets that have started come first in the list, so that they win ties.
        """
        started = [
            FleetShare(fleet, fleet.estimated_load(), len(fleet.unfinished))
            for fleet in fleets
            if fleet.takes_jobs
        ]
        # A fleet may never get a machine, so the work that the others finish meanwhile is taken
        # from its share. Their batches would otherwise become ever smaller.
        finished_cost = max(0.0, self.dealt_cost - sum(share.cost for share in started))
        late = [fleet for fleet in fleets if not fleet.takes_jobs]
        return started + [FleetShare(fleet, finished_cost / len(late)) for fleet in late]


def _estimate_cost(jobs: Iterable[Job]) -> float:
    return sum(estimate_trial_cost(job.scenario) for job in jobs)
