"""Long trials on the servers that `capray servers install` provides, which `.ci/run full` runs.

Each takes a few minutes, and needs CAPRAY_REAL=1. CAPRAY_SERVER_PATH lists further directories for
`--server-path`, separated by colons.
"""

import os

import pytest
from support.expiring_cassandra import EXPECTED_READS, purge_scenario, successful_reads
from support.real_servers import SERVER_PATH, assert_kill_9_leaves_nothing, successes_within

import capray
from capray.addons.real_servers.engine import run_plan
from capray.addons.real_servers.plan import plan_trial
from capray.record.stored_records import store_record, store_server_logs
from capray.scenario.scenario import from_dict

pytestmark = [
    pytest.mark.skipif(not os.environ.get("CAPRAY_REAL"), reason="needs CAPRAY_REAL=1 and servers"),
    pytest.mark.timeout(600),
]

# The timeouts are shortened, so that the partition causes a failover.
CONFIGURATIONS = {
    "mysql-semisync": {
        "replication": "semisync",
        "rpl_semi_sync_source_timeout": "1s",
        "promote_after": "5s",
        "errant_transactions": "discard",
    },
    "mysql-group": {"replication": "group", "group_replication_member_expel_timeout": "0s"},
    "mongodb-w1": {"w": 1, "election_timeout": "6s", "heartbeat_interval": "1s"},
    "patroni-async": {
        "ttl": "20s",
        "loop_wait": "2s",
        "retry_timeout": "5s",
        "use_pg_rewind": True,
    },
    "cassandra-quorum": {"read_consistency": "QUORUM", "write_consistency": "QUORUM"},
    "kafka-acks1": {"acks": "1", "broker_session_timeout": "6s", "request_timeout": "4s"},
}
SERVER_PROCESSES = {
    "mysql": "mysqld",
    "mongodb": "mongod",
    "patroni": "postgres",
    "cassandra": "java",
    "kafka": "java",
}
LOSES_WRITES = {"mysql-semisync", "mongodb-w1", "patroni-async", "kafka-acks1"}
# Each crash leaves time for a rejoin. A MySQL member that is killed while it rejoins keeps its vote,
# so the group would lose its majority in the next crash.
FAULTS = [
    {"kind": "pause", "nodes": [0], "at": "3s", "for": "2s"},
    {"kind": "partition", "shape": "0|rest", "at": "8s", "for": "28s"},
    {"kind": "crash-process", "nodes": [0], "at": "60s", "for": "2s"},
    {"kind": "crash-host", "nodes": [2], "at": "90s", "for": "2s"},
]


def plan_of(policy, **fields):
    return plan_trial(from_dict({"policy": policy, "nodes": 3, **fields}), 0, (), SERVER_PATH)


@pytest.mark.parametrize("name", CONFIGURATIONS)
def test_real_servers_recover_from_a_pause_a_partition_and_crashes(name, tmp_path):
    load = {"workload": {"rate": 3, "keys": 3}, "duration": "120s", "quiet": "2s"}
    plan = plan_of(name.split("-")[0], settings=CONFIGURATIONS[name], faults=FAULTS, **load)
    record, logs = run_plan(plan, logs=tmp_path)
    store_record(tmp_path, record)  # The record and the logs help to explain a failure.
    store_server_logs(tmp_path, logs)
    row, (pause, partition, _, last_crash) = capray.measure(record), record.faults

    def writes(operations):
        return [op for op in operations if op.f in ("write", "append") and op.type == "ok"]

    def requests(record):
        return sorted((op.intended, op.node, op.key, op.f, op.value) for op in record.history)

    assert requests(record) == requests(capray.simulate(plan.scenario, plan.seed))
    assert not [op for op in writes(successes_within(record, pause)) if op.node == 0]
    assert partition.touched["dropped"] > 0
    assert {op.node for op in writes(successes_within(record, partition))} & {1, 2}
    assert {op.node for op in writes(record.history) if op.invoke > last_crash.until} == {0, 1, 2}
    assert record.real.unread_replicas == ()
    if plan.scenario.policy == "cassandra":
        # Cassandra keeps no log, so a lost write would look like an overwritten write.
        assert row["lost_writes"] is None and row["lost_writes_provable"] == 0
    else:
        assert (row["lost_writes"] > 0) == (name in LOSES_WRITES)


@pytest.mark.parametrize("policy", SERVER_PROCESSES)
def test_kill_9_leaves_no_process_and_no_file(policy, tmp_path):
    paths = [option for directory in SERVER_PATH for option in ("--server-path", directory)]
    options = ("--policy", policy, "--nodes", "3", *paths)
    assert_kill_9_leaves_nothing(tmp_path, SERVER_PROCESSES[policy], *options)


def test_cassandra_purges_an_expired_value_gc_grace_after_its_write(tmp_path):
    scenario = from_dict(purge_scenario(is_real=True))
    plan = plan_trial(scenario, 0, ("support.expiring_cassandra:ExpiringCassandra",), SERVER_PATH)
    record, _ = run_plan(plan, logs=tmp_path)
    store_record(tmp_path, record)
    assert successful_reads(record) == EXPECTED_READS
