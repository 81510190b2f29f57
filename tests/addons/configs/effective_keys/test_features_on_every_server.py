"""A feature counts only if every server that needs it has it."""

from pathlib import Path
from typing import Any

import pytest
from support.config_samples import compose, container, read, resource

SOURCE, REPLICA = "rpl_semi_sync_source_enabled", "rpl_semi_sync_replica_enabled"
SEMISYNC, ASYNC = {"replication": "semisync"}, {"replication": "async"}
LOOSE = f"loose_{SOURCE}=1\nloose_{REPLICA}=1\n"


def mysql(*replica_switches: str) -> dict[str, str]:
    """Return a source and its replicas, each with the given value of the replica's switch."""
    bodies = [
        f"image: mysql, command: --server-id={number + 1} --{SOURCE}=1 --read-only={min(number, 1)}"
        + (switch and f" --{REPLICA}={switch}")
        for number, switch in enumerate(replica_switches)
    ]
    return compose(*bodies)


def standbys(listed: str, *lines: str) -> dict[str, str]:
    primary = f"synchronous_standby_names = '{listed}'\n"
    files = {f"s{at}/postgresql.conf": primary + line for at, line in enumerate(lines)}
    return {"p/postgresql.conf": primary, **files}


def named(name: str) -> str:
    return f"primary_conninfo = 'host=p application_name={name}'"


def redis(primary: str, replica: str, sentinel: str = "") -> dict[str, str]:
    files = {"a/redis.conf": primary, "b/redis.conf": f"replicaof a 6379\n{replica}"}
    return files | {"sentinel.conf": f"sentinel monitor m a 6379 2\n{sentinel}"}


def cass_operator(version: str, config: str = "{}") -> dict[str, str]:
    spec = f"{{serverType: cassandra, serverVersion: '{version}', size: 3, config: {config}}}"
    return {"c.yaml": resource("cassandra.datastax.com/v1beta1", "CassandraDatacenter", spec)}


def ring(snitch: str, rack: str) -> str:
    return container("cassandra", CASSANDRA_ENDPOINT_SNITCH=snitch, CASSANDRA_RACK=rack)


