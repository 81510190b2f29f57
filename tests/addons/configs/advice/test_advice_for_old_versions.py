"""Recommended lines fit the version of the user's servers, or are left out with a reason."""

import re

import pytest

import capray
from capray.addons.configs.advice import advice_of
from capray.addons.configs.advice.checked_lines import NO_LINES, checked_lines
from capray.addons.configs.advice.find_fix import candidate_fixes
from capray.addons.configs.advice.instructions import explain_change
from capray.addons.configs.cluster import ClusterConfig
from capray.policies import POLICIES
from capray.policies.common.render_config_files import config_keys
from capray.scenario.scenario import Scenario

PERIOD = {"commitlog_sync_period": "10ms"}
BATCH = {"commitlog_sync": "batch"}
FENCED = {"min_replicas_to_write": "1"}
DATACENTER = """
apiVersion: cassandra.datastax.com/v1beta1
kind: CassandraDatacenter
metadata: {name: dc1}
spec: {size: 3, serverType: cassandra, serverVersion: 3.11.7}
"""
K8SSANDRA = """
apiVersion: k8ssandra.io/v1alpha1
kind: K8ssandraCluster
metadata: {name: demo}
spec: {cassandra: {serverVersion: 4.0.1, datacenters: [{metadata: {name: dc1}, size: 3}]}}
"""


def container(image, fields=""):
    return {"compose.yaml": f"services:\n  db:\n    image: {image}\n    {fields}\n"}


def cassandra(tag, line=""):
    mount = "volumes: ['./cassandra.yaml:/etc/cassandra/cassandra.yaml']"
    own = {"cassandra.yaml": f"commitlog_sync: periodic\n{line}\n"}
    return container(f"cassandra:{tag}", mount) | own


def advise(folder, files, settings):
    for name, text in files.items():
        (folder / name).write_text(text)
    config = capray.read_config(*(folder / name for name in files))
    return explain_change(config, settings, checked_lines(config, settings))


@pytest.mark.parametrize(
    ("files", "settings", "lines"),
    [
        (cassandra("4.0"), PERIOD, ["commitlog_sync_period_in_ms: 10"]),
        (cassandra("4.1"), PERIOD, ["commitlog_sync_period: 10ms"]),
        *(
            ({"dse.yml": text}, PERIOD, ["commitlog_sync_period_in_ms: 10"])
            for text in (
                DATACENTER.replace(
                    "cassandra, serverVersion: 3.11.7", "dse, serverVersion: 6.8.26"
                ),
                K8SSANDRA.replace("4.0.1", "6.8.26, serverType: dse"),
            )
        ),
        (
            {"etcd.conf.yml": "election-timeout: 900\nexperimental-snapshot-catch-up-entries: 9"},
            {"snapshot_catchup_entries": "7"},
            ["experimental-snapshot-catch-up-entries: 7"],
        ),
        (cassandra("4"), PERIOD, ["commitlog_sync_period: 10ms"]),
        (
            cassandra("5.0", "commitlog_sync_period_in_ms: 99"),
            PERIOD,
            ["commitlog_sync_period_in_ms: 10"],
        ),
        (
            cassandra("latest", "cross_node_timeout: true"),
            PERIOD,
            ["commitlog_sync_period_in_ms: 10"],
        ),
        (
            cassandra("5.0", "cross_node_timeout: true\ncommitlog_sync_period: 1s"),
            PERIOD,
            ["commitlog_sync_period: 10ms"],
        ),
        (cassandra("3.11"), {"internode_timeout": "false"}, ["cross_node_timeout: false"]),
        (cassandra("3"), BATCH, ["commitlog_sync: batch", "commitlog_sync_batch_window_in_ms: 2"]),
        (cassandra("4.0"), BATCH, ["commitlog_sync: batch"]),
        (
            cassandra("3.11"),
            {"speculative_retry": "never"},
            ["ALTER TABLE t WITH speculative_retry = 'NONE';"],
        ),
        (
            {"dc.yaml": DATACENTER},
            BATCH,
            ["commitlog_sync: batch", "commitlog_sync_batch_window_in_ms: 2"],
        ),
        ({"cluster.yaml": K8SSANDRA}, PERIOD, ["commitlog_sync_period_in_ms: 10"]),
        (
            container(
                "bitnami/cassandra:4.0",
                "environment: {CASSANDRA_CFG_YAML_COMMITLOG_SYNC_PERIOD_IN_MS: 99}",
            ),
            PERIOD,
            ['CASSANDRA_CFG_YAML_COMMITLOG_SYNC_PERIOD_IN_MS: "10"'],
        ),
        (container("redis:4", "command: redis-server"), FENCED, ["--min-slaves-to-write 1"]),
        (container("redis:5", "command: redis-server"), FENCED, ["--min-replicas-to-write 1"]),
        ({"redis.conf": "min-slaves-max-lag 5"}, FENCED, ["min-slaves-to-write 1"]),
        (
            {"patroni.yml": "scope: a\nbootstrap: {dcs: {ttl: 30, master_start_timeout: 9}}"},
            {"primary_start_timeout": "5s"},
            ["master_start_timeout: 5"],
        ),
        (container("mysql:5.7"), {"replica_net_timeout": "8s"}, ["--slave_net_timeout=8"]),
        (
            container("timescale/timescaledb:2.14.2-pg16", "command: postgres"),
            {"tcp_user_timeout": "5s"},
            ["-c tcp_user_timeout=5000"],
        ),
    ],
)
def test_the_lines_have_the_spelling_of_the_servers_version(tmp_path, files, settings, lines):
    assert next(iter(advise(tmp_path, files, settings).files.values())) == lines


