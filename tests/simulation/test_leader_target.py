"""`leader` means the node that leads when a fault begins, and not the last one that claimed to."""

import pytest
from msgspec.structs import replace
from support.contention import contended

from capray import simulate
from capray.addons.real_servers.struck_nodes import faults_as_they_struck
from capray.replica import SECOND, Replica
from capray.scenario.workload import LEADER


class Failover(Replica):
    """Node 1 replaces node 0, which later claims its old role for a moment and then steps down."""

    has_leader = True
    SHARD = None
    ROLES = (
        (1, 1, "leader"),
        (2, 0, "down"),
        (3, 0, "leader"),
        (4, 0, "follower"),
        (6, 1, "follower"),
    )

    def on_start(self):
        self.role("follower" if self.node else "leader", self.SHARD)
        for at, node, role in self.ROLES:
            if node == self.node:
                self.later(at * SECOND, self.role, role, self.SHARD)

    def on_request(self, request):
        self.reply(request.id, "ok")


class ShardFailover(Failover):
    SHARD = 0


def scenario_of(*faults, policy="Failover", **fields):
    raw = {"policy": f"{__name__}:{policy}", "nodes": 3, "duration": "9s", "workload": {"rate": 0}}
    return contended(raw | {"faults": [{"for": "1s", **fault} for fault in faults]} | fields)


@pytest.mark.parametrize("policy", ["Failover", "ShardFailover"])
@pytest.mark.parametrize(
    ("at", "leader"),
    [("0.5s", 0), ("3.5s", 1), ("5s", 1), ("7s", 0)],
    ids=["first leader", "old primary claims its role", "it has stepped down", "nobody leads"],
)
def test_faults_and_requests_go_to_the_current_leader(policy, at, leader):
    pause, isolation = {"kind": "pause", "at": at}, {"shape": "isolate-leader", "at": at}
    request = {"at": at, "node": LEADER, "f": "read", "key": "k0"}
    record = simulate(scenario_of(pause, isolation, policy=policy, requests=[request]))
    assert record.faults[0].nodes == (leader,)
    assert (leader,) in record.faults[1].groups
    assert record.history[0].node == leader


@pytest.mark.parametrize(
    ("fault", "missed"),
    [
        ({"kind": "pause"}, {"kind": "pause", "nodes": [0]}),
        ({"shape": "isolate-leader"}, {"shape": "0|1,2"}),
    ],
)
def test_a_simulation_strikes_the_node_that_a_stored_real_fault_struck(fault, missed):
    scenario = scenario_of(fault | {"at": "5s"})
    assert faults_as_they_struck(scenario, simulate(scenario)) == scenario.faults
    stored = simulate(scenario_of(missed | {"at": "5s"}))
    pinned = replace(scenario, faults=faults_as_they_struck(scenario, stored)).resolved()
    [window], [real_window] = simulate(pinned).faults, stored.faults
    assert window.nodes == real_window.nodes
    assert set(window.blocked) == set(real_window.blocked)
    assert sorted(window.groups) == sorted(real_window.groups)
