"""The simulated cluster is the one that the chart, the operator or the image would really run."""

from pathlib import Path

import pytest
from support.config_samples import SAMPLES, bitnami, resource, services

import capray
from capray.addons.configs.table_of_faults.fault_table import plan_fault_rows
from capray.addons.configs.table_of_faults.requirements import (
    accept_unmodelled_keys,
    describe_unsafe_keys,
    with_risks_of_faults,
)
from capray.errors import InputError
from capray.replica import MINUTE
from capray.scenario.scenario import from_dict

pytestmark = pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")


def read(folder: Path, files: dict[str, str]) -> capray.ClusterConfig:
    for name, text in files.items():
        (folder / name).write_text(text)
    return capray.read_config(*(folder / name for name in files))


def container(image: str, variables: str = "", more: str = "") -> dict[str, str]:
    return {"c.yaml": services(db=f"{{image: {image}, environment: {{{variables}}}, {more}}}")}


def kafka_release(version: str, values: str) -> dict[str, str]:
    chart = f"{{spec: {{chart: kafka, version: {version}, sourceRef: {{name: bitnami}}}}}}"
    spec = f"{{chart: {chart}, values: {{{values}}}}}"
    return {"r.yaml": resource("helm.toolkit.fluxcd.io/v2", "HelmRelease", spec)}


IN_SYNC = "min_insync_replicas"
OLD_VALUE = "extraConfig: min.insync.replicas=2"
NEW_VALUE = "overrideConfiguration: {min.insync.replicas: 2}"
FENCING = "REDIS_EXTRA_FLAGS: --min-replicas-to-write 1"
FROM_MAP = (
    "kind: ConfigMap\napiVersion: v1\nmetadata: {name: m}\ndata: {REDIS_MIN_REPLICAS_TO_WRITE: '1'}\n"
) + resource(
    "v1",
    "Pod",
    "{containers: [{image: redis, envFrom: [{configMapRef: {name: m}}], "
    "volumeMounts: [{name: data, mountPath: /data}]}]}",
)


@pytest.mark.parametrize(
    ("files", "setting"),
    [
        (container("bitnami/kafka", "KAFKA_CFG_MIN_INSYNC_REPLICAS: 2"), IN_SYNC),
        (container("confluentinc/cp-kafka", "KAFKA_MIN_INSYNC_REPLICAS: 2"), IN_SYNC),
        (container("bitnami/redis", FENCING), "min_replicas_to_write"),
        (
            container("bitnami/cassandra", "CASSANDRA_CFG_YAML_COMMITLOG_SYNC: batch"),
            "commitlog_sync",
        ),
        (container("zookeeper", "ZOO_CFG_EXTRA: cnxTimeout=900"), "connection_timeout"),
        (kafka_release("31.5.0", OLD_VALUE), IN_SYNC),
        (kafka_release("32.x", NEW_VALUE), IN_SYNC),
        ({"redis.conf": "stop-writes-on-bgsave-error no"}, "stop_writes_on_bgsave_error"),
        ({"redis.conf": "shutdown-on-sigterm nosave"}, "shutdown_on_sigterm"),
        ({"server.properties": "controlled.shutdown.enable=false"}, "controlled_shutdown_enable"),
        (
            container(
                "mongo",
                more="command: mongod --setParameter shutdownTimeoutMillisForSignaledShutdown=9",
            ),
            "shutdown_timeout",
        ),
    ],
)
def test_a_value_that_reaches_the_server_applies(tmp_path, files, setting):
    config = read(tmp_path, files)
    assert setting in config.settings
    assert config.unsafe == []


@pytest.mark.parametrize(
    ("files", "setting"),
    [
        (container("bitnami/kafka", "KAFKA_MIN_INSYNC_REPLICAS: 2"), IN_SYNC),
        (container("confluentinc/cp-kafka", "KAFKA_CFG_MIN_INSYNC_REPLICAS: 2"), IN_SYNC),
        (container("redis", FENCING), "min_replicas_to_write"),
        (container("bitnami/redis", "REDIS_MIN_REPLICAS_TO_WRITE: 1"), "min_replicas_to_write"),
        ({"pod.yaml": FROM_MAP}, "min_replicas_to_write"),
        (container("postgres", "POSTGRES_SYNCHRONOUS_COMMIT: local"), "synchronous_commit"),
        (container("mysql", "MYSQL_SYNC_BINLOG: 1"), "sync_binlog"),
        (container("cassandra", "CASSANDRA_COMMITLOG_SYNC: batch"), "commitlog_sync"),
        (container("zookeeper", "ZOOKEEPER_TICK_TIME: 500"), "tick_time"),
        (
            container("zookeeper", "ZOO_TICK_TIME: 500", "volumes: ['./zoo.cfg:/conf/zoo.cfg']")
            | {"zoo.cfg": "syncLimit=9"},
            "tick_time",
        ),
        (
            container("etcd", "ETCD_ELECTION_TIMEOUT: 600", "command: etcd --config-file /etcd.yml")
            | {"etcd.yml": "heartbeat-interval: 50"},
            "election_timeout",
        ),
        (bitnami("zookeeper", "tickTime: 500\nconfiguration: syncLimit=9"), "tick_time"),
        (kafka_release("31.5.0", NEW_VALUE), IN_SYNC),
        (kafka_release("32.1.0", OLD_VALUE), IN_SYNC),
    ],
)
def test_a_value_that_is_dropped_is_reported_to_have_no_effect(tmp_path, files, setting):
    config = read(tmp_path, files)
    assert setting not in config.settings
    assert "no effect" in " ".join(config.notes)
    assert config.unsafe == []


