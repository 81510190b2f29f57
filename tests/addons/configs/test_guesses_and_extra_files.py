"""A guess about the files confirms nothing, and a harmless extra file stops nothing."""

import random
from pathlib import Path

import pytest
from support.config_samples import compose, container, open_premises, read

from capray.errors import InputError

SERVER = container("cassandra", CASSANDRA_SEEDS="n0")
KEYSPACE = "CREATE KEYSPACE s WITH replication = {'class':'SimpleStrategy','replication_factor':2};"
TABLE = "-- orders\nCREATE TABLE s.orders (id int PRIMARY KEY, note text);\n"
ZOO_CFG = {"zoo.cfg": "tickTime=500"}
CASSANDRA = compose(SERVER, SERVER) | {"keyspace.cql": KEYSPACE}
POSTGRES = {"postgresql.conf": "wal_level = replica"}
MYSQL = {"my.cnf": "[mysqld]\nsync_binlog=1"}


# ---- the number of servers -----------------------------------------------------------------------
@pytest.mark.parametrize(
    "third",
    [
        "image: cassandra, command: [sleep, infinity]",
        f"{SERVER}, command: tail -f /dev/null",
        "image: cassandra, entrypoint: [/bin/sh, -c], command: ['while true; do sleep 9; done']",
        "image: acme/cassandra, entrypoint: sleep 1d",
    ],
)
def test_a_container_that_only_sleeps_is_no_server(tmp_path: Path, third: str) -> None:
    config = read(tmp_path, compose(SERVER, SERVER, third))
    assert (config.nodes, config.unsafe) == (2, [])
    assert "n2 is not counted as a node, because its command only sleeps" in str(config.notes)


@pytest.mark.parametrize(
    "third",
    [
        "image: cassandra, command: bash",
        "image: cassandra, command: /run.sh",
        f"{SERVER}, command: nodetool -h cassandra status",
        "image: acme/cassandra, command: sleep infinity",
        "image: acme/cassandra-stress",
        f"{SERVER}, deploy: {{replicas: $N}}",
    ],
)
def test_a_guessed_count_is_unconfirmed_until_the_user_gives_it(tmp_path: Path, third: str) -> None:
    files = compose(SERVER, SERVER, third)
    assert "nodes" in open_premises(read(tmp_path, files))
    assert "nodes" not in open_premises(read(tmp_path, files, nodes=3))


@pytest.mark.parametrize(
    "third",
    [
        "image: cassandra, command: cassandra -f",
        "image: cassandra, command: sh -c 'sleep 60 && exec cassandra -f'",
        "image: cassandra, command: sh -c 'sleep 60; docker-entrypoint.sh'",
        f"{SERVER}, command: /run.sh",
        "image: acme/cassandra",
    ],
)
def test_a_container_that_starts_the_server_is_counted(tmp_path: Path, third: str) -> None:
    config = read(tmp_path, compose(SERVER, SERVER, third))
    assert (config.nodes, config.unsafe) == (3, [])


def test_a_variable_with_the_whole_configuration_proves_a_server(tmp_path: Path) -> None:
    server = "build: ./patroni, environment: {PATRONI_CONFIGURATION: 'scope: shop'}"
    assert read(tmp_path, compose(server, server)).policy == "patroni"


def test_a_list_of_members_settles_the_count(tmp_path: Path) -> None:
    members = " ".join(f"server.{n}=host{n}:1:2" for n in range(3))
    server = container("zookeeper", ZOO_SERVERS=members)
    config = read(tmp_path, compose(server, server, "image: zookeeper, command: /run"))
    assert config.nodes == 3
    assert "nodes" not in open_premises(config)


# ---- overrides -----------------------------------------------------------------------------------
SEMISYNC = "[mysqld]\nserver_id=1\nrpl_semi_sync_source_enabled=1"


