"""Both of Ray's autoscalers start machines for the engine `actors`, whatever the node types declare.

The cluster is fake, but the decisions are those of Ray's own schedulers.
"""

from types import SimpleNamespace

import pytest
from ray.autoscaler._private import resource_demand_scheduler as version_1
from ray.autoscaler._private.node_provider_availability_tracker import NodeAvailabilitySummary
from ray.autoscaler.v2 import scheduler as version_2
from ray.autoscaler.v2.instance_manager.config import NodeTypeConfig
from ray.autoscaler.v2.utils import ResourceRequestUtil
from ray.core.generated.autoscaler_pb2 import GangResourceRequest
from support.fake_cluster import GB, FakeCluster

from capray import InputError, Scenario
from capray.ray_actors.fleet.fleets import Fleets

MOST_WORKERS = 20


def ask_version_1(node_types, tasks, groups):
    """Return how many machines of each type the first autoscaler starts for the waiting work."""
    configs = {
        name: {"resources": resources, "max_workers": MOST_WORKERS}
        for name, resources in node_types.items()
    }
    head = {"head": {"resources": {}, "max_workers": 0}}
    provider = SimpleNamespace()
    scheduler = version_1.ResourceDemandScheduler(provider, configs | head, MOST_WORKERS, "head", 9)
    demands = [bundle for bundles in groups for bundle in bundles] + tasks
    unknown = NodeAvailabilitySummary({})
    return scheduler.get_nodes_to_launch([], {"head": 1}, demands, {}, [], {}, [], unknown)[0]


def ask_version_2(node_types, tasks, groups):
    """Return how many machines of each type the second autoscaler starts for the waiting work."""
    make = ResourceRequestUtil.make
    request = version_2.SchedulingRequest(
        disable_launch_config_check=True,
        node_type_configs={
            name: NodeTypeConfig(name, 0, MOST_WORKERS, resources=resources)
            for name, resources in node_types.items()
        },
        resource_requests=ResourceRequestUtil.group_by_count(list(map(make, tasks))),
        gang_resource_requests=[GangResourceRequest(requests=map(make, it)) for it in groups],
    )
    reply = version_2.ResourceDemandScheduler().schedule(request)
    return {launch.instance_type: launch.count for launch in reply.to_launch}


@pytest.fixture(params=[ask_version_1, ask_version_2])
def autoscaled(request, monkeypatch):
    """Return a function that creates a cluster from node types, each with its CPUs and memory."""

    def create(declares_memory, **sizes):
        node_types = {
            name: {"CPU": cpus} | ({"memory": memory} if declares_memory else {})
            for name, (cpus, memory) in sizes.items()
        }

        def autoscaler(tasks, groups):
            counts = request.param(node_types, tasks, groups)
            return [sizes[name] for name, count in counts.items() for _ in range(count)]

        cluster = FakeCluster(monkeypatch)
        cluster.autoscaler = autoscaler
        return cluster

    return create


def run_on_actors(trials, nodes=3):
    scenario = Scenario(policy="abd", nodes=nodes, duration_us=10_000, quiet_us=0).resolved()
    fleets = Fleets()
    try:
        jobs = [(key, scenario, 0) for key in range(trials)]
        assert len(list(fleets.run(jobs, process_record=lambda *_: None))) == trials
    finally:
        fleets.close()


@pytest.mark.parametrize("declares_memory", [True, False])
def test_an_empty_cluster_gets_a_machine(autoscaled, declares_memory):
    cluster = autoscaled(declares_memory, worker=(2, 8 * GB))
    run_on_actors(4)
    assert len(cluster.machines) == 1
    assert cluster.leftovers() == []


def test_a_cluster_whose_head_has_cpus_grows_without_declared_memory(autoscaled):
    cluster = autoscaled(declares_memory=False, worker=(2, 8 * GB))
    cluster.add_machine(2)
    run_on_actors(100)
    assert len(cluster.machines) >= 3


def test_only_a_node_type_that_holds_the_fleet_is_started(autoscaled):
    cluster = autoscaled(declares_memory=True, small=(1, 0.2 * GB), large=(4, 8 * GB))
    run_on_actors(4)
    assert [machine.cpus for machine in cluster.machines] == [4]


@pytest.mark.parametrize("declares_memory", [True, False])
def test_the_run_stops_if_no_node_type_can_hold_a_fleet(autoscaled, declares_memory):
    cluster = autoscaled(declares_memory, worker=(2, 0.2 * GB))
    with pytest.raises(InputError, match="need 0.32 GB of memory, but the largest machine offers"):
        run_on_actors(4)
    assert len(cluster.machines) == 1