@pytest.mark.parametrize(
    ("files", "key"),
    [
        (bitnami("kafka", f"kraft: {{enabled: true}}\n{NEW_VALUE}"), "min.insync.replicas"),
        (
            bitnami("kafka", "extraEnvVars: [{name: KAFKA_CFG_MIN_INSYNC_REPLICAS, value: '2'}]"),
            "min.insync.replicas",
        ),
        (bitnami("redis", "extraFlags: [--min-replicas-to-write 1]"), "min-replicas-to-write"),
        (container("bitnami/mysql", "MYSQL_SYNC_BINLOG: 1"), "sync_binlog"),
        (
            container("postgres", "POSTGRESQL_NUM_SYNCHRONOUS_REPLICAS: 1"),
            "num_synchronous_replicas",
        ),
        (container("redis", "REDIS_REPL_TIMEOUT: 9", "entrypoint: /start.sh"), "repl-timeout"),
        (
            container("redis", more="volumes: ['./redis.conf:/etc/redis.conf']")
            | {"redis.conf": "appendonly yes"},
            "command",
        ),
        ({"sentinel.conf": "sentinel monitor a h 1 2\nsentinel monitor b h 2 2"}, "other-clusters"),
        (SAMPLES["spotahome"], "emptyDir"),
        (SAMPLES["opstree"], "ephemeral"),
        (
            {
                "c.yaml": resource(
                    "ps.percona.com/v1",
                    "PerconaServerMySQL",
                    "{mysql: {size: 3, volumeSpec: {emptyDir: {}}}}",
                )
            },
            "emptyDir",
        ),
    ],
)
def test_a_doubt_about_the_deployment_leaves_the_answer_unconfirmed(tmp_path, files, key):
    assert read(tmp_path, files).unsafe == [key]


def test_an_option_of_an_old_version_selects_that_version(tmp_path):
    config = read(tmp_path, container("mongo", more="command: mongod --replSet a --smallfiles"))
    assert config.settings["version"] == 4


def test_scripts_build_one_replica_set_whose_arbiter_needs_no_journal(tmp_path):
    files = {
        "add.js": 'rs.add("h:2"); rs.addArb("h:3")',
        "init.js": 'rs.initiate({members: [{_id: 0, host: "h:1"}]})',
        "mongod.conf": "net:\n  port: 3\nstorage:\n  journal: {enabled: false}",
    }
    config = read(tmp_path, files)
    assert config.settings["arbiters"] == [2]
    assert config.unsafe == []
    files["mongod.conf"] = files["mongod.conf"].replace("3", "2")
    assert read(tmp_path, files).unsafe == ["journal.enabled"]


@pytest.mark.parametrize(
    ("files", "grace", "is_unread"),
    [
        (SAMPLES["bitnami redis"], "30s", False),
        (
            bitnami(
                "redis", "sentinel: {enabled: true}\nmaster: {terminationGracePeriodSeconds: 9}"
            ),
            "30s",
            False,
        ),
        (
            bitnami("redis", "sentinel: {enabled: true, lifecycleHooks: {postStart: x}}"),
            "30s",
            True,
        ),
        (bitnami("etcd", "terminationGracePeriodSeconds: 0"), "2s", False),
        (bitnami("kafka", "controller: {terminationGracePeriodSeconds: 90}"), "90s", False),
        (SAMPLES["redis-ha"], "60s", True),
        (SAMPLES["bitnami postgresql-ha"], "30s", True),
        (SAMPLES["innodb cluster"], "120s", True),
        (SAMPLES["zalando"], "300s", False),
        (SAMPLES["strimzi"], "30s", False),
        (container("redis", more="stop_signal: KILL"), "1us", False),
        (container("redis", more="stop_signal: SIGUSR1"), "10s", True),
    ],
)
def test_grace_periods_and_hooks(tmp_path, files, grace, is_unread):
    config = read(tmp_path, files)
    assert config.stop_settings["grace"] == grace
    assert bool(config.unread_stop_keys) == is_unread


