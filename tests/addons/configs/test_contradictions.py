"""Contrary signs leave the answer unconfirmed, and layers of files apply in the server's order."""

import re
from pathlib import Path
from typing import Any

import pytest
from support.config_samples import compose, container, open_premises, read, resource

import capray


def keeper(servers: str) -> str:
    return container("confluentinc/cp-zookeeper", ZOOKEEPER_SERVERS=servers)


def etcd(names: str, state: str = "new") -> str:
    members = ",".join(f"{name}=http://{name}:2380" for name in names)
    return container("etcd", ETCD_INITIAL_CLUSTER=members, ETCD_INITIAL_CLUSTER_STATE=state)


def repmgr(partners: str, image: str = "bitnami/postgresql-repmgr", **more: str) -> str:
    return container(image, REPMGR_NODE_NAME="a", REPMGR_PARTNER_NODES=partners, **more)


def chart(count: int, primary: str) -> dict[str, str]:
    replication = f"{{synchronousCommit: remote_apply, numSynchronousReplicas: {count}}}"
    text = f"architecture: replication\nreadReplicas: {{replicaCount: 2}}\nprimary: {{{primary}}}\n"
    return {"values.yaml": f"{text}replication: {replication}\n"}


MYSQL = "image: mysql, scale: 3"
GROUP = {"my.cnf": "[mysqld]\ngroup_replication_group_name = a\n"}
IDLE = {"my.cnf": GROUP["my.cnf"] + "group_replication_start_on_boot = OFF\n"}
BOTH = ["group_replication_group_name"]
REDIS = ("image: redis", "image: redis, command: --replicaof n0 1")
ON = "wal_level = replica\nsynchronous_commit = on\n"
OFF = "synchronous_commit = off"
FOLLOWS = "primary_conninfo = 'host=a'\n"
IS_OFF = {"synchronous_commit": "off"}
TEMPLATE = {"zoo.cfg.j2": "tickTime=500\ndataDir={{ folders.data | trim }}\n"}
PERCONA = {
    "p.yaml": resource(
        "ps.percona.com/v1", "PerconaServerMySQL", "{mysql: {clusterType: async, size: 3}}"
    )
}
# The files, then the nodes, some settings (None if absent) and the unsafe keys.
READ: dict[str, tuple[dict[str, str], tuple[int, dict[str, Any], list[str]]]] = {
    "an idle group beside Orchestrator": (
        compose(MYSQL, "image: orchestrator") | IDLE,
        (3, {"replication": None}, ["Orchestrator", *BOTH]),
    ),
    "a started group beside MHA": (
        compose(MYSQL, "image: x/mha") | GROUP,
        (3, {"replication": "group"}, BOTH),
    ),
    "an idle group with a script that names a source": (
        IDLE | {"a.sql": "change master to\n master_user='r', master_host='a';"},
        (3, {"replication": None}, BOTH),
    ),
    "the recovery channel belongs to the group": (
        IDLE | {"a.sql": "SET GLOBAL sync_binlog=1; CHANGE MASTER TO MASTER_USER='r';"},
        (3, {"replication": "group"}, []),
    ),
    "a delayed replica": (
        {"a.sql": "CHANGE MASTER TO MASTER_HOST='a', MASTER_DELAY=60;"},
        (3, {}, ["master_delay"]),
    ),
    "the group's plugin with semisynchronous replication": (
        {"my.cnf": "plugin_load_add=group_replication.so\nrpl_semi_sync_source_enabled=1\n"},
        (3, {"replication": "semisync"}, [*BOTH, "rpl_semi_sync_replica_enabled"]),
    ),
    "only a failover tool links the servers": (
        compose("image: mysql", "image: mysql", "image: orchestrator"),
        (2, {}, ["Orchestrator"]),
    ),
    "Orchestrator beside one server": (
        compose("image: mysql", "image: orchestrator"),
        (1, {}, []),
    ),
    "repmgr beside one server": (compose(repmgr("$ALL")), (1, {}, [])),
    "Sentinel beside one server": (
        compose("image: redis", "image: redis, command: redis-sentinel"),
        (1, {}, []),
    ),
    "Percona's Orchestrator": (PERCONA, (3, {"failover_asks_replicas": True}, ["Orchestrator"])),
    "repmgr's variables in another image": (
        compose(*[repmgr("a,b", "x/db")] * 2),
        (2, {}, ["repmgr"]),
    ),
    "repmgr with manual failover": (
        compose(*[repmgr("a,b", "x/db", REPMGR_FAILOVER="manual")] * 2),
        (2, {}, []),
    ),
    "repmgr's library without its file": (
        {"postgresql.conf": ON + "shared_preload_libraries = 'repmgr'"},
        (3, {}, ["repmgr"]),
    ),
    "Pgpool with a failover command": (
        compose("image: postgres, scale: 2", container("pgpool", PGPOOL_FAILOVER_COMMAND="f")),
        (2, {}, ["Pgpool"]),
    ),
    "an application that asks Sentinels": (
        compose(*REDIS, container("shop", SENTINEL_HOSTS="s")),
        (2, {}, ["Sentinel"]),
    ),
    "Redis without Sentinels": (compose(*REDIS), (2, {}, [])),
    "an unlinked Redis server": (compose(*REDIS, "image: redis"), (2, {}, [])),
    "an unlisted ZooKeeper server": (compose(*[keeper("a:1:2;b:1:2")] * 3), (2, {}, [])),
    "ZooKeeper's lists differ": (
        compose(keeper("a:1:2;b:1:2:observer"), keeper("a:1:2;b:1:2")),
        (2, {}, []),
    ),
    "an unlisted etcd member": (compose(*[etcd("abc")] * 4), (3, {}, [])),
    "etcd's lists differ": (compose(etcd("abc"), etcd("ab")), (3, {}, [])),
    "an etcd member joined later": (
        compose(etcd("abc", "existing"), *[etcd("ab")] * 2),
        (3, {}, []),
    ),
    "an unlisted MongoDB server": (
        compose("image: mongo, scale: 3") | {"a.js": "rs.initiate({members: [{host: 'a'}]})"},
        (1, {}, []),
    ),
    "an unlisted partner of repmgr": (compose(*[repmgr("a,b")] * 3), (3, {}, [])),
    "repmgr's partners run on other hosts": (
        compose(repmgr("a,b,c")),
        (3, {"promotion": "automatic"}, []),
    ),
    "the extended block overrides the level": (
        chart(1, f"extendedConfiguration: {OFF}"),
        (3, IS_OFF, []),
    ),
    "the level overrides the main block": (
        chart(1, f"configuration: {OFF}"),
        (3, {"synchronous_commit": "remote_apply"}, []),
    ),
    "the level needs synchronous replicas": (chart(0, f"configuration: {OFF}"), (3, IS_OFF, [])),
    "the extended block overrides a variable": (
        chart(
            0,
            "extendedConfiguration: fsync=off, extraEnvVars: [{name: POSTGRESQL_FSYNC, value: on}]",
        ),
        (3, {"fsync": False}, []),
    ),
    "the extended block removes the standbys": (
        chart(1, "extendedConfiguration: synchronous_standby_names = ''"),
        (3, {"synchronous_standby_names": ""}, []),
    ),
    "conf.d overrides a variable": (
        compose(
            container("bitnami/postgresql", POSTGRESQL_FSYNC="on")
            + ", volumes: ['./a.conf:/bitnami/postgresql/conf/conf.d/b.conf']"
        )
        | {"a.conf": "fsync = off"},
        (1, {"fsync": False}, []),
    ),
    "overrides.conf overrides a variable": (
        compose(
            container("bitnami/redis", REDIS_AOF_ENABLED="yes")
            + ", volumes: ['./a.conf:/opt/bitnami/redis/mounted-etc/overrides.conf']"
        )
        | {"a.conf": "appendonly no"},
        (1, {"appendonly": "no"}, []),
    ),
    "a promoted standby": (
        {"postgresql.auto.conf": FOLLOWS + OFF, "postgresql.conf": ON},
        (3, IS_OFF, []),
    ),
    "ALTER SYSTEM removes the standbys": (
        {
            "postgresql.conf": "synchronous_standby_names = '*'",
            "postgresql.auto.conf": "synchronous_standby_names = ''",
        },
        (3, {"synchronous_standby_names": ""}, []),
    ),
    "postgresql.auto.conf in another directory": (
        {"etc/postgresql.conf": ON, "data/postgresql.auto.conf": FOLLOWS + OFF},
        (3, {}, ["synchronous_commit"]),
    ),
    "both files of a primary and of a standby": (
        {
            "a/postgresql.conf": ON,
            "a/postgresql.auto.conf": OFF,
            "b/postgresql.conf": ON,
            "b/postgresql.auto.conf": FOLLOWS,
        },
        (3, IS_OFF, []),
    ),
    "postgresql.auto.conf does not reach another server": (
        {"a/postgresql.conf": OFF, "b/postgresql.conf": OFF, "b/postgresql.auto.conf": ON},
        (3, {}, ["synchronous_commit"]),
    ),
    "read_only in MySQL's conf.d": (
        {"my.cnf": "sync_binlog=1", "conf.d/my-a.cnf": "read_only=1\nsync_binlog=0"},
        (3, {}, ["sync_binlog"]),
    ),
    "ZooKeeper's limit for connecting": (
        {"zoo.cfg": "connectToLearnerMasterLimit=1"},
        (3, {"connect_to_learner_master_limit": 1}, []),
    ),
    "Confluent's image has no variable for that limit": (
        compose(
            container("confluentinc/cp-zookeeper", ZOOKEEPER_CONNECT_TO_LEARNER_MASTER_LIMIT=1)
        ),
        (1, {"connect_to_learner_master_limit": None}, ["connectToLearnerMasterLimit"]),
    ),
    "variables for keys without an effect": (
        TEMPLATE | {"a.yml": "folders: {data: /a/b}"},
        (3, {"tick_time": "500ms"}, []),
    ),
    "Ansible's variables for other templates": (
        TEMPLATE | {"group_vars/all/main.yml": "domain: a"},
        (3, {}, []),
    ),
    "Ansible's variables with a key that was not applied": (
        TEMPLATE | {"group_vars/all.yml": "my_sync_limit: 3"},
        (3, {}, ["syncLimit"]),
    ),
}


