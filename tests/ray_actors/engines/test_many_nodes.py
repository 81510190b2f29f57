"""Clusters of more than 64 nodes give the same record in the actors' windowed loop as locally.

Above 64 nodes, a bit mask of the nodes no longer fits into a MessagePack integer.
"""

import os
from typing import Any

import pytest
from support.contention import contended

from capray.errors import InputError
from capray.policies import POLICIES
from capray.ray_actors.engines.engine import run
from capray.replica import Message, Replica, Request
from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

long = pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="runs with CAPRAY_FULL=1")
LIMITED = {"mongodb"}


def large(policy: str, nodes: int, **fields: Any) -> Scenario:
    partition = {"shape": "majority", "at": "600ms", "for": "400ms"}
    timing = {"duration": "1500ms", "quiet": "200ms", "faults": [partition]}
    load = {"rate": 0.5, "keys": 1}
    return contended({"policy": policy, "nodes": nodes, "workload": load, **timing, **fields})


class Wide(Message, frozen=True):
    mask: int
    anything: Any
    masks: tuple[int, ...]


class SendsWideIntegers(Replica):
    """Answers each request with a digest of the wide integers that the node has received."""

    MESSAGES = (Wide,)
    received = 0

    def on_start(self) -> None:
        wide = 3 << 90 + self.node
        self.send(1 - self.node, Wide(wide, -wide, (7, wide)))
        self.send(1 - self.node, Wide(5, 6, ()))

    def on_message(self, src: int, message: Any) -> None:
        self.received += hash((message.mask, message.anything, message.masks)) % 1000 + 1

    def on_request(self, request: Request) -> None:
        self.reply(request.id, "ok", self.received)


def test_any_policy_may_send_integers_of_more_than_64_bits() -> None:
    scenario = large(f"{__name__}:SendsWideIntegers", 2, workload={"rate": 5}, trace_us=(0, 9000))
    record = simulate(scenario.resolved(), 3)
    assert any(operation.result for operation in record.history)
    assert simulate_in_windows(scenario.resolved(), 3) == record


def test_zookeeper_adds_a_server_whose_number_is_above_64() -> None:
    """The ensemble starts with three servers, because an election among 66 takes seconds."""
    add = {"kind": "add", "nodes": [65], "at": "400ms"}
    fields = {"members": 3, "faults": [add], "settings": {"reconfig_enabled": True}}
    scenario = large("zookeeper", 66, **fields).resolved()
    record = simulate(scenario, 2)
    assert any(65 in event.voters for event in record.members)
    assert simulate_in_windows(scenario, 2).digest() == record.digest()


def test_mongodb_refuses_more_members_than_a_real_replica_set_has() -> None:
    with pytest.raises(InputError, match="at most 50"):
        large("mongodb", 100).resolved()


@long
@pytest.mark.ray
@pytest.mark.timeout(1800)
@pytest.mark.usefixtures("shared_ray")
@pytest.mark.parametrize(
    "policies",
    [["etcd", "cassandra"], [policy for policy in POLICIES if policy not in LIMITED]],
    ids=["two-policies", "all"],
)
def test_a_policy_gives_the_same_record_on_100_node_actors(policies: list[str]) -> None:
    """This test reserves 3.2 GB of memory on Linux. `.ci/run actors` runs its shorter form."""
    jobs = [(key, large(policy, 100).resolved(), 1) for key, policy in enumerate(policies)]
    on_actors = {policies[key]: record.digest() for key, record, _ in run(jobs, "actors")}
    assert on_actors == {policies[key]: simulate(*trial).digest() for key, *trial in jobs}
