"""Fleets that become ready one after another get equal work."""

from itertools import product

import pytest

from capray.ray_actors.fleet.fleet_handle import FleetHandle, FleetState
from capray.ray_actors.fleet.fleet_run import FleetRun
from capray.ray_actors.jobs.trial_jobs import Job
from capray.simulation.trial import Trial
from capray.sweep.grid import Grid, Sweep, Variant, build_trial_scenario, points


class PendingFleet(FleetHandle):
    def _become_ready(self):
        self.state = FleetState.PENDING

    def submit_waiting_jobs(self, *_):
        pass


def make_jobs(nodes=(3, 21), seeds=3):
    """Return trials like those of the README's command, but much shorter."""
    sweep = Sweep(
        name="dealt",
        variants=tuple(Variant(label=it, policy=it) for it in ("mysql", "zookeeper", "cassandra")),
        grids=(Grid(nodes=nodes, durations=("100ms", "400ms", "1200ms")),),
        at_us=500_000,
        after_us=200_000,
        until_settled=False,
        base={"quiet_us": 0, "workload": {"rate": 1, "keys": 1}},
    )
    pairs = enumerate(product(points(sweep), range(seeds)))
    return [
        Job(key, build_trial_scenario(sweep, point, seed), seed) for key, (point, seed) in pairs
    ]


def deal(jobs, fleet_count):
    fleets = [PendingFleet() for _ in range(fleet_count)]
    run = FleetRun(fleets, jobs)
    for fleet in fleets:
        fleet.state = FleetState.READY
        run.submit_waiting_jobs()
    assert sorted(key for fleet in fleets for key in fleet.unfinished) == [it.key for it in jobs]
    return fleets


def count_messages(job):
    trial = Trial(job.scenario, job.seed)
    trial.advance(trial.end_us)
    return trial.network.messages


@pytest.mark.extended
@pytest.mark.parametrize(("nodes", "seeds"), [((3, 21), 3), ((3, 5, 9), 4)])
def test_none_of_four_fleets_carries_more_than_35_percent_of_the_messages(nodes, seeds):
    work = [sum(map(count_messages, fleet.unsent)) for fleet in deal(make_jobs(nodes, seeds), 4)]
    assert max(work) <= 0.35 * sum(work)


@pytest.mark.parametrize("fleet_count", [2, 4, 7, 18])
def test_every_fleet_gets_its_share_of_the_large_clusters(fleet_count):
    fleets = deal(make_jobs(), fleet_count)
    large = [sum(job.scenario.nodes == 21 for job in fleet.unsent) for fleet in fleets]
    assert min(large) >= 1
    assert max(large) - min(large) <= 1


def test_a_fleet_keeps_its_batch_size_while_another_never_starts():
    fleet = PendingFleet()
    fleet.state = FleetState.READY
    run = FleetRun([fleet, PendingFleet()], make_jobs(nodes=(3,), seeds=4))
    for _ in range(2):
        run.submit_waiting_jobs()
        assert len(fleet.unfinished) == 18
        fleet.unfinished.clear()
