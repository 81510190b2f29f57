"""The tokens, racks and data centres that `--config` takes from a deployment."""

import json
from pathlib import Path
from typing import Any

import pytest

from capray import read_config
from capray.commands.support.trials.config_options import (
    NO_RACKS,
    read_config_under,
    sweep_from_config,
)
from capray.errors import InputWarning
from capray.scenario.scenario import from_dict

K8SSANDRA = (
    "apiVersion: k8ssandra.io/v1alpha1\nkind: K8ssandraCluster\nspec:\n  cassandra:\n"
    "    serverVersion: 3.11.14\n    racks: [{name: a}, {name: b}, {name: c}]\n    datacenters:\n"
    "      - {metadata: {name: x}, size: 3}\n"
    "      - {metadata: {name: y}, size: 5, racks: [{name: a}, {name: b}]}\n"
)
CASS_OPERATOR = (
    "apiVersion: cassandra.datastax.com/v1beta1\nkind: CassandraDatacenter\nspec: {size: 6}\n"
)
KAFKA_CHART = "controller: {replicaCount: 6}\nbroker: {replicaCount: 0}\n"

STRIMZI = "apiVersion: kafka.strimzi.io/v1\nkind: Kafka\nspec:\n  kafka:\n    replicas: 6\n"
CHART = "image: {repository: bitnami/cassandra}\nreplicaCount: 4\ndbUser: {user: app}\n"


def compose(image: str, *environments: dict[str, str]) -> str:
    services = (
        f"  n{node}:\n    image: {image}\n    environment: {json.dumps(environment)}\n"
        for node, environment in enumerate(environments)
    )
    return "services:\n" + "".join(services)


def cassandra(places: str, snitch: str = "GossipingPropertyFileSnitch") -> str:
    """Return a Compose file. Each word of `places` is the letter of a data centre and a rack."""
    shared = {"CASSANDRA_ENDPOINT_SNITCH": snitch}
    own = ({"CASSANDRA_DC": it[0], "CASSANDRA_RACK": it[1:]} for it in places.split())
    return compose("cassandra:5.0", *(shared | variables for variables in own))


def kafka(*racks: str) -> str:
    roles = {"KAFKA_PROCESS_ROLES": "broker,controller"}
    return compose("apache/kafka:4.1.0", *(roles | {"KAFKA_BROKER_RACK": it} for it in racks))


def write(folder: Path, text: str, factors: str = "") -> list[Path]:
    (folder / "cluster.yaml").write_text(text)
    if factors:
        replication = f"{{'class': 'NetworkTopologyStrategy', {factors}}}"
        (folder / "k.cql").write_text(f"CREATE KEYSPACE k WITH replication = {replication};")
    return sorted(folder.iterdir())


@pytest.mark.parametrize(
    ("text", "factors", "expected"),
    [
        (compose("cassandra:latest", {}), "", {"num_tokens": 16}),
        (compose("cassandra:3.11", {}), "", {"num_tokens": 256}),
        (compose("cassandra:5.0", {"CASSANDRA_NUM_TOKENS": "4"}), "", {"num_tokens": 4}),
        (compose("bitnami/cassandra:5.0", {}), "", {"num_tokens": 256}),
        (CHART, "", {"num_tokens": 256}),
        (CHART + "cluster: {numTokens: 32}", "", {"num_tokens": 32}),
        (CASS_OPERATOR, "", {"num_tokens": 1}),
        (K8SSANDRA, "", {"num_tokens": 256, "datacenters": [5, 3], "racks": [3, 2, 1, 1, 1]}),
        (K8SSANDRA, "'x': 3, 'y': 2", {"replication_factor": [2, 3]}),
        (K8SSANDRA, "'replication_factor': 3, 'x': 1", {"replication_factor": [3, 1]}),
        (cassandra("xa xb xb xb"), "'x': 3", {"racks": [3, 1]}),
        (
            compose("confluentinc/confluent-local:7.6.0", {}),
            "",
            {"eligible_leader_replicas": False},
        ),
    ],
)
def test_the_deployment_gives_the_placement(
    tmp_path: Path, text: str, factors: str, expected: dict[str, Any]
) -> None:
    config = read_config(*write(tmp_path, text, factors))
    assert {name: config.settings.get(name) for name in expected} == expected
    assert config.unsafe == []
    assert from_dict(config.scenario()).nodes == config.nodes


@pytest.mark.parametrize(
    ("text", "factors", "key"),
    [
        (K8SSANDRA, "'x': 3, 'z': 2", "NetworkTopologyStrategy"),
        (K8SSANDRA, "'x': 3", "NetworkTopologyStrategy"),
        (cassandra("xa xb x${RACK}"), "", "rack"),
        (CASS_OPERATOR, "", "num_tokens"),
        (kafka("a", "b", ""), "", "broker.rack"),
    ],
)
def test_an_unknown_layout_is_unconfirmed(
    tmp_path: Path, text: str, factors: str, key: str
) -> None:
    assert read_config_under(write(tmp_path, text, factors), {"zones": 3}, []).unsafe == [key]


@pytest.mark.parametrize(
    ("text", "has_racks"),
    [
        (cassandra("xa xb xc"), True),
        (cassandra("xa xa xa"), False),
        (cassandra("x x x", "Ec2Snitch"), True),
        (kafka("a", "b", "c"), True),
        (kafka("a", "a", "a"), False),
        (STRIMZI, False),
        (STRIMZI + "    rack: {topologyKey: topology.kubernetes.io/zone}", True),
        (STRIMZI + "    rack: {topologyKey: kubernetes.io/hostname}", False),
        (KAFKA_CHART + "brokerRackAwareness: {enabled: true}", True),
    ],
)
def test_zones_are_racks_only_if_the_files_say_so(
    tmp_path: Path, text: str, has_racks: bool
) -> None:
    files = write(tmp_path, text)
    config = read_config_under(files, {"zones": 3}, [])
    assert from_dict(config.scenario(zones=3)).policy_settings.zones_as_racks == has_racks
    assert (NO_RACKS not in config.notes) == has_racks
    assert "zones_as_racks" not in config.scenario()["settings"]
    with pytest.warns(InputWarning):
        [variant] = sweep_from_config(files, {"base": {"zones": 3}})["variants"]
    assert variant["settings"].get("zones_as_racks", True) == has_racks


@pytest.mark.parametrize("places", ["xa xa xa xb", "x x x y"])
def test_sites_that_the_snitch_ignores_become_zones(tmp_path: Path, places: str) -> None:
    config = read_config(*write(tmp_path, cassandra(places, "SimpleSnitch"), "'datacenter1': 3"))
    scenario = from_dict(config.scenario())
    assert scenario.sites == {"zone": ((0, 2, 3), (1,))}
    assert scenario.policy_settings.racks == 1


@pytest.mark.parametrize(
    ("command", "unread"),
    [
        ("[/bin/sh, -c, nodetool drain]", []),
        ("[nodetool, drain]", []),
        ("[/bin/sh, -c, nodetool drain; nodetool decommission]", ["preStop"]),
    ],
)
def test_a_hook_that_only_drains_is_simulated(
    tmp_path: Path, command: str, unread: list[str]
) -> None:
    pod = (
        "apiVersion: v1\nkind: Pod\nspec:\n  containers:\n    - name: db\n      image: cassandra\n"
        f"      lifecycle:\n        preStop:\n          exec:\n            command: {command}\n"
    )
    assert read_config(*write(tmp_path, pod)).unread_stop_keys == unread
