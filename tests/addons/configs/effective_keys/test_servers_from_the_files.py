"""The files decide which servers exist and what they do, and not the names of images or files."""

from pathlib import Path
from typing import Any

import pytest
from support.config_samples import (
    bitnami,
    compose,
    container,
    open_premises,
    read,
    services,
    strimzi,
)

CONSUL = "image: hashicorp/consul"
THREE = "a:1:2;b:1:2;c:1:2"


def patroni(count: int = 3, **variables: object) -> list[str]:
    return [container("x/db", PATRONI_SCOPE="shop", **variables)] * count


def brokers(count: int, connect: str = "zk:2181", **variables: object) -> list[str]:
    return [
        container("confluentinc/cp-kafka", KAFKA_ZOOKEEPER_CONNECT=connect, **variables)
    ] * count


def keepers(count: int, servers: str = THREE) -> list[str]:
    return [container("confluentinc/cp-zookeeper", ZOOKEEPER_SERVERS=servers)] * count


def named(**bodies: str) -> dict[str, str]:
    return {"c.yaml": services(**{name: f"{{{body}}}" for name, body in bodies.items()})}


def mysql(number: int, more: str = "") -> str:
    return f"image: mysql, command: --server-id={number} {more}"


def redis(command: str, folder: str) -> str:
    return f"image: redis, command: {command} /c/redis.conf, volumes: ['./{folder}:/c']"