def test_the_redis_charts_select_their_hooks(tmp_path):
    values = "sentinel: {enabled: true, terminationGracePeriodSeconds: 45}"
    assert read(tmp_path, bitnami("valkey", values)).settings["stop_hook_timeout"] == "35s"
    assert read(tmp_path, SAMPLES["redis-ha"]).settings["stop_hook"] == "failover"
    removed = "hardAntiAffinity: true\nredis: {masterGroupName: a, lifecycle: null}"
    assert "stop_hook" not in read(tmp_path, {"values.yaml": removed}).settings


def test_a_single_fault_stops_the_servers_as_the_table_does(tmp_path):
    config = read(tmp_path, SAMPLES["zalando"])
    runner, rows = plan_fault_rows(config.scenario(), None, None, config)
    fault = {"kind": "rolling-restart", "at": "10s", "for": "0s"}
    single = from_dict(config.scenario(faults=[fault]))
    assert single.faults == runner.scenario({}, rows[-1].fault).faults
    assert single.faults[0].nodes == (0, 1)
    assert single.faults[0].what.switchover_first
    assert single.load_us < 5 * MINUTE
    own = from_dict(config.scenario(faults=[fault | {"settings": {"grace_us": 7}}]))
    assert own.faults[0].what.grace_us == 7


def test_an_unread_hook_matters_only_to_a_planned_fault(tmp_path):
    config = read(tmp_path, SAMPLES["bitnami postgresql-ha"])
    assert with_risks_of_faults(config, ["stop"]).unsafe == ["stop-hook"]
    assert with_risks_of_faults(config, ["pause"]).unsafe == []
    accepted = accept_unmodelled_keys(config, ["stop-hook"])
    assert with_risks_of_faults(accepted, ["stop"]).unsafe == []


@pytest.mark.parametrize(
    ("files", "named"),
    [
        ({"c.yaml": services(db="{image: mysql}", a="{image: proxysql/proxysql}")}, ["ProxySQL"]),
        ({"haproxy.cfg": "listen a\n  bind *:1", "redis.conf": "appendonly yes"}, ["HAProxy"]),
        (
            SAMPLES["cloudnativepg"]
            | {"p.yaml": resource("postgresql.cnpg.io/v1", "Pooler", "{}")},
            ["PgBouncer"],
        ),
        (SAMPLES["bitnami postgresql-ha"], ["Pgpool"]),
        ({"values.yaml": "hardAntiAffinity: true\nhaproxy: {enabled: false}"}, []),
    ],
)
def test_a_proxy_is_named_once(tmp_path, files, named):
    assert [note.split()[0] for note in read(tmp_path, files).notes if "pooler" in note] == named


def test_one_clause_names_all_unread_files(tmp_path):
    files = container("mysql", more="volumes: ['./a.cnf:/a.cnf', './b.cnf:/b.cnf']")
    assert describe_unsafe_keys(read(tmp_path, files)).count("a.cnf and b.cnf") == 1


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("shop:\n  topic-min-insync-replicas: 1", 'settings={"min.insync.replicas": "VALUE"}'),
        (services(a="{image: shop/node}"), "--nodes"),
    ],
)
def test_a_refusal_says_what_the_file_may_decide(tmp_path, text, advice):
    with pytest.raises(InputError, match=advice):
        read(tmp_path, {"server.properties": "broker.id=1", "other.yaml": text})


def mounting(path: str) -> str:
    return f"volumes: ['./{Path(path).name}:{path}']"


NO_AOF = "REDIS_AOF_ENABLED: 'no'"
NO_FLUSH = "POSTGRESQL_SYNCHRONOUS_COMMIT_MODE: 'off'"
ONE_STANDBY = "POSTGRESQL_NUM_SYNCHRONOUS_REPLICAS: 1"
PLAIN, REPMGR = "bitnami/postgresql", "bitnami/postgresql-repmgr"
UNCONFIRMED = object()


