"""Sample configurations from Kubernetes operators, Helm charts, Compose and running servers."""

from pathlib import Path
from typing import Any

import capray
from capray.addons.configs.table_of_faults.requirements import (
    accept_unmodelled_keys,
    why_requirements_cannot_pass,
)


def resource(api: str, kind: str, spec: str, name: str = "shop") -> str:
    """Return a Kubernetes resource whose `spec` is YAML in flow style."""
    return f"---\napiVersion: {api}\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n"


def strimzi(kind: str, spec: str, name: str = "shop") -> str:
    return resource("kafka.strimzi.io/v1beta2", kind, spec, name)


def bitnami(chart: str, values: str) -> dict[str, str]:
    """Return the `values.yaml` of a Bitnami chart, as a mapping from file name to text."""
    return {"values.yaml": f"image: {{repository: bitnami/{chart}}}\n{values}\n"}


def services(**bodies: str) -> str:
    """Return a Compose file with one service for each keyword argument."""
    return "services:\n" + "".join(f"  {name}: {body}\n" for name, body in bodies.items())


def read(folder: Path, files: dict[str, str], **options: Any) -> capray.ClusterConfig:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return capray.read_config(*(folder / name for name in files), **options)


def open_premises(config: capray.ClusterConfig) -> dict[str, str]:
    """Return the assumed value of each open premise by its name."""
    return {it.name: it.value for it in config.premises if it.status == "open"}


def why_keys_fail(config: capray.ClusterConfig, column: str) -> str:
    """Return why a condition on `column` fails even after all premises have been accepted."""
    accepted = accept_unmodelled_keys(config, list(open_premises(config)))
    return why_requirements_cannot_pass(accepted, column)


def compose(*bodies: str) -> dict[str, str]:
    return {"c.yaml": services(**{f"n{at}": f"{{{body}}}" for at, body in enumerate(bodies)})}


def container(image: str, **variables: object) -> str:
    pairs = ", ".join(f"{name}: '{value}'" for name, value in variables.items())
    return f"image: {image}, environment: {{{pairs}}}"


def _resource_file(api: str, kind: str, spec: str) -> dict[str, str]:
    return {"cluster.yaml": resource(api, kind, spec)}