@pytest.mark.parametrize(
    ("files", "settings"),
    [
        ({"my.cnf": SEMISYNC}, {"replication": "semisync"}),
        ({"my.cnf": SEMISYNC}, {"rpl_semi_sync_source_enabled": "ON"}),
        (
            compose(container("zookeeper:3.6", JVMFLAGS="-Dreadonlymode.enabled=true")),
            {"read_only_mode": True},
        ),
        ({"my.cnf": "[mysqld]\nskip-log-bin\nsync_binlog=1"}, {"replication": "async"}),
        (
            compose("image: redis", "image: redis, command: --replicaof n0 6379")
            | {"s.yml": "services: {s: {image: redis, command: redis-sentinel}}"}
            | {"sentinel.conf": "sentinel monitor m n0 6379 2"},
            {"quorum": 2},
        ),
    ],
)
def test_an_override_that_repeats_the_files_changes_nothing(tmp_path, files, settings) -> None:
    plain, repeated = read(tmp_path, files), read(tmp_path, files, settings=settings)
    assert plain.unsafe or "quorum" in str(plain.notes)
    assert (repeated.unsafe, repeated.notes) == (plain.unsafe, plain.notes)
    assert repeated.settings | settings == plain.settings | settings


def test_an_override_settles_the_value_on_which_servers_disagree(tmp_path: Path) -> None:
    files = {f"{n}.cnf": f"[mysqld]\nserver_id={n + 1}\nsync_binlog={n}" for n in (0, 1)}
    failover = {"promote_after": "5s"}
    assert read(tmp_path, files, settings=failover).unsafe == ["sync_binlog"]
    assert read(tmp_path, files, settings=failover | {"sync_binlog": 1}).unsafe == []


# ---- extra files ---------------------------------------------------------------------------------
HARMLESS = [
    (ZOO_CFG, "java.env", '#!/bin/sh\nexport JVMFLAGS="-Xms2g -Xmx2g $JVMFLAGS"\nZK_SERVER_HEAP=2'),
    (ZOO_CFG, "log4j.properties", "log4j.rootLogger=INFO, CONSOLE"),
    (ZOO_CFG, "zookeeper-env.sh", 'JVMFLAGS=""'),
    (CASSANDRA, "jvm-server.options", "# heap\n-Xmx4G\n-XX:+UseG1GC"),
    (CASSANDRA, "tables.cql", TABLE),
    (POSTGRES, "init.sql", f"{TABLE}INSERT INTO orders VALUES (1, 'a;b');"),
    ({"patroni.yml": "bootstrap: {dcs: {ttl: 30, loop_wait: 10}}"}, "init.sql", TABLE),
    (MYSQL, "init.sql", "CREATE TABLE t (id int) ENGINE = InnoDB;"),
]


@pytest.mark.parametrize(("files", "name", "text"), HARMLESS)
def test_a_harmless_extra_file_gets_a_note(tmp_path, files, name, text) -> None:
    plain, config = read(tmp_path, files), read(tmp_path, files | {name: text})
    assert (config.nodes, config.settings, config.unsafe) == (plain.nodes, plain.settings, [])
    assert f"{name} sets nothing, because" in str(config.notes)
    with pytest.raises(InputError):
        read(tmp_path, {name: text})


@pytest.mark.parametrize(
    ("files", "name", "text"),
    [
        (ZOO_CFG, "java.env", 'JVMFLAGS="-Xmx2g -Dzookeeper.unknown=1"'),
        (ZOO_CFG, "java.env", 'JVMFLAGS="-Xmx2g $OTHER_FLAGS"'),
        (ZOO_CFG, "init.sql", TABLE),
        (POSTGRES, "init.sql", "CREATE UNLOGGED TABLE t (id int);"),
        (MYSQL, "init.sql", "CREATE TABLE t (id int) ENGINE=MEMORY;"),
    ],
)
def test_any_other_extra_file_is_refused(tmp_path, files, name, text) -> None:
    with pytest.raises(InputError, match=name):
        read(tmp_path, files | {name: text})


def test_one_unknown_line_anywhere_makes_a_file_unknown(tmp_path: Path) -> None:
    rng = random.Random(0)
    for files, name, text in HARMLESS:
        separator = ";\n" if name.endswith("ql") else "\n"
        parts = [text.rstrip(";\n")] * rng.randint(1, 3)
        parts.insert(rng.randint(0, len(parts)), rng.choice(["source other", "CALL promote()"]))
        with pytest.raises(InputError, match=name):
            read(tmp_path, files | {name: separator.join(parts)})


def test_a_plain_table_is_compared_with_the_tables_of_other_files(tmp_path: Path) -> None:
    other = {"a.cql": "CREATE TABLE s.t (id int PRIMARY KEY) WITH read_repair = 'NONE';"}
    assert read(tmp_path, CASSANDRA | other).unsafe == []
    assert read(tmp_path, CASSANDRA | other | {"b.cql": TABLE}).unsafe == ["read_repair"]
