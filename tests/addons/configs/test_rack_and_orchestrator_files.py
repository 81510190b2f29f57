"""Cassandra's two rack files and Orchestrator's configuration are read."""

import json
import random
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from support.config_samples import compose, container, read

from capray import InputError
from capray.addons.configs.table_of_faults.requirements import (
    accept_unmodelled_keys,
    with_risks_of_faults,
)

RACKDC, TOPOLOGY = "cassandra-rackdc.properties", "cassandra-topology.properties"


def snitch(name: str, more: str = "") -> dict[str, str]:
    return {"cassandra.yaml": f"num_tokens: 8\nendpoint_snitch: {name}\n{more}"}


def hosts(*sites: str) -> dict[str, str]:
    pairs = (site.split(":") for site in sites)
    return {f"h{at}/{RACKDC}": f"dc={dc}\nrack={rack}\n" for at, (dc, rack) in enumerate(pairs)}


def topology(*sites: str, more: str = "") -> dict[str, str]:
    return {TOPOLOGY: "".join(f"192.0.2.{at}={site}\n" for at, site in enumerate(sites)) + more}


def keyspace(factors: str) -> dict[str, str]:
    replication = f"{{'class': 'NetworkTopologyStrategy', {factors}}}"
    return {"k.cql": f"CREATE KEYSPACE k WITH replication = {replication};"}


def node(folder: str) -> str:
    own = container("cassandra", CASSANDRA_ENDPOINT_SNITCH="GossipingPropertyFileSnitch")
    return f"{own}, volumes: ['./{folder}/{RACKDC}:/etc/cassandra/{RACKDC}']"


def orchestrator(**keys: object) -> dict[str, str]:
    return {"my.cnf": "sync_binlog=1", "o.conf.json": json.dumps(keys, indent="\t")}


GOSSIP, LISTED = snitch("GossipingPropertyFileSnitch"), snitch("PropertyFileSnitch")
EVERY = {"RecoverMasterClusterFilters": ["*"]}
CONFIG_MAP = f"kind: ConfigMap\napiVersion: v1\ndata:\n  orchestrator.conf.json: |\n    {json.dumps(EVERY)}\n"
# The files, then the nodes, some settings (None if absent) and the unsafe keys.
READ: dict[str, tuple[dict[str, str], tuple[int, dict[str, Any], list[str]]]] = {
    "a file for each host": (GOSSIP | hosts("a:1", "a:2", "a:1", "a:2"), (4, {"racks": 2}, [])),
    "rack files alone": (hosts("a:1", "a:2", "a:3"), (3, {"racks": 3, "num_tokens": 16}, [])),
    "two data centres": (
        GOSSIP | hosts("a:1", "b:1", "b:1", "b:1") | keyspace("'a': 1, 'b': 3"),
        (4, {"datacenters": [3, 1], "replication_factor": [3, 1]}, []),
    ),
    "the keyspace spells the data centre differently": (
        GOSSIP | hosts("a:1", "a:2", "a:3") | keyspace("'A': 3"),
        (3, {}, ["NetworkTopologyStrategy"]),
    ),
    "one host's file": (GOSSIP | hosts("a:1"), (3, {"racks": None}, [])),
    "fewer files than replicas": (GOSSIP | hosts("a:1", "a:2") | keyspace("'a': 3"), (3, {}, [])),
    "mounted files": (
        compose(node("h0"), node("h1"), node("h1"), node("h1")) | hosts("a:1", "a:2"),
        (4, {"racks": [3, 1], "num_tokens": 16}, []),
    ),
    "files that no container mounts": (
        compose("image: cassandra, scale: 3") | hosts("a:1", "b:1"),
        (3, {"datacenters": None}, ["rack"]),
    ),
    "a cloud's snitch ignores the files": (
        snitch("Ec2Snitch") | hosts("a:1", "b:2"),
        (3, {"racks": None, "datacenters": None}, []),
    ),
    "a file without its data centre": (GOSSIP | hosts(":1", "a:2", "a:3"), (3, {}, ["dc"])),
    "a placeholder": (GOSSIP | hosts("a:{{ rack }}", "a:2", "a:3"), (3, {}, ["rack"])),
    "a list of nodes": (
        LISTED | topology("a:1", "a : 2", "a:1", more="2001\\:db8\\:\\:1=a:2\ndefault=z:9"),
        (4, {"racks": 2, "endpoint_snitch": "gossiping_property_file"}, []),
    ),
    "unlisted containers have the default site": (
        compose("image: cassandra, scale: 4") | LISTED | topology("a:1", more="default=a:2"),
        (4, {"racks": [3, 1]}, []),
    ),
    "a list with more nodes than containers": (
        compose("image: cassandra, scale: 2") | LISTED | topology("a:1", "a:2", "a:3"),
        (3, {}, []),
    ),
    "the list was left out": (LISTED, (3, {}, [TOPOLOGY])),
    "gossip with the old list": (
        GOSSIP | hosts("a:1") | topology("a:1", "a:2", "a:1", "a:2"),
        (4, {"racks": 2}, []),
    ),
    "gossip with the sample list": (
        GOSSIP | hosts("a:1") | topology("DC1:RAC1", "DC2:RAC2"),
        (3, {"datacenters": None}, []),
    ),
    "Orchestrator recovers every cluster": (
        orchestrator(**EVERY, instancepollseconds=3),
        (3, {"promote_after": "6s", "failover_asks_replicas": True}, ["Orchestrator"]),
    ),
    "Orchestrator recovers no cluster by default": (
        compose("image: mysql, scale: 2", "image: orchestrator") | orchestrator(BackendDB="sqlite"),
        (2, {"promote_after": None}, []),
    ),
    "a later file switches the recovery off": (
        orchestrator(**EVERY) | {"b.json": '{"RecoverMasterClusterFilters": []}'},
        (3, {"promote_after": None}, []),
    ),
    "the promoted replica stays read-only": (
        orchestrator(**EVERY, ApplyMySQLPromotionAfterMasterFailover=False),
        (3, {}, ["ApplyMySQLPromotionAfterMasterFailover", "Orchestrator"]),
    ),
    "Orchestrator's file in a ConfigMap": (
        {"my.cnf": "sync_binlog=1", "c.yaml": CONFIG_MAP},
        (3, {"promote_after": "10s"}, ["Orchestrator"]),
    ),
}


