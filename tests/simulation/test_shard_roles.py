"""Leader changes, split brain and the target `leader` follow the shard of a role."""

import pytest
from support.contention import contended

import capray
from capray.explaining.trial.outage import describe_writes_on_both_sides
from capray.measures.measure import measure
from capray.replica import Replica
from capray.scenario.partition_shapes import NOBODY_LED


class Pairs(Replica):
    """Each pair of nodes is a shard, which its even node leads. Every request succeeds."""

    has_leader = True

    @classmethod
    def placement(cls, key, nodes, settings):
        first = 2 * (int(key[1:]) % (nodes // 2))
        return first, first + 1

    def on_start(self):
        self.role("follower" if self.node % 2 else "leader", shard=self.node // 2)

    def on_request(self, request):
        self.reply(request.id, "ok")


class Usurper(Pairs):
    """Node 3 also makes itself the leader of its shard after 2 s."""

    def on_start(self):
        super().on_start()
        if self.node == 3:
            self.later(2_000_000, self.role, "leader", 1)


def run(policy, *faults, **more):
    timed = [{"at": "1s", "for": "2s", **fault} for fault in faults]
    raw = {"policy": f"{__name__}:{policy}", "nodes": 6, "duration": "4s", "faults": timed}
    return capray.simulate(contended(raw | more))


@pytest.mark.parametrize(("policy", "changes"), [("Pairs", 0), ("Usurper", 1)])
def test_only_leaders_of_the_same_shard_are_rivals(policy, changes):
    record = run(policy, {"shape": "0,1,2|3,4,5"})
    assert measure(record)["leader_changes"] == changes
    assert ("split brain" in describe_writes_on_both_sides(record)) == bool(changes)


@pytest.mark.parametrize(("shape", "us"), [("0,1|rest", 0), ("2|rest", 2_000_000)])
def test_a_leader_needs_a_majority_of_its_own_shard(shape, us):
    assert measure(run("Pairs", {"shape": shape}))["no_leader_us"] == us


@pytest.mark.parametrize(
    ("fields", "node"),
    [({}, 0), ({"shard": 2}, 4), ({"shard": 1, "nodes": ["follower"]}, 3)],
)
def test_a_fault_targets_a_role_in_its_shard(fields, node):
    assert run("Pairs", {"kind": "pause", **fields}).faults[0].nodes == (node,)


def test_a_fault_in_a_shard_without_a_leader_gets_a_note():
    assert run("Pairs", {"kind": "pause", "shard": 7}).faults[0].note == NOBODY_LED


def test_a_request_to_the_leader_goes_to_the_leader_of_its_key():
    requests = [{"at": "1s", "node": -1, "f": "read", "key": key} for key in ("k1", "k2")]
    record = run("Pairs", requests=requests, workload={"rate": 0})
    assert [op.node for op in record.history] == [2, 4]