WITH_CONSUL = patroni(PATRONI_CONSUL_HOST="consul")
EAST, WEST = (brokers(1, KAFKA_BROKER_RACK=rack)[0] for rack in ("east", "west"))
KEEPER = keepers(1)[0]
STANDBY = container(
    "bitnami/postgresql", POSTGRESQL_REPLICATION_MODE="slave", POSTGRESQL_MASTER_HOST="n0"
)
SIDECARS = """
apiVersion: apps/v1
kind: StatefulSet
spec:
  replicas: 3
  template:
    spec:
      containers:
      - {name: db, image: x/db, command: [patroni], volumeMounts: [{name: data, mountPath: /data}]}
      - {name: store, image: x/etcd, command: [etcd]}
"""
# The files, then the nodes, some settings (None if absent) and the unsafe keys.
READ: dict[str, tuple[dict[str, str], tuple[int, dict[str, Any], list[str]]]] = {
    "Consul's image runs a server": (compose(*WITH_CONSUL, CONSUL), (4, {"etcd": [3]}, [])),
    "Consul's clients do not vote": (
        compose(
            *WITH_CONSUL,
            f"{CONSUL}, command: agent -server, scale: 3",
            f"{CONSUL}, command: agent -retry-join=n3, scale: 2",
            f"{CONSUL}, command: consul kv put a b",
            "image: prom/consul-exporter",
        ),
        (6, {"etcd": [3, 4, 5], "standbys": [1, 2]}, []),
    ),
    "Consul waits for servers on other hosts": (
        compose(*WITH_CONSUL, f"{CONSUL}, command: agent -server -bootstrap-expect 3"),
        (6, {"etcd": [3, 4, 5]}, []),
    ),
    "a variable makes a Consul server": (
        compose(
            *WITH_CONSUL,
            container("consul", CONSUL_LOCAL_CONFIG='{"server": true}') + ", command: agent",
        ),
        (4, {"etcd": [3]}, []),
    ),
    "an unread file decides Consul's role": (
        compose(*WITH_CONSUL, f"{CONSUL}, command: agent -config-dir=/etc/consul.d"),
        (4, {"etcd": [3]}, []),
    ),
    "an etcd that Patroni does not use": (
        compose(*WITH_CONSUL, CONSUL, "image: etcd, scale: 3"),
        (4, {"etcd": [3]}, []),
    ),
    "a Consul that Patroni does not use": (
        compose(*patroni(ETCD3_HOSTS="e"), CONSUL),
        (3, {"etcd": None}, []),
    ),
    "Patroni with ZooKeeper": (
        compose(*patroni(2, PATRONI_ZOOKEEPER_HOSTS="z"), *keepers(3)),
        (5, {"etcd": [2, 3, 4]}, []),
    ),
    "etcd in the servers' pods": ({"s.yaml": SIDECARS}, (3, {"etcd": None}, [])),
    "Raft on two servers": (
        compose(*patroni(2, PATRONI_RAFT_PARTNER_ADDRS="a:1,b:1")),
        (2, {"etcd": None}, []),
    ),
    "Raft with a witness": (
        compose(*patroni(2, PATRONI_RAFT_PARTNER_ADDRS="a:1,b:1,c:1")),
        (3, {"etcd": [0, 1, 2], "standbys": [1]}, []),
    ),
    "one member's list of Raft partners": (
        {"patroni.yml": "scope: a\nraft:\n  self_addr: a:1\n  partner_addrs: ['b:1']"},
        (2, {"etcd": None}, []),
    ),
    "Kafka with one ZooKeeper": (
        compose(*brokers(3), "image: zookeeper"),
        (4, {"brokers": [0, 1, 2], "controllers": [3]}, []),
    ),
    "ZooKeeper's observers do not vote": (
        compose(*brokers(2), *keepers(4, f"{THREE};d:1:2:observer")),
        (5, {"controllers": [2, 3, 4]}, []),
    ),
    "ZooKeeper servers without an ensemble": (
        compose(*brokers(3), "image: zookeeper, scale: 3"),
        (6, {}, []),
    ),
    "only the brokers list ZooKeeper's servers": (
        compose(*brokers(4, "a:1,b:1,c:1/kafka")),
        (7, {"controllers": [4, 5, 6]}, []),
    ),
    "ZooKeeper may run beside each broker": (
        {"server.properties": "broker.id=1\nzookeeper.connect=a:1,b:1,c:1"},
        (3, {"controllers": None}, []),
    ),
    "five ZooKeeper servers do not fit on three brokers": (
        {"server.properties": "broker.id=1\nzookeeper.connect=a,b,c,d,e"},
        (8, {"controllers": [3, 4, 5, 6, 7]}, []),
    ),
    "Strimzi's ZooKeeper": (
        {"k.yaml": strimzi("Kafka", "{kafka: {replicas: 2}, zookeeper: {replicas: 3}}")},
        (5, {"controllers": [2, 3, 4]}, []),
    ),
    "the ZooKeeper of Bitnami's chart": (
        bitnami(
            "kafka",
            "controller: {replicaCount: 0}\nbroker: {replicaCount: 3}\nzookeeper: {enabled: true}",
        ),
        (4, {"controllers": [3]}, []),
    ),
    "a tie-breaker at a third site": (
        named(a=EAST, b=WEST, zk_east=KEEPER, zk_west=KEEPER, zk_north=KEEPER),
        (5, {"broker_rack": ["rack0", "rack1", "rack0", "rack1", "rack2"]}, []),
    ),
    "ZooKeeper's sites are unknown": (
        compose(EAST, WEST, *keepers(3)),
        (5, {"broker_rack": ["rack0", "rack1", "rack0", "rack1", "rack0"]}, []),
    ),
    "an application's own MySQL": (compose(mysql(1), mysql(2), "image: mysql"), (2, {}, [])),
    "a MySQL source with the default options": (
        compose("image: mysql", mysql(2, "--read-only"), mysql(3, "--read-only")),
        (3, {}, []),
    ),
    "Orchestrator's file names its own database": (
        compose("image: mysql", mysql(2), mysql(3)) | {"o.json": '{"MySQLOrchestratorHost": "n0"}'},
        (2, {}, []),
    ),
    "an application's own PostgreSQL": (
        compose("image: bitnami/postgresql", STANDBY, "image: postgres"),
        (2, {}, []),
    ),
    "an observer with a server's name": (
        named(a=patroni()[0], b=patroni()[0], c=patroni()[0], patroni_observer="build: ./watch"),
        (3, {}, []),
    ),
    "a primary that only its name reveals": (
        named(
            redis_first="build: .",
            a="image: redis, command: redis-server --replicaof redis_first 1",
            b="image: redis, command: redis-server --replicaof redis_first 1",
        ),
        (3, {}, []),
    ),
    "a server with Sentinel in its name": (
        named(
            sentinel_demo_a="image: redis, command: redis-server",
            sentinel_demo_b="image: redis, command: redis-server --replicaof sentinel_demo_a 1",
        ),
        (2, {"sentinel_only": None}, ["Sentinel"]),
    ),
    "a Sentinel's redis.conf": (
        {"a/redis.conf": "appendonly yes", "b/redis.conf": "sentinel monitor m a 1 3"},
        (3, {"quorum": 3}, []),
    ),
    "a Sentinel's full copy of redis.conf": (
        compose(
            redis("redis-server", "a"),
            redis("redis-server", "b"),
            *[redis("redis-sentinel", "s")] * 2,
        )
        | {
            "a/redis.conf": "appendonly yes",
            "b/redis.conf": "appendonly yes\nreplicaof n0 1",
            "s/redis.conf": "appendonly no\nrepl-timeout 9\nsentinel monitor m n0 1 1",
        },
        (2, {"quorum": 1, "appendonly": "everysec", "repl_timeout": None}, []),
    ),
    "a secondary that was once an arbiter": (
        named(
            a=container("bitnami/mongodb", MONGODB_REPLICA_SET_MODE="primary"),
            arbiter=container("bitnami/mongodb", MONGODB_REPLICA_SET_MODE="secondary"),
        ),
        (2, {"arbiters": None}, []),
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
    ("name", "rules", "setting"),
    [
        ("Consul's image runs a server", "etcd", "etcd"),
        ("Kafka with one ZooKeeper", "KRaft", "controllers"),
    ],
)
def test_a_stand_in_is_named_and_needs_a_node(
    name: str, rules: str, setting: str, tmp_path: Path
) -> None:
    files = READ[name][0]
    assert rules in read(tmp_path, files).nearest
    assert "coordination" in open_premises(read(tmp_path, files, nodes=3))
    placed = read(tmp_path, files, nodes=3, settings={setting: [2]})
    assert "coordination" not in open_premises(placed)


def test_consul_is_external_if_the_files_have_only_its_clients(tmp_path: Path) -> None:
    config = read(tmp_path, compose(*WITH_CONSUL, f"{CONSUL}, command: agent -join=far"))
    assert config.external_nodes == [3]


@pytest.mark.parametrize(("given", "used"), [([2, 2], 2), ([4, 3], [4, 3]), (3, 3)])
def test_zones_need_not_count_zookeeper(given: object, used: object, tmp_path: Path) -> None:
    config = read(tmp_path, compose(*brokers(4), *keepers(3)))
    assert config.scenario(zones=given)["zones"] == used
