"""Keys apply only to their servers, evidence overrides assumptions, and refusals name a cause."""

from pathlib import Path

import pytest
from support.config_samples import SAMPLES, bitnami, resource, services, strimzi

import capray
from capray.addons.configs.advice.checked_lines import IN_WORDS, checked_lines
from capray.addons.configs.advice.find_fix import candidate_fixes
from capray.addons.configs.table_of_faults.fault_trials import FaultRunner
from capray.errors import InputError


def read(folder: Path, files: dict[str, str]) -> capray.ClusterConfig:
    for name, text in files.items():
        (folder / name).write_text(text)
    return capray.read_config(*(folder / name for name in files))


def compose(**bodies: str) -> dict[str, str]:
    return {"c.yaml": services(**{name: f"{{{body}}}" for name, body in bodies.items()})}


def kafka(roles: str, variables: str = "") -> str:
    return (
        f"image: 'apache/kafka:4.1.0', environment: {{KAFKA_PROCESS_ROLES: {roles}, {variables}}}"
    )


def pods(*containers: str) -> str:
    mounts = "volumeMounts: [{name: d, mountPath: /data}]"
    listed = ", ".join(f"{{{container}, {mounts}}}" for container in containers)
    return resource(
        "apps/v1", "StatefulSet", f"{{replicas: 3, template: {{spec: {{containers: [{listed}]}}}}}}"
    )


