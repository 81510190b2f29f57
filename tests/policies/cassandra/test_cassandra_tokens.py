"""Cassandra's virtual nodes, and availability zones as racks."""

import json
from math import comb
from typing import Any

import pytest
from support.contention import contended
from support.steady_writes import run

from capray import InputError, Scenario
from capray.addons.databases.cassandra.real_server import Cassandra as RealServer
from capray.policies.cassandra.settings import CassandraSettings
from capray.policies.common import ring
from capray.policies.profiles import profile_of

KEYS = [f"k{number}" for number in range(1000)]


def cluster(nodes: int, zones: int = 0, **settings: Any) -> Scenario:
    settings = {"num_tokens": 16, **settings}
    return contended({"policy": "cassandra", "nodes": nodes, "zones": zones, "settings": settings})


def test_virtual_nodes_spread_three_distinct_replicas_like_a_random_choice() -> None:
    placements = list(map(cluster(30).placement, KEYS))
    assert {len(set(replicas)) for replicas in placements} == {3}
    on_first_ten = sum(min(replicas) < 10 for replicas in placements) / len(KEYS)
    # The standard error is about 3 points, because neighbouring ranges share replicas.
    assert on_first_ten == pytest.approx(1 - comb(20, 3) / comb(30, 3), abs=0.08)


@pytest.mark.parametrize(
    ("strategy", "zone_counts"), [("network_topology", {3}), ("simple", {1, 2, 3})]
)
def test_only_network_topology_puts_a_replica_into_every_zone(
    strategy: str, zone_counts: set[int]
) -> None:
    scenario = cluster(10, zones=3, strategy=strategy)
    assert {len({node % 3 for node in scenario.placement(key)}) for key in KEYS} == zone_counts


@pytest.mark.parametrize("setting", ["racks", "datacenters"])
def test_a_setting_that_contradicts_the_zones_is_refused(setting: str) -> None:
    with pytest.raises(InputError, match=f"{setting}: 2 is not accepted"):
        cluster(6, zones=3, strategy="network_topology", **{setting: 2})


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("fault", "settings"),
    [
        ({"kind": "add", "nodes": [4], "at": "3s"}, {"ring_delay": "2s"}),
        ({"kind": "remove", "nodes": [4], "at": "3s"}, {"ring_delay": "2s"}),
        (
            {"kind": "crash-process", "nodes": [4], "at": "0.1s", "for": "5s"},
            {"anti_entropy_interval": "5s"},
        ),
    ],
)
def test_streams_and_repairs_cover_all_ranges_of_a_node(
    fault: dict[str, Any], settings: dict[str, Any]
) -> None:
    requests = [{"at": "1s", "node": 0, "f": "write", "key": key, "value": 1} for key in KEYS[:30]]
    settings = {"num_tokens": 4, "hinted_handoff": False, **settings}
    fields = {"nodes": 5, "requests": requests, "workload": {"rate": 0}, "start_time": "0s"}
    record = run("cassandra", "14s", fault, settings=settings, **fields)
    expected = {(node, key) for key in KEYS[:30] for node in record.placement[key]}
    assert len(expected) == 90
    assert expected <= {(version.node, version.key) for version in record.versions}


def test_real_servers_get_the_simulated_tokens_and_racks() -> None:
    scenario = cluster(4, zones=3, strategy="network_topology")
    files = [RealServer(node, 4, scenario.policy_settings, {}).files() for node in range(4)]
    owners = {
        int(token): node
        for node in range(4)
        for token in json.loads(files[node]["conf/cassandra.yaml"])["initial_token"].split(",")
    }
    assert len(owners) == 64
    for key in KEYS[:20]:
        end = min((token for token in owners if token >= ring.token(key)), default=min(owners))
        assert owners[end] == scenario.placement(key)[0]
    racks = [each["conf/cassandra-rackdc.properties"].split()[1] for each in files]
    assert racks == ["rack=rack1", "rack=rack2", "rack=rack3", "rack=rack1"]


@pytest.mark.parametrize(
    ("nodes", "num_tokens", "keys", "advice"),
    [(3, 1, 5, []), (9, 16, 100, []), (9, 1, 100, ["num_tokens"]), (9, 16, 5, ["100 keys"])],
)
def test_few_keys_or_a_single_token_cause_a_warning(
    nodes: int, num_tokens: int, keys: int, advice: list[str]
) -> None:
    warning = profile_of("cassandra").sampling_warning(
        CassandraSettings(num_tokens=num_tokens), nodes, keys
    )
    assert [words for words in ("num_tokens", "100 keys") if words in warning] == advice