def test_every_duration_of_an_old_cassandra_is_a_plain_number_and_untried(tmp_path):
    settings = {key.setting: "2s" for key in config_keys("cassandra") if key.unit == "ms"}
    advice = advise(tmp_path, cassandra("4.0"), settings)
    assert advice.files == {"cassandra.yaml": [f"{name}_in_ms: 2000" for name in settings]}
    assert advice.untried == tuple(settings)


@pytest.mark.parametrize(
    ("files", "settings", "reason"),
    [
        (cassandra("3.11"), {"read_repair": "none", **PERIOD}, "4.0 or later, .* have 3.11"),
        (container("redis:6.2"), {"shutdown_timeout": "1s"}, "7.0"),
        (container("quay.io/coreos/etcd:v3.3.27"), {"pre_vote": "true"}, "3.4"),
        (container("zookeeper:3.4"), {"reconfig_enabled": "true"}, "3.5.3"),
        (container("mongo:4.4"), {"shutdown_timeout": "1s"}, "5.0"),
        (container("mysql:5.7"), {"group_replication_autorejoin_tries": "3"}, "8.0.16"),
        (container("postgres:11"), {"tcp_user_timeout": "5s"}, "12"),
        (container("postgres:9.6"), {"synchronous_standby_names": "ANY 1 (1, 2)"}, "10"),
        (
            {"server.properties": "zookeeper.connect=zk:2181"},
            {"broker_session_timeout": "3s"},
            "KRaft",
        ),
    ],
)
def test_a_setting_that_the_servers_lack_gets_only_a_reason(tmp_path, files, settings, reason):
    advice = advise(tmp_path, files, settings)
    assert list(advice.files) == [NO_LINES]
    assert re.search(reason, *advice.files[NO_LINES])
    assert not advice.steps


@pytest.mark.parametrize(("tag", "is_named"), [("latest", True), ("5.0", False)])
def test_a_step_names_the_needed_version_if_the_files_give_none(tmp_path, tag, is_named):
    advice = advise(tmp_path, cassandra(tag), {"hint_window_persistent": "false"})
    assert ("4.1 or later" in " ".join(advice.steps)) is is_named


@pytest.mark.parametrize(("version", "is_tried"), [([3, 3], False), ([3, 4], True)])
def test_no_fix_needs_a_newer_version(version, is_tried):
    class Runner:
        def scenario(self, fix):
            return Scenario(policy="etcd", nodes=3, settings={"version": "3.4", **fix}).resolved()

    fixes = candidate_fixes(Runner(), ClusterConfig(policy="etcd", nodes=3, version=version))
    assert ({"pre_vote": "true"} in fixes) is is_tried


@pytest.mark.parametrize(
    ("version", "value", "needed"),
    [
        ([5, 7, 23], "READ_ONLY", ["5.7.24"]),
        ([5, 7, 24], "READ_ONLY", []),
        ([5, 7], "ABORT_SERVER", []),
        ([5, 7, 24], "OFFLINE_MODE", ["8.0.18"]),
        ([8, 0, 11], "READ_ONLY", ["8.0.12"]),
        ([8, 0, 12], "READ_ONLY", []),
    ],
)
def test_each_series_of_mysql_has_its_own_first_version_with_an_exit_action(version, value, needed):
    config = ClusterConfig(policy="mysql", nodes=3, version=version)
    reason = advice_of("mysql").describe_unsupported(
        "group_replication_exit_state_action", value, config
    )
    assert re.findall(r"needs version (\S+)", reason) == needed


@pytest.mark.parametrize("policy", POLICIES)
def test_every_version_limit_belongs_to_a_setting_with_a_line(policy):
    limited = {label.partition("=")[0] for label in advice_of(policy).added_in}
    assert limited <= {key.setting for key in config_keys(policy)}


@pytest.mark.parametrize(
    ("policy", "settings", "step"),
    [
        ("redis", {"appendonly": "always"}, "aof_last_bgrewrite_status:ok"),
        ("postgres", {"fsync": "true"}, "run `sync`"),
        ("patroni", {"fsync": "true"}, "run `sync`"),
        ("cloudnativepg", {"fsync": "true"}, "run `sync`"),
    ],
)
def test_turning_on_persistence_also_protects_the_existing_data(policy, settings, step):
    config = ClusterConfig(policy=policy, nodes=3)
    assert step in " ".join(explain_change(config, settings, checked_lines(config, settings)).steps)
