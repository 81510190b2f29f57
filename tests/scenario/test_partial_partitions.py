"""Cuts of single links, of regions, and of shapes that are placed by who leads."""

from typing import Any

import pytest

from capray.errors import InputError
from capray.ray_actors.engines.interactive_cluster import Cluster
from capray.scenario.partition_shapes import (
    LAG_US,
    NAMED,
    ResolvedPartition,
    resolve,
    shape_problems,
)
from capray.scenario.scenario import Scenario, from_dict
from capray.simulation.trial import simulate
from capray.sweep.running.trial_rows import build_default_row

S = 1_000_000


def reach(cut: ResolvedPartition, nodes: int) -> list[str]:
    """Whom each node speaks with both ways, itself left out."""
    gone = cut.blocked
    return [
        "".join(str(b) for b in range(nodes) if a != b and not {(a, b), (b, a)} & set(gone))
        for a in range(nodes)
    ]


# ---- links written out ---------------------------------------------------------------------------
def test_a_link_can_be_blocked_in_both_directions_or_asymmetrically() -> None:
    assert resolve("0-3, 1>2", 5, 0).blocked == ((0, 3), (1, 2), (3, 0))
    assert resolve("1>2", 3, 0).blocked == ((1, 2),)


def test_nodes_with_the_same_reachability_are_grouped_on_the_same_side() -> None:
    """So a link's ends are apart from each other and from all others, and groups stay groups."""
    assert resolve("0-3", 5, 0).groups == ((0,), (1, 2, 4), (3,))
    assert resolve("0-2,0-3,1-2,1-3", 4, 0).groups == ((0, 1), (2, 3))


def written(**fault: Any) -> Scenario:
    """A scenario with one cut, as TOML gives it."""
    raw = {"policy": "abd", "faults": [{"at": "1s", "for": "1s", **fault}]}
    return from_dict({**raw, "duration": "4s", "link": fault.pop("link", "lan")})


def test_a_links_list_and_the_equivalent_shape_string_give_the_same_digest() -> None:
    listed, text = written(links=["0-3", "1>2"]), written(shape="0-3, 1>2")
    assert listed.faults == text.faults and listed.digest() == text.digest()
    window = simulate(listed, 0).faults[0]
    assert (window.shape, window.blocked) == ("0-3, 1>2", ((0, 3), (1, 2), (3, 0)))
    assert not window.touched_nothing


@pytest.mark.parametrize(
    ("fault", "complaint"),
    [
        ({"links": []}, "faults.links: [] is not accepted; it takes a list of links"),
        ({"links": "0-3"}, "faults.links: '0-3' is not accepted; it takes a list of links"),
        (
            {"links": ["0-3"], "shape": "ring"},
            "faults.shape: 'ring' is not accepted; it takes no value",
        ),
        ({"links": ["0-0"]}, "partition: '0-0' is not accepted; it takes links between distinct"),
        ({"links": ["0-5"]}, "partition: '0-5' is not accepted; it takes links between distinct"),
        ({"links": ["0=3"]}, "partition: '0=3' is not accepted; it takes the name of a topology"),
        (
            {"shape": "leader-minorty"},
            "partition: 'leader-minorty' is not accepted; it takes the name",
        ),
        ({"shape": "0|rest|rest"}, "partition: '0|rest|rest' is not accepted; it takes two or"),
        ({"shape": "0,1,2,3,4|rest"}, "partition: '0,1,2,3,4|rest' is not accepted; it takes two"),
        ({"shape": "dc:0|rest"}, "partition: 'dc:0|rest' is not accepted; it takes node numbers"),
    ],
)
def test_invalid_links_are_rejected_with_a_single_line_error(
    fault: dict[str, Any], complaint: str
) -> None:
    with pytest.raises(InputError) as raised:
        written(**fault)
    assert str(raised.value).startswith(complaint) and "\n" not in str(raised.value)


# ---- regions -------------------------------------------------------------------------------------
def test_a_region_can_be_partitioned_by_number_or_name() -> None:
    """Node i stands in region i mod their number."""
    base = {"policy": "abd", "nodes": 7, "link": "wan-3dc", "duration": "4s"}
    for shape in ("dc:1|rest", "region:Oregon|rest", "dc:oregon | dc:0, dc:ireland"):
        fault = {"shape": shape, "at": "1s", "for": "1s"}
        window = simulate(from_dict({**base, "faults": [fault]}), 0).faults[0]
        assert sorted(window.groups) == [(0, 2, 3, 5, 6), (1, 4)]
    assert resolve("dc:0-dc:1", 4, 0, (), ("0", "1")).groups == ((0, 2), (1, 3))
    (complaint,) = shape_problems("dc:tokyo|rest", 7, ("virginia", "oregon", "ireland"))
    assert complaint.endswith("from 0 to 6, or dc:virginia, dc:oregon, dc:ireland")