@pytest.mark.parametrize("name", READ)
def test_the_files_are_read_as(name: str, tmp_path: Path) -> None:
    files, (nodes, settings, unsafe) = READ[name]
    config = read(tmp_path, files)
    assert config.nodes == nodes
    assert {key: config.settings.get(key) for key in settings} == settings
    assert config.unsafe == unsafe


@pytest.mark.parametrize("key", ["ReplicationLagQuery", "SlaveLagQuery"])
@pytest.mark.parametrize("query", ["", "SELECT lag FROM meta.heartbeat"])
def test_a_heartbeat_table_is_named_as_not_modelled(key: str, query: str, tmp_path: Path) -> None:
    config = read(tmp_path, orchestrator(**EVERY, **{key: query}))
    assert ("heartbeat table" in config.reasons["Orchestrator"]) == bool(query)


@pytest.mark.parametrize(
    ("files", "words"),
    [
        (LISTED | topology("a:1", "a"), "ADDRESS=DATACENTER:RACK"),
        ({"o.json": '{\n"InstancePollSeconds": 5,,}'}, "line 2 of Orchestrator's"),
        (orchestrator(RecoverMasterClusterFilters="*"), "RecoverMasterClusterFilters"),
        (orchestrator(**EVERY, InstancePollSeconds="5"), "InstancePollSeconds"),
    ],
)
def test_a_malformed_file_is_refused(files: dict[str, str], words: str, tmp_path: Path) -> None:
    with pytest.raises(InputError, match=words):
        read(tmp_path, files)


def test_only_a_second_fault_depends_on_orchestrators_block(tmp_path: Path) -> None:
    block, twice = ["RecoveryPeriodBlockSeconds"], ["crash-host"] * 2
    config = read(tmp_path, orchestrator(**EVERY), settings={"promote_after": "5s"})
    assert not with_risks_of_faults(config, twice[:1]).unsafe
    assert with_risks_of_faults(config, twice).unsafe == block
    assert not with_risks_of_faults(accept_unmodelled_keys(config, block), twice).unsafe


def test_advice_is_not_placed_in_a_rack_file(tmp_path: Path) -> None:
    assert read(tmp_path, hosts("a:1", "a:2") | GOSSIP).homes["cassandra.yaml"].file in GOSSIP


def test_damaged_files_are_read_or_refused_without_showing_their_names(tmp_path: Path) -> None:
    dice = random.Random(1)
    samples = [
        GOSSIP | hosts("hush:hush1", "hush:hush2"),
        LISTED | topology("hush:hush1", "hush:hush2", more="default=hush:hush1"),
        orchestrator(RecoverMasterClusterFilters=["hush"], MySQLTopologyPassword="hush"),
    ]
    for files in samples * 15:
        name, text = list(files.items())[-1]
        at = dice.randrange(len(text))
        damaged = text[:at] + dice.choice('\\:="{}$\n#') + text[at + dice.randrange(3) :]
        with suppress(InputError):
            assert "hush" not in repr(read(tmp_path, files | {name: damaged}))
