"""Dynamo's sentences on which no other test failed when they were broken (DeCandia et al., SOSP
2007): hints, repair, membership, clocks."""

from itertools import permutations
from typing import Any

from support.dynamo_cluster import MINORITY, S, cluster, send_request

from capray.policies.common import vector_clock
from capray.policies.common.vector_clock import Clock, Version
from capray.policies.dynamo.messages import Gossip, HandedOff, HandOff, Ping, Store
from capray.policies.dynamo.replica import Dynamo
from capray.policies.dynamo.settings import DynamoSettings
from capray.replica import SEND, VERSION
from capray.replica.random_streams import Stream
from capray.replica.testing import FakeLink


class Prompt(Dynamo):
    """One whose disk takes no time."""

    def when_synced(self, method: Any, *about: Any) -> None:
        method(*about)


def node_of(number: int, **settings: Any) -> Dynamo:
    """One node, driven by hand."""
    replica = Prompt(
        number,
        5,
        DynamoSettings(partitioner="key_number", **settings),
        Stream(0, "replica", number),
    )
    replica.on_start()
    replica.effects.clear()
    return replica


def sent(replica: Dynamo, kind: type) -> list[tuple[int, Any]]:
    """What it has sent of this kind since it was last asked."""
    found = [
        (effect[1], effect[2])
        for effect in replica.effects
        if effect[0] == SEND and type(effect[2]) is kind
    ]
    replica.effects.clear()
    return found


def version(value: str, *clock: tuple[int, int, int]) -> Version:
    return (clock, value, 0)


# ---- 4.6, hinted handoff -------------------------------------------------------------------------
def test_a_hint_is_handed_off_only_after_its_target_recovers() -> None:
    """4.6: "Upon detecting that A has recovered, D will attempt to deliver the replica to A": the
    scans in between send nothing."""
    node = node_of(3)
    node.membership.suspect(0)
    node.on_message(1, Store(7, "k0", version("v", (1, 1, 0)), 0))
    node.effects.clear()
    node.handoff.scan()
    assert not sent(node, HandOff)
    node.membership.answered(0)
    assert [to for to, _ in sent(node, HandOff)] == [0]


def test_a_late_acknowledgement_of_an_earlier_handoff_batch_drops_no_hint() -> None:
    """4.6: "Once the transfer succeeds, D may delete the object from its local store": that
    transfer, not one that was given up."""
    node = node_of(3)
    node.on_message(1, Store(7, "k0", version("a", (1, 1, 0)), 0))
    node.handoff.scan()
    first = sent(node, HandOff)[0][1]
    node.handoff.unanswered(0)  # no answer came
    node.on_message(1, Store(8, "k0", version("b", (1, 2, 0)), 0))
    node.membership.answered(0)
    second = sent(node, HandOff)[0][1]
    node.on_message(0, HandedOff(first.id))
    assert node.handoff.hints == {0: {"k0": (version("b", (1, 2, 0)),)}}
    node.on_message(0, HandedOff(second.id))
    assert node.handoff.hints == {}


# ---- 4.5 and 5, coordinators ---------------------------------------------------------------------
def test_a_coordinator_syncs_a_write_locally_before_sending_to_other_replicas() -> None:
    """4.5: "the coordinator generates the vector clock for the new version and writes the new
    version locally. The coordinator then sends the new version (along with the new vector clock) to
    the N highest-ranked reachable nodes"."""
    link = FakeLink(
        Dynamo,
        5,
        DynamoSettings(partitioner="key_number", client="last-write-wins"),
        sync_us=50_000,
    )
    link.run_for(2 * S)
    for node in (1, 2):  # of k0's nodes 0, 1 and 2 the second and the third
        begun = link.now
        link.request(node, "write", "k0", f"by {node}")
        link.run_for(40_000)
        assert not [
            line
            for line in link.log
            if f"{node} -> " in line
            and "Store(" in line
            and float(line.split("ms")[0]) * 1000 > begun
        ]
        link.run_for(2 * S)
    assert link.values("k0") == ["by 2"] * 3 + [None] * 2


def test_read_repair_runs_as_soon_as_all_replicas_have_replied() -> None:
    """5, the read's state machine: it "waits for a small period of time to receive any outstanding
    responses", and no longer than they take: "If stale versions were returned in any of the
    responses, the coordinator updates those nodes with the latest version."
    """
    link = cluster()
    send_request(link, 0, "write", "k0", "old")
    link.run_for(S)
    link.replica(2).data["k0"] = ()
    link.wait(link.request(0, "read", "k0"))
    link.run_for(5_000)
    assert link.values("k0") == ["old"] * 3 + [None] * 2 and not link.replica(0).pending


def test_read_repair_runs_as_soon_as_an_unresponsive_replica_is_suspected() -> None:
    """The same, where an answer does not come: after the time that makes the node suspect, not
    after the request's whole time."""
    link = FakeLink(Dynamo, 3, DynamoSettings(partitioner="key_number"))
    link.run_for(2 * S)
    send_request(link, 0, "write", "k0", "v")
    link.run_for(S)
    link.replica(1).data["k0"] = ()
    link.cut([[2]])
    link.wait(link.request(0, "read", "k0"))
    link.run_for(500_000)
    assert link.values("k0") == ["v"] * 3 and not link.replica(0).pending


