"""The fleets that a run requests follow the cluster, leave CPUs to tasks, and fit into memory."""

from types import SimpleNamespace

import pytest

from capray.errors import InputError
from capray.ray_actors.cluster.cluster_state import ClusterState, Machine
from capray.ray_actors.fleet import fleets, reservation
from capray.ray_actors.fleet.fleet_handle import FleetState
from capray.ray_actors.fleet.fleet_run import Demand
from capray.ray_actors.fleet.reservation import ACTOR_BYTES, plan_reservation


class FakeFleet(fleets.Fleet):
    def _begin_start(self):
        self.unfinished, self.machines = {}, set()
        self.group = self.network = None
        self.state = FleetState.PENDING if self.reservation else FleetState.READY

    def grant(self, machine="0", jobs=("a job",)):
        self.state = FleetState.READY
        self.machines = {machine}
        self.unfinished = dict(enumerate(jobs))

    def close(self):
        self.state = FleetState.CLOSED


@pytest.fixture(autouse=True)
def ignore_the_shared_rays_fork_server(monkeypatch):
    monkeypatch.setattr(reservation, "workers_are_forked", lambda: False)


@pytest.fixture
def cluster(monkeypatch):
    """Return a fake cluster, whose machines have `cpus` and each the memory for `actors` actors."""
    it = SimpleNamespace(cpus=[], actors=1000, dead={}, can_grow=False, groups={}, caller="")

    def read():
        machines = {str(i): Machine(n, it.actors * ACTOR_BYTES) for i, n in enumerate(it.cpus)}
        return ClusterState(machines, 0, it.dead)

    monkeypatch.setattr(fleets, "read_cluster", read)
    monkeypatch.setattr(fleets, "read_reserved_cpus", lambda: it.groups)
    monkeypatch.setattr(fleets, "cluster_can_grow", lambda: it.can_grow)
    monkeypatch.setattr(fleets, "machine_of_calling_worker", lambda: it.caller)
    monkeypatch.setattr(fleets, "Fleet", FakeFleet)
    monkeypatch.setattr(fleets.CpuDemand, "follow", lambda *_: None)
    return it


def requested_cpus(pool, hosts=5, jobs=900, has_tasks=False):
    pool.resize(Demand(hosts, jobs, jobs, has_tasks))
    return [fleet.cpus for fleet in pool.members]


@pytest.mark.parametrize(
    ("cpus", "number", "alone", "beside_tasks"),
    [
        ([1], 0, [1], []),
        ([2], 0, [1], [1]),
        ([2], 3, [1, 1], [1]),
        ([6], 0, [1, 2, 2], [1, 2, 2]),
        ([6], 3, [1, 2, 2], [1, 2, 2]),
        ([1, 1], 0, [1, 1], [1]),
        ([8, 4, 1], 0, [1, 2, 2, 2, 2, 2], [1, 2, 2, 2, 2, 2]),
    ],
)
def test_fleets_fill_the_cluster_but_leave_a_cpu_for_a_task(
    cluster, cpus, number, alone, beside_tasks
):
    cluster.cpus = cpus
    assert requested_cpus(fleets.Fleets(number)) == alone
    assert requested_cpus(fleets.Fleets(number), has_tasks=True) == beside_tasks


def test_a_fleet_does_not_take_the_last_cpu_that_other_sweeps_have_left(cluster):
    cluster.cpus, cluster.groups = [2], {"another sweep": 1}
    assert requested_cpus(fleets.Fleets(), has_tasks=True) == []


def test_a_fleet_gives_way_to_tasks_when_the_cluster_shrinks_to_its_cpu(cluster):
    cluster.cpus, pool = [1, 1], fleets.Fleets()
    requested_cpus(pool, has_tasks=True)
    pool.members[0].grant()
    cluster.cpus = [1]
    assert pool.resize(Demand(5, 900, 899, has_tasks=True)) == ["a job"]
    assert pool.members == []