OPSTREE = "redis.redis.opstreelabs.in/v1beta2"
SAMPLES: dict[str, dict[str, str]] = {
    "cloudnativepg": _resource_file(
        "postgresql.cnpg.io/v1", "Cluster", "{instances: 3, failoverDelay: 10}"
    ),
    "cloudnativepg synchronous": _resource_file(
        "postgresql.cnpg.io/v1",
        "Cluster",
        "{instances: 3, postgresql: {synchronous: {method: any, number: 1}}}",
    ),
    "zalando": _resource_file(
        "acid.zalan.do/v1", "postgresql", "{numberOfInstances: 2, patroni: {ttl: 35}}"
    ),
    "crunchy": _resource_file(
        "postgres-operator.crunchydata.com/v1beta1",
        "PostgresCluster",
        "{instances: [{replicas: 2}, {}], patroni: {leaderLeaseDurationSeconds: 45, "
        "dynamicConfiguration: {ttl: 99, retry_timeout: 7}}}",
    ),
    "percona postgres": _resource_file(
        "pgv2.percona.com/v2", "PerconaPGCluster", "{instances: [{replicas: 2}]}"
    ),
    "innodb cluster": _resource_file(
        "mysql.oracle.com/v2",
        "InnoDBCluster",
        '{instances: 5, version: 8.0.36, mycnf: "[mysqld]\\nmax_connections=2K\\n"}',
    ),
    "percona mysql": _resource_file(
        "ps.percona.com/v1", "PerconaServerMySQL", "{mysql: {size: 3}}"
    ),
    "strimzi": {
        "cluster.yaml": strimzi(
            "Kafka", "{kafka: {config: {default.replication.factor: 1}}, zookeeper: {replicas: 0}}"
        )
        + strimzi("KafkaNodePool", "{replicas: 3, roles: [broker, controller]}")
        + strimzi("KafkaConnect", "{replicas: 2}")
    },
    "strimzi topic": {
        "cluster.yaml": strimzi("Kafka", "{kafka: {replicas: 3, config: {min.insync.replicas: 2}}}")
        + strimzi("KafkaTopic", "{replicas: 1, config: {min.insync.replicas: 1}}", "a")
        + strimzi("KafkaTopic", "{replicas: 3}", "b")
    },
    "mongodb community": _resource_file(
        "mongodbcommunity.mongodb.com/v1",
        "MongoDBCommunity",
        "{members: 2, arbiters: 1, version: 6.0.5}",
    ),
    "percona mongodb": _resource_file(
        "psmdb.percona.com/v1",
        "PerconaServerMongoDB",
        "{replsets: [{size: 2, arbiter: {enabled: true, size: 1}}]}",
    ),
    "spotahome": _resource_file(
        "databases.spotahome.com/v1",
        "RedisFailover",
        "{redis: {replicas: 3}, sentinel: {replicas: 5}}",
    ),
    "opstree": {
        "cluster.yaml": resource(OPSTREE, "RedisReplication", "{clusterSize: 3}")
        + resource(
            OPSTREE,
            "RedisSentinel",
            "{clusterSize: 3, redisSentinelConfig: {redisReplicationName: shop}}",
            "watch",
        )
    },
    "k8ssandra": _resource_file(
        "k8ssandra.io/v1alpha1",
        "K8ssandraCluster",
        "{cassandra: {datacenters: [{metadata: {name: a}, size: 3}, {metadata: {name: b}, size: 3}]}}",
    ),
    "pravega": _resource_file("zookeeper.pravega.io/v1beta1", "ZookeeperCluster", "{replicas: 5}"),
    "bitnami redis": bitnami("redis", "sentinel: {enabled: True}"),
    "bitnami redis without sentinel": bitnami("redis", "sentinel: {enabled: False}"),
    "bitnami mongodb": bitnami("mongodb", "architecture: replicaset"),
    "bitnami kafka": bitnami("kafka", "broker: {replicaCount: 2}"),
    "bitnami mysql": bitnami("mysql", "architecture: replication"),
    "bitnami postgresql": bitnami(
        "postgresql",
        "architecture: replication\nreadReplicas: {replicaCount: 2}\n"
        "replication: {synchronousCommit: 'on', numSynchronousReplicas: 1}",
    ),
    "bitnami postgresql-ha": {
        "values.yaml": "postgresql:\n  image: {repository: bitnami/postgresql-repmgr}\n"
        "  repmgrReconnectInterval: 7\n"
    },
    "redis-ha": {"values.yaml": "replicas: 5\nhardAntiAffinity: true\nredis: {config: {hz: 20}}\n"},
    "flux": _resource_file(
        "helm.toolkit.fluxcd.io/v2",
        "HelmRelease",
        "{chart: {spec: {chart: etcd, sourceRef: {name: bitnami}}}, values: {replicaCount: 5}}",
    ),
    "kafka in compose": {
        "compose.yaml": services(
            kafka="{image: apache/kafka, scale: 3, environment: {KAFKA_PROCESS_ROLES: 'broker,controller'}}",
            app="{build: ., environment: {SPRING_KAFKA_PRODUCER_ACKS: 1}}",
        )
    },
    "config get": {"out.txt": '1) "appendonly"\n2) "yes"\n3) "repl-timeout"\n4) "9"\n'},
    "pg_settings": {"out.csv": "name,setting,unit\nwal_sender_timeout,20000,ms\nfsync,off,\n"},
    "show variables": {
        "out.txt": "log_bin\tON\nrpl_semi_sync_source_enabled\tON\nversion\t8.0.36\n"
        "group_replication_group_name\tNULL\ngroup_replication_single_primary_mode\tON\n"
    },
    "kafka-topics": {
        "out.txt": "Topic: a\tTopicId: x\tPartitionCount: 1\tReplicationFactor: 2\tConfigs: "
        "min.insync.replicas=2,segment.bytes=9\n\tTopic: a\tPartition: 0\tReplicas: 1,2\tIsr: 1\n"
        "Topic: b\tPartitionCount: 1\tReplicationFactor: 3\tConfigs: min.insync.replicas=2\n"
        "\tTopic: b\tPartition: 0\tReplicas: 2,3,4\tIsr: 2\n"
    },
}