GUARDED = "image: redis, command: --replicaof a 1 --min-replicas-to-write 1"
TWO_FILES = {"primary.conf": "appendonly yes\n", "replica.conf": "appendonly yes\nreplicaof a 1\n"}
MEMBER = "image: 'bitnami/mongodb:8.0', environment: [MONGODB_REPLICA_SET_MODE=%s]"
KEYSPACE = (
    "CREATE KEYSPACE k WITH replication = {'class': 'NetworkTopologyStrategy', 'a': 1, 'b': 1};"
)
REFERENCE = "{name: ETCD_ELECTION_TIMEOUT, valueFrom: {configMapKeyRef: {name: m, key: e}}}"
# The files, then the nodes, some settings (None if absent) and the unsafe keys.
READ = {
    "only the replicas have a guard": (
        compose(a="image: redis", b=GUARDED, sentinel="image: redis, scale: 3"),
        (3, {"min_replicas_to_write": None}, ["min-replicas-to-write"]),
    ),
    "replicas that are never promoted do not matter": (
        compose(a="image: redis", b=GUARDED),
        (2, {"min_replicas_to_write": None}, []),
    ),
    "one of two files with different server ids has a key": (
        {"a.cnf": "[mysqld]\nserver_id=1\n", "b.cnf": "[mysqld]\nserver_id=2\nsync_binlog=0\n"},
        (2, {"sync_binlog": 0}, ["sync_binlog"]),
    ),
    "a server that states the default agrees with one that does not": (
        {"a.cnf": "[mysqld]\nserver_id=1\n", "b.cnf": "[mysqld]\nserver_id=2\nsync_binlog=1\n"},
        (2, {}, []),
    ),
    "a replica's flag does not override the primary's mounted file": (
        compose(
            a="image: mysql, volumes: ['./my.cnf:/etc/my.cnf']",
            b="image: mysql, command: --read-only=1 --sync-binlog=1",
        )
        | {"my.cnf": "[mysqld]\nserver_id=1\nsync_binlog=0\n"},
        (2, {"sync_binlog": 0}, []),
    ),
    "brokers do not decide their session or, from 4.1, the in-sync replicas": (
        compose(
            c=kafka("controller"),
            b=kafka(
                "broker", "KAFKA_BROKER_SESSION_TIMEOUT_MS: 45000, KAFKA_MIN_INSYNC_REPLICAS: 2"
            ),
        ),
        (2, {"broker_session_timeout": None, "min_insync_replicas": None}, []),
    ),
    "the controllers' file is missing": (
        {"server.properties": "process.roles=broker\nunclean.leader.election.enable=false\n"},
        (3, {}, ["unclean.leader.election.enable"]),
    ),
    "a chart's dedicated controllers allow unclean elections": (
        bitnami(
            "kafka",
            "broker: {replicaCount: 3}\ncontroller: {controllerOnly: true, overrideConfiguration: {unclean.leader.election.enable: true}}",
        ),
        (6, {"unclean_leader_election_enable": True, "eligible_leader_replicas": False}, []),
    ),
    "a broker's roles are in its mounted file": (
        compose(k="image: kafka, scale: 3, volumes: ['./server.properties:/a/server.properties']")
        | {"server.properties": "process.roles=broker,controller\ncontroller.quorum.voters=a,b,c"},
        (3, {"controllers": None}, []),
    ),
    "a script adds members in a loop": (
        compose(m="image: mongo, scale: 3, command: mongod --replSet a")
        | {"a.js": "rs.initiate()\nhosts.forEach(host => rs.add(host))"},
        (3, {}, ["rs.add"]),
    ),
    "each replica has a file": (
        {f"redis{n}.conf": "replicaof a 1\n" for n in range(3)},
        (4, {}, []),
    ),
    "a patch replaces its base": (
        {
            name: resource("acid.zalan.do/v1", "postgresql", spec)
            for name, spec in {
                "a.yaml": "{numberOfInstances: 2, patroni: {ttl: 45}}",
                "b.yaml": "{numberOfInstances: 3}",
            }.items()
        },
        (4, {"ttl": "45s"}, []),
    ),
    "a helper in the server's pod is no server": (
        {
            "p.yaml": pods(
                "name: a, image: redis, command: [redis-server]",
                "name: b, image: redis, command: [redis-sentinel]",
                "name: c, image: redis, command: [sh, a]",
            )
        },
        (3, {}, []),
    ),
    "Bitnami's chart waits for a majority": (
        SAMPLES["bitnami mongodb"],
        (3, {"w": "majority", "priorities": [2, 1, 0]}, []),
    ),
    "Bitnami's image waits for a majority": (
        compose(a=MEMBER % "primary", b=MEMBER % "secondary", c=MEMBER % "arbiter"),
        (3, {"w": "majority", "priorities": [2, 1, 0]}, []),
    ),
    "slaveDelay reveals an old version": (
        {"out.txt": '{"members": [{"host": "a", "slaveDelay": NumberLong(0)}]}'},
        (1, {"version": 4}, []),
    ),
    "a group beside semisynchronous replication is ambiguous": (
        {"my.cnf": "rpl_semi_sync_source_enabled=1\nloose-group_replication_group_name=a\n"},
        (
            3,
            {"replication": "semisync"},
            ["group_replication_group_name", "rpl_semi_sync_replica_enabled"],
        ),
    ),
    "Orchestrator contradicts the absence of a failover": (
        compose(a="image: mysql, scale: 2, command: --server-id=1", o="image: orchestrator"),
        (2, {}, ["Orchestrator"]),
    ),
    "CloudNativePG has a model of its own": (
        SAMPLES["cloudnativepg synchronous"],
        (4, {}, []),
    ),
    "a secret replaces a data center's configuration": (
        {
            "d.yaml": resource(
                "cassandra.datastax.com/v1beta1",
                "CassandraDatacenter",
                "{size: 3, configSecret: a, config: {cassandra-yaml: {commitlog_sync: batch}}}",
            )
        },
        (3, {"commitlog_sync": None}, ["configSecret"]),
    ),
    "the keyspace names the data centers": (
        compose(c="image: cassandra, scale: 4") | {"k.cql": KEYSPACE},
        (4, {"datacenters": 2, "strategy": "network_topology"}, []),
    ),
    "a registry precedes the official image": (
        compose(z="image: 'docker.io/zookeeper:3.9.2'"),
        (1, {"sync_limit": 2, "fails_on_early_commit": True}, []),
    ),
    "an image does not read a variable with joined words": (
        compose(z="image: bitnami/zookeeper, environment: [ZOO_SYNCLIMIT=9]"),
        (1, {"sync_limit": None}, []),
    ),
    "conninfo gives the time of repmgr's checks": (
        {"repmgr.conf": "failover=automatic\nconninfo='host=a connect_timeout=7'\n"},
        (3, {"conninfo_timeout": "7s"}, []),
    ),
    "Valkey has a larger backlog": (
        compose(v="image: valkey/valkey"),
        (1, {"repl_backlog_size": 10 * 2**20}, []),
    ),
    "a script defines a constant": (
        {"redis.sh": 'N="3"\necho "sentinel monitor a b 1 ${N}" >> a.conf\n'},
        (3, {"quorum": 3}, []),
    ),
    "a file of variables defines a template's value": (
        {"zoo.cfg.j2": "tickTime={{ zk_tick }}\n", "main.yml": "zk_tick: 700\n"},
        (3, {"tick_time": "700ms"}, []),
    ),
    "a ConfigMap defines a variable": (
        {
            "e.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: m}\ndata: {e: '5000'}\n"
            + pods(f"name: e, image: etcd, env: [{REFERENCE}]")
        },
        (3, {"election_timeout": "5s"}, []),
    ),
}