@pytest.mark.parametrize("name", READ)
def test_the_files_are_read_as(name: str, tmp_path: Path) -> None:
    files, (nodes, settings, unsafe) = READ[name]
    config = read(tmp_path, files)
    assert config.nodes == nodes
    assert {key: config.settings.get(key) for key in settings} == settings
    assert config.unsafe == unsafe


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("an idle group beside Orchestrator", {"settings": {"replication": "group"}}),
        ("Percona's Orchestrator", {"settings": {"promote_after": "20s"}}),
        ("repmgr's variables in another image", {"settings": {"promotion": "automatic"}}),
        ("an application that asks Sentinels", {"settings": {"down_after": "5s"}}),
    ],
)
def test_the_user_can_settle_a_doubt(name: str, options: dict[str, Any], tmp_path: Path) -> None:
    config = read(tmp_path, READ[name][0], **options)
    assert not config.unsafe
    assert ("failover_asks_replicas" in config.settings) == (name == "Percona's Orchestrator")


@pytest.mark.parametrize(
    "name", [name for name in READ if re.search("one server|unli|lists differ", name)]
)
def test_a_doubtful_count_is_open_until_the_user_gives_it(name: str, tmp_path: Path) -> None:
    assert "nodes" in open_premises(read(tmp_path, READ[name][0]))
    assert "nodes" not in open_premises(read(tmp_path, READ[name][0], nodes=4))


@pytest.mark.repeats
@pytest.mark.parametrize("host", ["z{}", "192.0.2.{}", "[2001:db8::{}]", "{}z", "$HOST{}"])
@pytest.mark.parametrize("separator", [";", ",", ";2181 ", ";0.0.0.0:2181 ", ";localhost:2181 "])
def test_zookeeper_servers_are_counted_in_every_spelling(
    host: str, separator: str, tmp_path: Path
) -> None:
    servers = separator.join(f"{host.format(number)}:2888:3888" for number in range(4))
    config = read(tmp_path, compose(keeper(f"{servers}:observer")))
    assert (config.nodes, config.settings["voters"]) == (4, 3)


def test_observer_masters_are_named_as_not_modelled(tmp_path: Path) -> None:
    config = read(tmp_path, {"zoo.cfg": "observerMasterPort=2191"})
    assert config.not_modelled == ["observerMasterPort"]


def test_unrelated_variables_are_refused(tmp_path: Path) -> None:
    with pytest.raises(capray.InputError, match="understood none of its keys"):
        read(tmp_path, TEMPLATE | {"a.yml": "domain: a"})