PASSWORDS = "requirepass x\nmasterauth x"
AUTH_PASS = "sentinel auth-pass m x"
MEMBERS = {"a.js": "rs.initiate({members: [{host: 'n0'}, {host: 'n1'}]})"}
REPMGR = {"repmgr.conf": "conninfo='host=a'\nfailover=automatic"}
# The files, then some settings (None if absent) and the unsafe keys.
READ: dict[str, tuple[dict[str, str], dict[str, Any], list[str]]] = {
    "both switches": ({"my.cnf": f"{SOURCE}=1\n{REPLICA}=1"}, SEMISYNC, []),
    "the replica's switch is off": ({"my.cnf": f"{SOURCE}=1\n{REPLICA}=OFF"}, ASYNC, []),
    "the old switch is skipped": (
        {"my.cnf": "rpl-semi-sync-master-enabled\nskip-rpl-semi-sync-slave-enabled"},
        ASYNC,
        [],
    ),
    "the replica's switch is missing": ({"my.cnf": f"{SOURCE}=1"}, SEMISYNC, [REPLICA]),
    "the old switch is missing": (
        {"my.cnf": "rpl_semi_sync_master_enabled=1"},
        SEMISYNC,
        ["rpl_semi_sync_slave_enabled"],
    ),
    "the source's own file says nothing about replicas": (
        {"my.cnf": f"server_id=1\n{SOURCE}=1\n{REPLICA}=0"},
        SEMISYNC,
        [REPLICA],
    ),
    "a script switches the replicas on": (
        {"my.cnf": f"{SOURCE}=1", "a.sql": f"SET PERSIST {REPLICA} = ON;"},
        SEMISYNC,
        [],
    ),
    "only the source has the replica's switch": (mysql("1", "0", "0"), ASYNC, []),
    "one replica lacks the switch": (mysql("1", "", "1"), SEMISYNC, [REPLICA]),
    "a source that is never demoted needs no switch": (mysql("", "1", "1"), SEMISYNC, []),
    "loose switches without plugins": (
        {"my.cnf": LOOSE},
        SEMISYNC,
        ["semisync_replica", "semisync_source"],
    ),
    "a loose switch with the plugin of the old names": (
        {"my.cnf": f"{LOOSE}plugin_load_add='semisync_source.so;semisync_slave.so'"},
        SEMISYNC,
        ["semisync_replica"],
    ),
    "a script installs the other plugin": (
        {
            "my.cnf": f"{LOOSE}plugin-load=semisync_source.so",
            "a.sql": "INSTALL PLUGIN rpl_semi_sync_replica SONAME 'semisync_replica.so';",
        },
        SEMISYNC,
        [],
    ),
    "no binary log": ({"my.cnf": "skip-log-bin\nsync_binlog=1"}, {}, ["log_bin"]),
    "the standbys have the listed names": (
        standbys('ANY 1 (A, "b")', named("a"), named("B")),
        {},
        [],
    ),
    "a standby has another name": (standbys("a", named("c")), {}, ["application_name"]),
    "a standby has no name": (standbys("a", "primary_conninfo='host=p'"), {}, ["application_name"]),
    "cluster_name names a standby": (
        standbys("a", "primary_conninfo='host=p'\ncluster_name=a"),
        {},
        [],
    ),
    "any name counts": (standbys("*", named("c")), {}, []),
    "no WAL to stream": ({"postgresql.conf": "wal_level=minimal"}, {}, ["wal_level"]),
    "repmgrd with its library": (
        REPMGR | {"postgresql.conf": "shared_preload_libraries='auto_explain,repmgr'"},
        {"promotion": "automatic"},
        [],
    ),
    "repmgrd without its library": (
        REPMGR | {"postgresql.conf": "shared_preload_libraries='auto_explain'"},
        {},
        ["shared_preload_libraries"],
    ),
    "everybody has the password": (redis(PASSWORDS, PASSWORDS, AUTH_PASS), {}, []),
    "a replica lacks the password": (redis(PASSWORDS, "", AUTH_PASS), {}, ["masterauth"]),
    "the primary could not rejoin": (
        redis("requirepass x", PASSWORDS, AUTH_PASS),
        {},
        ["masterauth"],
    ),
    "Sentinel lacks the password": (redis(PASSWORDS, PASSWORDS), {}, ["auth-pass"]),
    "only Sentinel has a password": (redis("port 1", "", "requirepass x"), {}, []),
    "a member without the set's name": (
        compose("image: mongo, command: --replSet a", "image: mongo") | MEMBERS,
        {},
        ["replSet"],
    ),
    "members with the set's name": (
        compose(*["image: mongo, command: --replSet a"] * 2) | MEMBERS,
        {},
        [],
    ),
    "two names of Cassandra clusters": (
        compose(container("cassandra", CASSANDRA_CLUSTER_NAME="a"), "image: cassandra"),
        {},
        ["cluster_name"],
    ),
    "one node's snitch ignores the racks": (
        compose(ring("SimpleSnitch", "a"), ring("GossipingPropertyFileSnitch", "b")),
        {},
        ["endpoint_snitch"],
    ),
    "cass-operator with Cassandra 4.0": (cass_operator("4.0.17"), {"num_tokens": 1}, []),
    "cass-operator with Cassandra 4.1": (cass_operator("4.1.0"), {"num_tokens": 16}, []),
    "cass-operator with the user's tokens": (
        cass_operator("5.0.4", "{cassandra-yaml: {num_tokens: 4}}"),
        {"num_tokens": 4},
        [],
    ),
}


@pytest.mark.parametrize("name", READ)
def test_the_files_are_read_as(name: str, tmp_path: Path) -> None:
    files, settings, unsafe = READ[name]
    config = read(tmp_path, files)
    assert {key: config.settings.get(key) for key in settings} == settings
    assert config.unsafe == unsafe


def test_a_source_needs_the_replicas_switch_if_it_can_be_demoted(tmp_path: Path) -> None:
    config = read(tmp_path, mysql("", "1", "1"), settings={"promote_after": "5s"})
    assert config.unsafe == [REPLICA]


def test_the_user_can_change_the_kind_of_replication(tmp_path: Path) -> None:
    config = read(tmp_path, mysql("0", "0", "0"), settings=SEMISYNC)
    assert config.settings["replication"] == "semisync"
    assert not config.unsafe
