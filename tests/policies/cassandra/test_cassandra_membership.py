"""Cassandra's members come, go and are replaced: the rules of StorageService, RangeStreamer and
TokenMetadata, 5.0."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.contention import contended

from capray.addons.searching.generate import build_search_space
from capray.policies.cassandra.profile import Profile
from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import CassandraSettings
from capray.policies.cassandra.topology import JOINING, LEAVING, LEFT, NORMAL, Topology
from capray.record.record import Record
from capray.replica import Request, Stream
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

DOWN = {"kind": "crash-host", "nodes": [1], "at": "2s", "for": "110s"}


def trial(nodes: int, duration: str, *faults: dict[str, Any], **given: Any) -> Record:
    """Three replicas of each of five keys, read and written at QUORUM."""
    level = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
    settings = {
        "replication_factor": 3,
        "partitioner": "key_number",
        "num_tokens": 1,
        "ring_delay": "5s",
        **level,
    }
    scenario = contended(
        {
            "policy": "cassandra",
            "nodes": nodes,
            "settings": settings | given,
            "faults": list(faults),
            "duration": duration,
            "workload": {"rate": 3},
        }
    )
    return simulate(scenario, 1)


def said(record: Record, what: str) -> list[tuple[int, str]]:
    """Who said so, and why."""
    return [(event.node, event.why) for event in record.members if event.what == what]


def members(record: Record, node: int) -> tuple[int, ...]:
    """Whom a node counts as members in the end."""
    return [e.voters for e in record.members if e.what == "counts" and e.node == node][-1]


def test_a_joining_node_serves_clients_only_after_streaming_and_gossip_settling() -> None:
    """StorageService.joinTokenRing: 2 s, ring_delay, the streams. Its port opens once gossip has
    settled after that (CassandraDaemon.setup), 8 s later."""
    record = trial(4, "25s", {"kind": "add", "nodes": [3], "at": "5s"})
    joined = next(e.at for e in record.members if e.what == "counts" and 3 in e.voters)
    assert 12_000_000 <= joined < 12_100_000 and members(record, 0) == (0, 1, 2, 3)
    assert {e.node for e in record.members if e.what == "received"} == {3}
    own = [op for op in record.history if op.node == 3 and not op.final]
    assert {op.type for op in own if op.invoke < joined + 8_000_000} == {"fail"}
    assert {op.type for op in own if op.invoke > joined + 8_000_000} == {"ok"}
    assert all(op.type == "ok" for op in record.history if op.node != 3)


def test_a_dead_replica_blocks_bootstrap_of_a_new_node_but_can_be_replaced() -> None:
    """RangeStreamer: a range moves from the replica that loses it, or not at all, so that no
    acknowledged write is left behind; a replacement may read any replica."""
    joining = trial(4, "15s", DOWN | {"for": "12s"}, {"kind": "add", "nodes": [3], "at": "4s"})
    assert said(joining, "exits") == [(3, "A node required to move the data consistently is down")]
    replaced = trial(4, "115s", DOWN, {"kind": "replace", "nodes": [1], "by": 3, "at": "4s"})
    assert members(replaced, 0) == members(replaced, 2) == (0, 2, 3)
    assert said(replaced, "exits") == [(1, "no member any more")]


@pytest.mark.parametrize(
    "nodes, duration, faults, refusal",
    [
        (
            4,
            "70s",
            [{"kind": "replace", "nodes": [1], "by": 3, "at": "2s"}],
            (3, "Cannot replace a live node..."),
        ),
        (
            5,
            "15s",
            [{"kind": "add", "nodes": [3], "at": "2s"}, {"kind": "add", "nodes": [4], "at": "6s"}],
            (4, "Other bootstrapping/leaving/moving nodes detected"),
        ),
        (
            3,
            "10s",
            [{"kind": "wipe", "nodes": [1], "at": "2s", "for": "1s"}],
            (1, "A node with this address already exists, cancelling join"),
        ),
    ],
)
def test_a_node_that_is_not_allowed_to_join_exits_with_the_reason(
    nodes: int, duration: str, faults: list[dict[str, Any]], refusal: tuple[int, str]
) -> None:
    ((node, why),) = said(trial(nodes, duration, *faults), "exits")
    assert (node, why[: len(refusal[1])]) == refusal


@pytest.mark.extended
@pytest.mark.parametrize(("at", "refused"), [(290, True), (330, False)])
def test_a_failed_bootstrap_blocks_other_joins_for_five_minutes(at: int, refused: bool) -> None:
    """Gossiper.getFatClientTimeoutForEndpoint: a node that was bootstrapping is kept for
    cassandra.failed_bootstrap_timeout_ms, 300 s after it was last heard of."""
    joins = {"kind": "add", "nodes": [3], "at": "5s"}
    dies = {"kind": "crash-host", "nodes": [3], "at": "9s", "for": "0s"}
    record = trial(5, f"{at + 15}s", joins, dies, {"kind": "add", "nodes": [4], "at": f"{at}s"})
    assert [node for node, why in said(record, "exits") if "Other bootstrapping" in why] == (
        [4] if refused else []
    )
    assert members(record, 0) == ((0, 1, 2) if refused else (0, 1, 2, 4))


@pytest.mark.parametrize(("factor", "is_named"), [(2, True), (3, False)])
def test_a_note_names_the_system_keyspace_that_alone_blocks_a_decommission(
    factor: int, is_named: bool
) -> None:
    record = trial(3, "8s", {"kind": "remove", "nodes": [2], "at": "3s"}, replication_factor=factor)
    notes = Profile().trial_notes(CassandraSettings(replication_factor=factor), record)
    assert ("system_distributed" in " ".join(notes)) == is_named


def test_decommission_streams_ranges_away_but_is_rejected_in_a_three_node_cluster() -> None:
    """StorageService.decommission; system_distributed has three replicas."""
    leaving = {"kind": "remove", "nodes": [2], "at": "3s"}
    (refused,) = said(trial(3, "8s", leaving), "refused")
    assert refused[0] == 2 and "(RF = 3, N = 3)" in refused[1]
    record = trial(5, "20s", leaving)
    assert said(record, "exits") == [(2, "decommissioned")]
    assert {e.node for e in record.members if e.what == "received"} == {0, 3, 4}
    assert members(record, 0) == (0, 1, 3, 4)
    assert all(op.type == "ok" for op in record.history if op.node != 2)


def test_removenode_streams_a_dead_nodes_ranges_from_the_remaining_replicas() -> None:
    """StorageService.removeNode, restoreReplicaCount: once the dead one is seen to be down."""
    record = trial(5, "35s", DOWN | {"for": "30s"}, {"kind": "remove", "nodes": [1], "at": "4s"})
    taken = next(e.at for e in record.members if e.what == "taken")
    assert taken > 15_000_000
    assert {e.node for e in record.members if e.what == "received"} == {2, 3, 4}
    assert members(record, 0) == (0, 2, 3, 4)


def test_a_write_goes_to_a_pending_replica_and_needs_an_extra_acknowledgement() -> None:
    """ConsistencyLevel.blockForWrite: of three replicas and one pending, QUORUM takes three."""
    settings = CassandraSettings(write_consistency="QUORUM", partitioner="key_number", num_tokens=1)
    replica = Cassandra(0, 4, settings, Stream(0, "node", 0))
    replica.first_members = (0, 1, 2)
    replica.on_start()
    replica.gossiper.alive[3] = True
    for status, waits in (((JOINING, 3, -1), 2), ((NORMAL, 3, -1), 1)):
        replica.has_moved(3, status)
        replica.on_request(Request(1, "write", "k2", "v", 0, 1_000_000))
        write = list(replica.writes.pending.values())[-1]
        assert (write.missing[0][1], 3 in write.waiting) == (waits, True)


@pytest.mark.extended
@given(st.integers(3, 7), st.data())
def test_pending_replicas_become_natural_replicas_when_the_range_movement_ends(
    nodes: int, data: st.DataObject
) -> None:
    members = data.draw(st.sets(st.integers(0, nodes - 1), min_size=2, max_size=nodes - 1))
    newcomer = data.draw(st.sampled_from(sorted(set(range(nodes)) - members)))
    mover, begins, ends = data.draw(
        st.sampled_from(
            [
                (newcomer, (JOINING, newcomer, -1), (NORMAL, newcomer, -1)),
                (min(members), (LEAVING, min(members), -1), (LEFT, -1, -1)),
                (newcomer, (JOINING, min(members), -1), (NORMAL, min(members), -1)),
            ]
        )
    )
    ring = Topology(CassandraSettings(), nodes, sorted(members))
    before = [ring.natural(place) for place in range(nodes)]
    ring.learn(mover, begins)
    assert [ring.natural(place) for place in range(nodes)] == before
    promised = [(ring.later(place), ring.pending(place)) for place in range(nodes)]
    ring.learn(mover, ends)
    for place, (later, pending) in enumerate(promised):
        assert ring.natural(place) == later and set(pending) == set(later) - set(before[place])


def test_a_replaced_node_gets_a_free_ring_position_when_rejoining() -> None:
    ring = Topology(CassandraSettings(), 4, (0, 1, 2))
    assert ring.slot_for(3) == 3
    ring.learn(3, (NORMAL, 1, -1))  # it has replaced node 1
    assert ring.slot_for(1) == 3 and ring.slot_of(3) == 1


def test_a_membership_change_is_identical_with_and_without_lookahead_windows() -> None:
    adding = {"kind": "add", "nodes": [3], "at": "1s"}
    raw = {"policy": "cassandra", "nodes": 4, "faults": [adding], "duration": "8s"}
    scenario = contended({**raw, "settings": {"ring_delay": "2s"}, "quiet": "1s"})
    one, other = simulate(scenario, 2), simulate_in_windows(scenario, 2)
    assert one.digest() == other.digest() and one.members == other.members


def test_a_node_that_has_left_can_join_again() -> None:
    leaving, joining = ({"kind": kind, "nodes": [2]} for kind in ("remove", "add"))
    record = trial(4, "32s", leaving | {"at": "1s"}, joining | {"at": "18s"})
    assert said(record, "exits") == [(2, "decommissioned")]
    assert members(record, 0) == members(record, 2) == (0, 1, 2, 3)


@pytest.mark.parametrize(
    ("node", "join_as_seed", "bootstraps"),
    [(0, True, False), (2, True, False), (1, True, True), (0, False, True)],
)
def test_only_a_node_in_its_own_seed_list_joins_without_data(
    node: int, join_as_seed: bool, bootstraps: bool
) -> None:
    """StorageService.shouldBootstrap. Of four nodes, 0 and 2 are the seeds."""
    leaving, joining = ({"kind": kind, "nodes": [node]} for kind in ("remove", "add"))
    steps = leaving | {"at": "1s"}, joining | {"at": "18s"}
    record = trial(4, "28s", *steps, join_as_seed=join_as_seed)
    assert members(record, 3) == (0, 1, 2, 3)
    assert ((node, "") in said(record, "received")) == bootstraps
    notes = " ".join(Profile().trial_notes(CassandraSettings(), record))
    assert (f"Node {node} warns: It joins without any data" in notes) != bootstraps


def test_a_seed_refuses_to_replace_another_node() -> None:
    """StorageService.prepareForReplacement, without cassandra.allow_unsafe_replace."""
    replacing = {"kind": "replace", "nodes": [1], "by": 0, "at": "18s"}
    record = trial(4, "22s", {"kind": "remove", "nodes": [0], "at": "1s"}, replacing)
    node, why = said(record, "exits")[-1]
    assert node == 0
    assert why.startswith("Replacing a node without bootstrapping")


@pytest.mark.parametrize(("given", "expected"), [({}, False), ({"join_as_seed": True}, True)])
def test_a_search_adds_nodes_by_the_safe_procedure_unless_the_user_decides(
    given: dict[str, bool], expected: bool
) -> None:
    plan = build_search_space(Cassandra, {"policy": "cassandra", "settings": given}, ["members"])
    assert plan.base["settings"] == {"join_as_seed": expected}


def test_a_dead_node_can_be_removed_while_another_node_joins() -> None:
    """getChangedRangesForLeaving looks at members only: the newcomer fetches its own by itself."""
    dead = DOWN | {"nodes": [4], "for": "40s"}
    steps = (
        {"kind": "add", "nodes": [5], "at": "22s"},
        {"kind": "remove", "nodes": [4], "at": "26s"},
    )
    record = trial(6, "45s", dead, *steps)
    received = [event.node for event in record.members if event.what == "received"]
    assert set(received) == {0, 1, 2, 5} and received[-1] == 5
    assert members(record, 0) == members(record, 5) == (0, 1, 2, 3, 5)