def test_requests_stay_ahead_of_a_growing_cluster_and_keep_their_place_in_rays_queue(cluster):
    cluster.can_grow, pool = True, fleets.Fleets()
    assert requested_cpus(pool) == [1, 2, 2, 2]
    earlier = list(pool.members)
    cluster.cpus = [8]
    assert len(requested_cpus(pool)) == 8
    assert pool.members[:4] == earlier


def test_pending_and_long_idle_fleets_are_released_when_no_trial_waits(cluster):
    cluster.cpus, pool = [6], fleets.Fleets()
    requested_cpus(pool)
    busy, idle, pending = pool.members
    busy.grant()
    idle.grant(jobs=())
    idle.last_busy = float("-inf")
    pool.resize(Demand(5, 900, 0, has_tasks=False))
    assert pool.members == [busy]
    assert pending.state is FleetState.CLOSED


def test_only_the_first_fleet_of_a_sweep_inside_a_ray_task_has_no_reservation(cluster):
    cluster.cpus, cluster.caller = [4], "0"
    assert requested_cpus(fleets.Fleets()) == [0, 2]


@pytest.mark.parametrize(("nodes", "trials", "number"), [(5, 9, 2), (5, 900, 8), (20, 900, 4)])
def test_only_the_fleets_start_that_are_needed_and_fit_in_memory(cluster, nodes, trials, number):
    cluster.cpus, cluster.actors = [16], 100
    assert len(requested_cpus(fleets.Fleets(), nodes, trials)) == number


def test_a_packed_fleet_must_fit_on_one_machine(cluster):
    cluster.cpus, cluster.actors = [16] * 20, 100
    assert len(requested_cpus(fleets.Fleets(), hosts=99)) == 20
    with pytest.raises(
        InputError,
        match="--engine tasks gives the same results sooner.*--nodes-per-actor.*--placement spread",
    ):
        requested_cpus(fleets.Fleets(), hosts=100)
    assert requested_cpus(fleets.Fleets(placement="spread"), hosts=100)


@pytest.mark.parametrize(("hosts", "shared"), [(100, 2), (198, 2), (199, 3), (1000, 11)])
def test_a_refusal_names_the_fewest_nodes_per_actor_that_fit(cluster, hosts, shared):
    cluster.cpus, cluster.actors = [2], 100
    with pytest.raises(InputError, match=f"use --nodes-per-actor {shared} or "):
        requested_cpus(fleets.Fleets(), hosts=hosts)
    assert requested_cpus(fleets.Fleets(nodes_per_actor=shared), hosts=hosts)


def test_a_spread_fleet_uses_more_bundles_than_machines_if_these_differ_in_memory():
    machines = [Machine(4, 9 * ACTOR_BYTES), Machine(4, 3 * ACTOR_BYTES)]
    assert plan_reservation(11, "spread", machines) == (4, 1, 3 * ACTOR_BYTES)
    assert plan_reservation(12, "spread", machines) is None


def test_a_number_of_fleets_that_does_not_fit_is_reported_once(cluster, capsys):
    cluster.cpus, pool = [2], fleets.Fleets(3)
    requested_cpus(pool)
    requested_cpus(pool)
    assert capsys.readouterr().err.count("only 2 of 3 fleets") == 1


def test_no_fleet_is_requested_that_would_get_no_trial(cluster):
    cluster.cpus = [16]
    pool = fleets.Fleets(4)
    pool.resize(Demand(5, 60, 2, has_tasks=False))
    assert len(pool.members) == 2


def test_300_nodes_fit_a_machine_with_16_gb_only_if_their_actors_are_forked(monkeypatch):
    laptop = [Machine(2, 0.7 * 14e9)]  # Ray offers 70% of the free memory.
    assert plan_reservation(300, "pack", laptop) is None
    monkeypatch.setattr(reservation, "workers_are_forked", lambda: True)
    assert plan_reservation(300, "pack", laptop) == (1, 2, 301 * reservation.FORKED_ACTOR_BYTES)