@pytest.mark.parametrize(
    ("files", "name", "expected"),
    [
        (container("bitnami/redis", NO_AOF), "save", False),
        (container("bitnami/redis", f"{NO_AOF}, REDIS_RDB_POLICY: '60#1'"), "save", None),
        (container("bitnami/valkey", FENCING), "min_replicas_to_write", None),
        (container("bitnami/valkey-sentinel", "REDIS_SENTINEL_QUORUM: 1"), "quorum", None),
        (
            container(
                "bitnami/redis-sentinel",
                "REDIS_SENTINEL_QUORUM: 1",
                mounting("/bitnami/redis-sentinel/conf/sentinel.conf"),
            ),
            "quorum",
            None,
        ),
        (
            container(
                "valkey/valkey",
                "VALKEY_EXTRA_FLAGS: --min-replicas-to-write 0",
                "command: valkey-server --min-replicas-to-write 1",
            ),
            "min_replicas_to_write",
            0,
        ),
        (container(PLAIN, NO_FLUSH), "synchronous_commit", None),
        (container(PLAIN, f"{NO_FLUSH}, {ONE_STANDBY}"), "synchronous_commit", "off"),
        (container(PLAIN, "REPMGR_FAILOVER: automatic"), "failover", UNCONFIRMED),
        (container(REPMGR, "POSTGRESQL_EXTRA_FLAGS: -c fsync=on"), "fsync", UNCONFIRMED),
        (container(REPMGR, "REPMGR_MONITOR_INTERVAL_SECS: 7"), "monitor_interval", "7s"),
        (
            container(
                PLAIN,
                "POSTGRESQL_FSYNC: 'on'",
                mounting("/bitnami/postgresql/conf/postgresql.conf"),
            )
            | {"postgresql.conf": "fsync = off"},
            "fsync",
            False,
        ),
        (
            container(
                PLAIN,
                f"{ONE_STANDBY}, POSTGRESQL_USE_CUSTOM_PGHBA_INITIALIZATION: 'yes'",
                mounting("/bitnami/postgresql/conf/pg_hba.conf"),
            ),
            "num_synchronous_replicas",
            UNCONFIRMED,
        ),
        (container("postgres", "POSTGRES_INITDB_ARGS: --set fsync=off"), "fsync", False),
        (container("bitnami/zookeeper", "ZOO_CFG_SYNC_LIMIT: 9"), "sync_limit", None),
        (container("bitnami/zookeeper", "ZOO_CFG_syncLimit: 9"), "sync_limit", 9),
        (container("zookeeper", "JVMFLAGS: -Dzookeeper.tickTime=500"), "tick_time", None),
        (container("confluentinc/cp-zookeeper", "ZOOKEEPER_GROUPS: '1:2;3'"), "group", UNCONFIRMED),
        (container("bitnami/cassandra", "CASSANDRA_DC: east"), "dc", UNCONFIRMED),
        (
            container("bitnami/cassandra", "CASSANDRA_CFG_COMMITLOG_SYNC: batch"),
            "commitlog_sync",
            None,
        ),
        (
            container(
                "bitnami/cassandra",
                "CASSANDRA_CFG_YAML_COMMITLOG_SYNC: batch",
                mounting("/bitnami/cassandra/conf/cassandra.yaml"),
            ),
            "commitlog_sync",
            None,
        ),
        (container("apache/kafka", "KAFKA_MIN_IN_SYNC_REPLICAS: 2"), IN_SYNC, None),
        (
            container(
                "bitnami/kafka",
                "KAFKA_CFG_ZOOKEEPER_CONNECT: z, KAFKA_ZOOKEEPER_SESSION_TIMEOUT_MS: 4000",
            ),
            "broker_session_timeout",
            "18s",
        ),
        (
            container("bitnami/etcd", "ETCD_CFG_ELECTION_TIMEOUT: 600"),
            "election-timeout",
            UNCONFIRMED,
        ),
        (
            container("bitnami/mongodb", "MONGODB_ENABLE_JOURNAL: 'false'"),
            "journal.enabled",
            UNCONFIRMED,
        ),
        (container("zalando/spilo-16", "STANDBY_HOST: other"), "standby_cluster", UNCONFIRMED),
        (
            {
                "r.yaml": resource(
                    "zookeeper.pravega.io/v1beta1",
                    "ZookeeperCluster",
                    "{pod: {terminationGracePeriodSeconds: 0}}",
                )
            },
            "grace",
            "30s",
        ),
        (
            {
                "r.yaml": resource(
                    "databases.spotahome.com/v1",
                    "RedisFailover",
                    "{redis: {terminationGracePeriod: 0}}",
                )
            },
            "grace",
            "30s",
        ),
    ],
)
def test_a_value_is_read_as_its_image_or_operator_reads_it(tmp_path, files, name, expected):
    config = read(tmp_path, files)
    if expected is UNCONFIRMED:
        assert name in config.unsafe
    else:
        assert (config.settings | config.stop_settings).get(name) == expected