@pytest.mark.parametrize(("files", "expected"), READ.values(), ids=list(READ))
def test_files_give_the_nodes_settings_and_doubts(tmp_path, files, expected):
    config = read(tmp_path, files)
    settings = {name: config.settings.get(name) for name in expected[1]}
    assert (config.nodes, settings, config.unsafe) == expected


REFUSED = {
    "no Terraform and models no managed": {"redis.tf": 'resource "aws_a" "b" {\n  port = 1\n}'},
    "a managed service such as RDS": {"out.txt": "fsync|on\nrds.force_ssl|on\n"},
    "`kustomize build`": {
        name: pods(f"name: {name[0]}, image: etcd") for name in ("a.yaml", "b.yaml")
    },
    "image or repository has another publisher.*`helm template`": {
        "values.yaml": "etcd: {enabled: true, image: {repository: shop/etcd}}"
    },
    "no number of servers under replicaCount": bitnami(
        "kafka", "replicaCount: 5\nprovisioning: {a: b}"
    ),
    r"no number of servers under readReplicas\.size\)": bitnami("kafka", "readReplicas: {size: 2}"),
    r"no number of servers under \*\.replicaCount\)": bitnami(
        "kafka", "hunter2: {replicaCount: 2}"
    ),
    r"no number of servers under \*\)": bitnami("kafka", "hunter2nodes: 2"),
    "chart of these values": {
        "values.yaml": "image: {repository: a/timescaledb}\ntimescaledbTuner: {enabled: true}"
    },
    "quorum is an unresolved.*`CONFIG GET": {
        "redis.sh": "N=2\nN=3\necho sentinel monitor a b 1 $N"
    },
    "down-after-milliseconds is an": {
        "sentinel.conf": 'sentinel down-after-milliseconds m "5000 x"'
    },
}


@pytest.mark.parametrize("message", REFUSED)
def test_refusal_names_its_cause(tmp_path, message):
    with pytest.raises(InputError, match=message):
        read(tmp_path, REFUSED[message])


