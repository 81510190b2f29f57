"""The placement of topic partitions on racks, after StripedReplicaPlacer."""

from collections import Counter
from typing import Any

import pytest
from support.contention import contended

from capray import InputError, Scenario
from capray.addons.databases.kafka.real_server import Kafka
from capray.policies.kafka.profile import Profile


def in_zones(nodes: int, zones: int = 3, **settings: Any) -> Scenario:
    return contended({"policy": "kafka", "nodes": nodes, "zones": zones, "settings": settings})


@pytest.mark.parametrize(("nodes", "zones"), [(3, 3), (4, 3), (5, 2), (10, 4), (30, 3)])
def test_the_replicas_are_in_as_many_zones_as_possible(nodes: int, zones: int) -> None:
    scenario = in_zones(nodes, zones)
    placements = [scenario.placement(f"k{key}") for key in range(70)]
    assert {len(set(replicas)) for replicas in placements} == {3}
    assert {len({node % zones for node in replicas}) for replicas in placements} == {min(3, zones)}


def test_all_brokers_hold_equally_many_replicas() -> None:
    scenario = in_zones(15, controllers=[0, 1, 2])
    placements = [scenario.placement(f"k{key}") for key in range(24)]
    assert Counter(node for replicas in placements for node in replicas) == dict.fromkeys(
        range(3, 15), 6
    )
    assert Counter(replicas[0] % 3 for replicas in placements) == {0: 8, 1: 8, 2: 8}
    assert placements[0][0] == 3
    assert placements[:12] != placements[12:]


def test_brokers_without_racks_or_zones_are_shuffled_like_those_of_a_single_rack() -> None:
    plain, one_rack = (
        contended({"policy": "kafka", "nodes": 9, "settings": settings})
        for settings in ({}, {"broker_rack": ["a"]})
    )
    placements = [plain.placement(f"k{key}") for key in range(45)]
    assert placements == [one_rack.placement(f"k{key}") for key in range(45)]
    assert placements[:2] == [(0, 1, 2), (1, 2, 3)]
    assert len(set(map(frozenset, placements))) > 9


@pytest.mark.parametrize("racks", ["ab", "aab", "abcb", "abcd"])
def test_racks_that_contradict_the_zones_are_refused(racks: str) -> None:
    with pytest.raises(InputError, match="broker_rack"):
        in_zones(6, broker_rack=list(racks))


@pytest.mark.parametrize(("nodes", "keys", "warns"), [(3, 1, False), (9, 5, True), (9, 9, False)])
def test_fewer_keys_than_brokers_get_a_warning(nodes: int, keys: int, warns: bool) -> None:
    assert bool(Profile().sampling_warning(in_zones(nodes).policy_settings, nodes, keys)) == warns


@pytest.mark.parametrize(("node", "role", "rack"), [(0, "controller", "x"), (4, "broker", "y")])
def test_a_real_server_gets_its_role_and_its_rack(node: int, role: str, rack: str) -> None:
    settings = in_zones(6, controllers=[0, 1, 2], broker_rack=list("xyzx")).policy_settings
    lines = Kafka(node, 6, settings, {}).files()["server.properties"].splitlines()
    assert f"process.roles={role}" in lines
    assert f"broker.rack={rack}" in lines