def test_losing_a_node_abandons_only_the_requests_forwarded_to_that_node() -> None:
    """4.5: any reachable node of the list coordinates: what another one has under way goes on."""
    link = cluster(client="last-write-wins")
    link.cut([[1], [0, 2, 3, 4]])
    to_silent, to_well = link.request(4, "write", "k1", "a"), link.request(4, "write", "k0", "b")
    link.run_for(450_000)
    assert [
        link.replies[each].outcome if each in link.replies else "waits"
        for each in (to_silent, to_well)
    ] == ["info", "ok"]
    node = node_of(4, client="last-write-wins")
    node.forwards.update({1: (11, 0), 2: (12, 1)})
    node.lost(1)
    assert node.forwards == {1: (11, 0)}


def test_an_already_superseded_version_is_recorded_as_late() -> None:
    """The record of versions: what descends from it was here already."""
    node = node_of(0)
    node.apply("k0", version("new", (1, 2, 0)))
    node.effects.clear()
    node.apply("k0", version("old", (1, 1, 0)))
    assert [effect[1:5] for effect in node.effects] == [
        ("k0", "old", vector_clock.version_sort_key(version("old", (1, 1, 0))), "late")
    ]


# ---- 4.8, failures -------------------------------------------------------------------------------
def test_a_suspected_node_is_pinged_and_gossip_resumes_when_the_node_recovers() -> None:
    """4.8.3: "Node A then uses alternate nodes to service requests that map to B's partitions; A
    periodically retries B to check for the latter's recovery"."""
    node = node_of(0)
    node.membership.unanswered(1)
    assert node.membership.suspected[1]
    node.on_connected(1)
    assert [to for to, _ in sent(node, Ping)] == [1]
    node.membership.retry(1)
    assert [to for to, _ in sent(node, Ping)] == [1]
    node.membership.answered(1)
    node.membership.probe(1)
    node.membership.unanswered(1)
    node.membership.answered(1)
    node.effects.clear()
    node.membership.probe(1)
    assert [to for to, _ in sent(node, Gossip)] == [1], (
        "not: still waiting for the answer that never came"
    )


def test_suspected_nodes_on_both_sides_are_cleared_after_the_partition_heals() -> None:
    link = cluster()
    link.cut(MINORITY, mode="drop")
    link.run_for(20 * S)
    assert [sum(link.replica(node).membership.suspected) for node in range(5)] == [3, 3, 2, 2, 2]
    link.heal()
    link.run_for(3 * S)
    assert not any(any(link.replica(node).membership.suspected) for node in range(5))


# ---- 4.4, vector clocks --------------------------------------------------------------------------
def drawn(seed: int) -> list[Clock]:
    """Two to four clocks of few nodes, small counters and stamps that say nothing."""
    dice = Stream(seed, "clocks")
    return [
        tuple((node, 1 + dice.below(5), dice.below(4)) for node in range(4) if dice.below(3))
        for _ in range(2 + dice.below(3))
    ]


def test_a_merged_vector_clock_is_the_least_upper_bound_of_its_inputs() -> None:
    """4.4: the client's context covers the versions that it read, whatever their order, and nothing
    else."""
    samples = [drawn(seed) for seed in range(200)]
    assert any(vector_clock.merge(given) not in given for given in samples if given)
    for given in samples:
        merged = vector_clock.merge(given)
        assert all(vector_clock.descends(merged, clock) for clock in given), given
        entries = {entry[:2] for clock in given for entry in clock}
        assert {entry[:2] for entry in merged} <= entries, given
        assert list(merged) == sorted(merged), given


def test_the_version_sort_key_follows_vector_clock_descent_regardless_of_timestamps() -> None:
    """4.4: descent is by counters; a descendant's stamps may be older, where its coordinator's
    clock is slow."""
    older = 0
    for seed in range(200):
        for a, b in permutations(drawn(seed), 2):
            if vector_clock.descends(a, b) and not vector_clock.descends(b, a):
                assert vector_clock.version_sort_key(
                    version("a", *a)
                ) > vector_clock.version_sort_key(version("b", *b)), (a, b)
                older += sum(entry[2] for entry in a) < sum(entry[2] for entry in b)
    assert older > 10, "the stamps must be able to mislead"


def test_a_get_does_not_return_a_value_that_a_power_failure_could_lose() -> None:
    """6.1: only with the object buffer, which is no option here, "a server crash can result in
    missing writes"."""
    settings = DynamoSettings(partitioner="key_number", r=1, w=1)
    link = FakeLink(Dynamo, 4, settings, sync_us=9_000)
    link.run_for(S)
    put = link.request(0, "write", "k0", "v")
    link.run_for(8_000)
    get = link.request(0, "read", "k0")
    link.run_for(600)
    assert put not in link.replies and link.replies[get].result is None
    for node in range(4):
        link.crash(node, host=True)
    link.run_for(S)
    for node in range(4):
        link.restart(node)
    link.run_for(10 * S)
    assert link.wait(link.request(0, "read", "k0")).result is None


def test_a_restarted_node_reports_superseded_versions_to_the_trial_record() -> None:
    """Its process died after the disk had the newer version, and before the record was told."""
    node = node_of(0)
    old, new = version("old", (1, 1, 0)), version("new", (1, 2, 0))
    node.on_restart([("put", "k0", old), ("put", "k0", new), ("change", 1)])
    told = [effect[2:6:3] for effect in node.effects if effect[0] == VERSION]
    assert told == [("new", ("old",))]
