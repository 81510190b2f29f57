"""Zones, racks and data centres of different sizes."""

import random
from collections import Counter
from typing import Any

import pytest
from msgspec.structs import replace

from capray import InputError, measure, simulate
from capray.addons.real_servers.network.relay import PacketPath
from capray.replica import Settings
from capray.scenario.partition_shapes import resolve
from capray.scenario.scenario import from_dict
from capray.sweep.specification.partition_side_sizes import puts_leader_in_minority, side_sizes

BY_RACK = {"strategy": "network_topology", "num_tokens": 4}
KEYS = [f"k{number}" for number in range(10)]


def test_nodes_take_the_zones_in_turn_until_a_zone_is_full() -> None:
    scenario = from_dict({"zones": [1, 3, 2]})
    assert scenario.sites == {"zone": ((0,), (1, 3, 5), (2, 4))}
    for shape, side in {"leader-zone": (1, 3, 5), "zone": (2, 4), "zone:a|rest": (0,)}.items():
        assert resolve(shape, 6, 5, regions=scenario.regions).groups[0] == side


def test_a_report_does_not_assume_which_zone_has_the_leader() -> None:
    assert side_sizes("leader-zone", 6, (4, 2)) == (2, 4)
    assert side_sizes("leader-zone", 6, (1, 1, 4)) == ()
    assert not puts_leader_in_minority("leader-zone", 6, (2, 4))
    assert puts_leader_in_minority("leader-zone", 7, (1, 3, 3))


def test_even_sizes_are_the_same_scenario_as_their_number() -> None:
    assert from_dict({"zones": [3, 2]}).digest() == from_dict({"zones": 2}).digest()


@pytest.mark.parametrize(
    "cluster",
    [
        {"policy": "abd", "zones": [3, 1, 1]},
        {"policy": "cassandra", "settings": {"datacenters": "3,1,1"}},
    ],
)
def test_latencies_follow_unequal_sites(cluster: dict[str, Any]) -> None:
    far = [[0, 9000, 9000], [9000, 0, 9000], [9000, 9000, 0]]
    scenario = from_dict({**cluster, "link": {"regions": far}})
    assert [scenario.distance_us(0, node) for node in range(5)] == [0, 9000, 9000, 0, 0]
    assert PacketPath(scenario, 0).arrivals_us((0, 4), 100, 0) == [1000]


def test_the_latency_of_a_zone_covers_all_its_clients() -> None:
    request = {"at": "1s", "node": 4, "f": "read", "key": "k0"}
    cluster = {"policy": "abd", "zones": [1, 1, 3], "link": "three-zones"}
    record = simulate({**cluster, "workload": {"rate": 0}, "requests": [request]}, seed=0)
    measured = [k for k, us in measure(record).items() if us and k.startswith("region_latency_p50")]
    assert measured == ["region_latency_p50_c_read_us"]


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"zones": [4, 1]}, "add up to the 6 nodes"),
        ({"zones": [6, 0]}, "sizes above 0"),
        ({"zones": [4, 2], "settings": {"racks": 2}}, "4,2, which are the sizes"),
        ({"settings": {"datacenters": [2, 4]}}, "beginning with the largest"),
        ({"settings": {"datacenters": [4, 2]}, "link": "wan-3dc"}, "link's 3 regions"),
        ({"settings": {"datacenters": 2, "racks": [4, 2]}}, "to 3 and then to 3"),
        (
            {"settings": {"datacenters": 2, "replication_factor": "3,2", "strategy": "simple"}},
            "network_topology",
        ),
    ],
)
def test_a_layout_that_does_not_fit_is_refused(fields: dict[str, Any], message: str) -> None:
    with pytest.raises(InputError, match=message):
        from_dict({"policy": "cassandra", "nodes": 6, **fields})


def test_a_policy_that_expects_equal_zones_refuses_unequal_ones() -> None:
    class Striped(Settings, frozen=True):
        stripes: int = 1

        def in_zones(self, zones: int) -> Settings:
            return replace(self, stripes=zones)

    with pytest.raises(InputError, match="in_unequal_zones"):
        Striped().in_unequal_zones((4, 2))


def test_cassandra_fills_each_data_centre_and_as_many_racks_as_possible() -> None:
    draw = random.Random(0).randint
    for _ in range(25):
        layout = [[draw(1, 4) for _ in range(draw(least, 4))] for least in (1, 2)]
        layout.sort(key=sum, reverse=True)
        sizes = list(map(sum, layout))
        factors = [draw(1, size) for size in sizes]
        settings = {"datacenters": sizes, "racks": layout[0] + layout[1], **BY_RACK}
        settings["replication_factor"] = factors
        scenario = from_dict({"policy": "cassandra", "nodes": sum(sizes), "settings": settings})
        for centre, rack_sizes, factor in zip(scenario.sites["data centre"], layout, factors):
            racks = [set(rack) for rack in scenario.sites["rack"] if rack[0] in centre]
            assert list(map(len, racks)) == rack_sizes
            for key in KEYS:
                counts = [len(rack.intersection(scenario.placement(key))) for rack in racks]
                assert sum(counts) == factor
                assert sum(map(bool, counts)) == min(factor, len(racks))


@pytest.mark.parametrize(("policy", "settings"), [("kafka", {}), ("cassandra", BY_RACK)])
@pytest.mark.parametrize("zones", [[3, 3, 3], [2, 5, 2]])
@pytest.mark.parametrize("as_racks", [True, False])
def test_replicas_share_a_zone_only_without_racks(
    policy: str, settings: dict[str, Any], zones: list[int], as_racks: bool
) -> None:
    settings = {**settings, "zones_as_racks": as_racks}
    scenario = from_dict({"policy": policy, "zones": zones, "settings": settings})
    zone_of = {node: zone for zone in scenario.sites["zone"] for node in zone}
    spread = Counter(len({zone_of[node] for node in scenario.placement(key)}) for key in KEYS[:9])
    assert (spread[3] == 9) == as_racks


def test_the_fault_of_a_zone_strikes_a_rack_if_there_are_no_zones() -> None:
    fault = {"kind": "crash-host", "nodes": ["zone:leader"], "at": "1s", "for": "1s"}
    cluster = {
        "policy": "kafka",
        "nodes": 3,
        "settings": {"broker_rack": "x,x,y", "placement_seed": -1},
    }
    trial = {**cluster, "faults": [fault], "duration": "2s", "workload": {"rate": 1, "keys": 1}}
    assert simulate(trial, seed=0).faults[0].nodes == (0, 1)