FACTOR = {"default_replication_factor": "3"}
TOPICS = "".join(strimzi("KafkaTopic", f"{{replicas: {n}}}", f"t{n}") for n in (1, 2, 5))
ADVISED = {
    "each server's file": (
        TWO_FILES,
        {"min_replicas_to_write": "1"},
        {name: ["min-replicas-to-write 1"] for name in TWO_FILES},
    ),
    "each weak topic": (
        {"k.yaml": strimzi("Kafka", "{kafka: {replicas: 5}}") + TOPICS},
        FACTOR,
        {f"k.yaml (KafkaTopic t{n}), under spec": ["replicas: 3"] for n in (1, 2)},
    ),
    "the default of a chart's topics": (
        bitnami("kafka", "provisioning: {enabled: true, topics: [{name: a}, {name: b}]}"),
        FACTOR,
        {"values.yaml, under provisioning": ["replicationFactor: 3"]},
    ),
    "a list of variables with the image's names": (
        compose(z="image: bitnami/zookeeper, environment: [A=b]"),
        {"sync_limit": "2"},
        {
            "c.yaml, under services.z.environment, and likewise for every other instance": [
                "- ZOO_SYNC_LIMIT=2"
            ]
        },
    ),
    "a service whose name has a terminal's escape code": (
        {"c.yaml": 'services: {"z\\e[2J": {image: bitnami/zookeeper, environment: [A=b]}}'},
        {"sync_limit": "2"},
        {
            "c.yaml, under services.z?[2J.environment, and likewise for every other instance": [
                "- ZOO_SYNC_LIMIT=2"
            ]
        },
    ),
    "a variable whose name has a terminal's escape character": (
        {"kafka-vars.yml": '"default\\ereplication_factor": 1'},
        {"default_replication_factor": "2"},
        {"kafka-vars.yml": ["default?replication_factor: 2"]},
    ),
    "the names of MySQL 5.7": (
        compose(m="image: 'mysql:5.7', command: [--log-bin]"),
        {"rpl_semi_sync_source_timeout": "8s"},
        {
            "c.yaml, under services.m.command, and likewise for every other instance": [
                '- "--loose_rpl_semi_sync_master_timeout=8000"'
            ]
        },
    ),
}


@pytest.mark.parametrize(("files", "fix", "lines"), ADVISED.values(), ids=list(ADVISED))
def test_advice_reaches_every_place_and_passes_its_test(tmp_path, files, fix, lines):
    assert checked_lines(read(tmp_path, files), fix) == (lines, "passed")
    assert {name: (tmp_path / name).read_text() for name in files} == files


@pytest.mark.parametrize(
    "body",
    ["command: sh -c 'redis-server --save 1 1'", "labels: {a: 'set min-replicas-to-write 0'}"],
    ids=["a shell would get the flag", "a mention was not read"],
)
def test_advice_is_given_in_words_if_its_lines_would_not_work(tmp_path, body):
    files = compose(r=f"image: redis, {body}")
    advice = checked_lines(read(tmp_path, files), {"min_replicas_to_write": "1"})
    assert advice == ({IN_WORDS: ["Set min-replicas-to-write to 1."]}, "failed")


def test_line_that_reads_back_as_another_value_is_not_printed(tmp_path, monkeypatch):
    monkeypatch.setattr(
        "capray.addons.configs.advice.checked_lines.format_change", lambda *_: ["syncLimit=3"]
    )
    assert (
        checked_lines(read(tmp_path, {"zoo.cfg": "tickTime=5"}), {"sync_limit": "2"}).check
        == "failed"
    )


@pytest.mark.repeats
@pytest.mark.parametrize("name", SAMPLES)
def test_no_fix_for_a_sample_needs_words(tmp_path, name):
    config = read(tmp_path, SAMPLES[name])
    fixes = candidate_fixes(FaultRunner(config.scenario(), None, None), config)
    assert "failed" not in [checked_lines(config, fix).check for fix in fixes]


def test_fewer_in_sync_replicas_are_tried_if_every_replica_must_be_in_sync():
    settings = {"default_replication_factor": 3, "min_insync_replicas": 3}
    config = capray.ClusterConfig(policy="kafka", nodes=3, settings=settings)
    fixes = candidate_fixes(FaultRunner(config.scenario(), None, None), config)
    assert {"min_insync_replicas": "2"} in fixes