def test_an_interactive_cluster_accepts_region_and_link_partition_syntax() -> None:
    cluster = Cluster("abd", nodes=3, link="wan-3dc")
    cluster.write(0, "x", 1)
    cluster.partition("dc:virginia|rest")
    assert cluster.write(1, "x", 2).type == "ok" and cluster.read(0, "x").type != "ok"
    cluster.heal()
    cluster.partition("0>1, 0>2")
    assert cluster.read(0, "x").type != "ok"


def test_cassandras_data_centres_are_regions_too() -> None:
    settings = {"datacenters": 2, "strategy": "network_topology", "replication_factor": 1}
    raw = {"policy": "cassandra", "nodes": 4, "settings": settings}
    assert from_dict(raw).regions == ("0", "1") and from_dict({"policy": "cassandra"}).regions == ()


# ---- placed by who leads -------------------------------------------------------------------------
def test_groups_and_links_may_name_the_leader() -> None:
    assert resolve("leader>2, leader-1", 4, 3).blocked == ((1, 3), (3, 1), (3, 2))
    assert resolve("leader>2, leader-1", 4, 2).blocked == ((1, 2), (2, 1))  # not to itself
    assert resolve("leader|rest", 3, 1) == resolve("isolate-leader", 3, 1)
    assert resolve("leader,0|1,2", 4, 2).groups == ((2, 0), (1,), (3,))
    assert resolve("leader|0|1,2", 3, 0).groups == ((0,), (1, 2))
    for shape in ("leader>2", "leader|rest", "leader,0|1,2", "leader|0,1,2"):
        assert shape_problems(shape, 3) == []
    assert shape_problems("leader|rest|rest", 3) and shape_problems("leader>7", 3)
    raw = {"policy": "etcd", "nodes": 3, "duration": "9s"}
    fault = {"shape": "leader>0, leader>1, leader>2", "at": "5s", "for": "3s"}
    record = simulate(from_dict({**raw, "faults": [fault]}), 1)
    (leader,) = {a for a, _ in record.faults[0].blocked}
    assert record.roles is not None
    assert [node for at, node, role in record.roles if role == "leader" and at < 5 * S][
        -1
    ] == leader


def test_the_bridge_shapes_put_the_leader_in_the_middle_or_at_an_end() -> None:
    for leader in range(5):
        middle = reach(resolve("bridge-leader-middle", 5, leader), 5)
        assert len(middle[leader]) == 4 and sorted(map(len, middle)) == [2, 2, 2, 2, 4]
        end = reach(resolve("bridge-leader-end", 5, leader), 5)
        assert len(end[leader]) == 2 and sorted(map(len, end)) == [2, 2, 2, 2, 4]


@pytest.mark.parametrize(
    ("shape", "nodes", "reached"),
    [
        ("quorum-loss", 5, ["1", "0234", "1", "1", "1"]),
        ("constrained-election", 5, ["", "234", "1", "1", "1"]),
        ("chain", 3, ["1", "02", "1"]),
        ("hanging-leader", 5, ["1", "023", "13", "12", ""]),
        ("hanging-followers", 5, ["124", "023", "01", "1", "0"]),
    ],
)
def test_leader_relative_shapes_give_the_expected_reachability(
    shape: str, nodes: int, reached: list[str]
) -> None:
    assert reach(resolve(shape, nodes, 0), nodes) == reached
    turned = reach(resolve(shape, nodes, 2), nodes)  # the same about another leader
    assert [len(one) for one in turned[2:] + turned[:2]] == [len(one) for one in reached]
    assert NAMED[shape].by_leader


@pytest.mark.extended
def test_the_constrained_election_shape_first_separates_the_hub_from_the_leader() -> None:
    """So its log is behind when the other links go: half an election time-out, as in the
    artifact."""
    cut = resolve("constrained-election", 5, 3)
    assert set(cut.first) == {(3, 4), (4, 3)} and set(cut.first) < set(cut.blocked)
    raw = {"policy": "etcd", "duration": "9s", "workload": {"rate": 40}}
    fault = {"shape": "constrained-election", "at": "5s", "for": "3s"}
    record = simulate(from_dict({**raw, "faults": [fault]}), 1)
    assert record.whole == [(0, 5 * S, 5 * S + LAG_US)]
    blocked = record.faults[0].blocked
    (leader,) = (n for n in range(5) if sum(n == a for a, _ in blocked) == 4)
    assert record.versions is not None
    applied = [v.node for v in record.versions if 5 * S + 50_000 < v.at < 5 * S + LAG_US]
    assert set(applied) == set(range(5)) - {(leader + 1) % 5}


def test_no_availability_bound_is_reported_for_a_partition_that_starts_in_stages() -> None:
    """What was measured before all links were cut could lie above it."""
    raw = {"policy": "abd", "duration": "4s", "workload": {"rate": 2}}
    for shape, known in (("constrained-election", False), ("quorum-loss", True)):
        scenario = from_dict({**raw, "faults": [{"shape": shape, "at": "1s", "for": "2s"}]})
        row = build_default_row(scenario, simulate(scenario, 0))
        assert (row["allowed_availability_write"] is not None) == known
