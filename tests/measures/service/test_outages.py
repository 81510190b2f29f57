"""The write outage under several faults, with shards, and when it never ends."""

import pytest
from support.contention import contended
from support.record_builders import measure_history

from capray import measure, simulate
from capray.addons.choose.constraints import parse_constraint
from capray.record.record import FaultWindow, Operation
from capray.sweep.stats import summarize_metric

S = 1_000_000
ISOLATE = {"shape": "isolate-leader", "at": "20s", "for": "15s"}
REDIS = {"policy": "redis", "nodes": 3, "settings": {"down_after": "8s"}, "duration": "45s"}


def trial(scenario, *faults):
    return measure(
        simulate(contended({"workload": {"rate": 3}, **scenario, "faults": list(faults)}))
    )


def writes(node, seconds, outcome="ok", key="x", f="write", wait_s=0):
    return [
        Operation(
            process=node,
            node=node,
            f=f,
            key=key,
            value=(node, at),
            result=None,
            type=outcome,
            invoke=int(at * S),
            complete=int((at + wait_s) * S),
            deadline=int((at + wait_s + 1) * S),
        )
        for at in seconds
    ]


def partition(at, until, *groups):
    return FaultWindow(kind="partition", at=at * S, until=until and until * S, groups=groups)


def crash(at, until, *nodes):
    return FaultWindow(kind="crash-host", at=at * S, until=until and until * S, nodes=nodes)


def outage(history, *faults, nodes=3):
    row = measure_history(sorted(history, key=lambda op: op.invoke), faults, nodes)
    return row["write_outage"] / S, row["write_outage_censored"]


def test_an_earlier_harmless_fault_does_not_hide_the_outage():
    restart = {"kind": "crash-process", "nodes": [2], "at": "3s", "for": "1s"}
    alone, both = trial(REDIS, ISOLATE), trial(REDIS, restart, ISOLATE)
    assert alone["write_outage"] > 8 * S
    assert both["write_outage"] == pytest.approx(alone["write_outage"], abs=2 * S)


def test_the_worst_topic_partition_counts():
    row = trial(
        {"policy": "kafka", "nodes": 3, "settings": {"acks": "1"}, "duration": "45s"}, ISOLATE
    )
    assert row["failover_write_us"] < 3 * S
    assert row["outage_lower_bound_write"] > 7 * S


def test_a_power_failure_of_all_nodes_has_an_outage():
    power = {"kind": "crash-host", "nodes": [0, 1, 2], "at": "5s", "for": "10s"}
    row = trial({"policy": "etcd", "nodes": 3, "duration": "25s"}, power)
    assert 10 * S <= row["write_outage"] < 15 * S and row["write_outage_censored"] is False


def test_an_outage_that_never_ends_violates_every_limit_and_enters_no_mean():
    crashes = [{"kind": "crash-host", "nodes": [n], "at": f"{15 - 5 * n}s"} for n in (2, 1)]
    row = trial({"policy": "etcd", "nodes": 3, "duration": "20s"}, *crashes)
    assert row["failover_write_censored"] is False and row["write_outage"] < 11 * S
    for name in ("write_outage", "read_outage"):
        assert parse_constraint(f"{name}<=1h").is_violated_by(row)
    summary = summarize_metric([row], "write_outage_us")
    assert (summary.mean, summary.censored) == (None, 1)


def test_two_nodes_have_the_outage_of_the_side_without_the_primary():
    row = trial(
        {"policy": "postgres", "nodes": 2, "settings": {"standby": 1}, "duration": "45s"}, ISOLATE
    )
    assert row["availability_during_write"] > 0.3 and row["write_outage"] >= 15 * S


def test_a_short_outage_at_the_end_has_not_ended_although_a_longer_one_has():
    history = writes(1, [0, 30, 31, 32]) + writes(1, [10, 34], "fail")
    assert outage(history, crash(1, 29, 0), crash(33, None, 0, 2)) == (29, True)


def test_overlapping_partitions_divide_the_cluster_together():
    history = writes(0, range(20)) + writes(1, range(20)) + writes(2, [0, 1, 2, 15, 16])
    faults = partition(1, 19, (0,), (1, 2, 3, 4)), partition(2, 19, (1,), (0, 2, 3, 4))
    assert outage(history, *faults, nodes=5) == (13, False)


def test_a_restarted_node_serves_again():
    history = writes(0, [0, 11, 12]) + writes(1, range(12), "fail")
    assert outage(history, crash(1, 10, 0)) == (10, False)


def test_a_replica_that_always_rejects_writes_is_no_unfinished_outage():
    history = writes(0, range(10)) + writes(1, [8.5, 12], "fail")
    assert outage(history, crash(1, 2, 2))[1] is False
    assert outage(history, crash(1, 2, 2), crash(10, None, 0))[1] is True


def test_one_failure_just_after_a_success_is_no_unfinished_outage_unless_a_fault_began():
    history = writes(0, range(10)) + writes(0, [9.5], "fail")
    assert outage(history, crash(1, 2, 2))[1] is False
    assert outage(history, crash(9, None, 1, 2))[1] is True


@pytest.mark.parametrize(
    ("other", "expected_s"),
    [
        (writes(0, [2, 18], key="b", f="append"), 1),
        (writes(0, [2, 18], key="b", f="append") + writes(0, [9], "fail", "b", "append"), 16),
        (writes(0, [2], key="b", f="append") + writes(0, [9], "ok", "b", "append", wait_s=7), 7),
    ],
    ids=["idle", "a write failed", "a write waited"],
)
def test_a_quiet_shard_has_an_outage_only_if_a_write_fails_or_waits(other, expected_s):
    poll = Operation(
        process=0, node=0, f="poll", key="a", value=0, result=[], invoke=0, complete=0, type="ok"
    )
    history = [poll, *writes(0, range(20), key="a", f="append"), *other]
    assert outage(history, crash(1, 2, 2)) == (expected_s, False)


def test_equal_sides_do_not_cover_for_each_other():
    history = writes(0, range(20)) + writes(2, [0, 12, 13]) + writes(2, range(1, 12), "fail")
    assert outage(history, partition(1, 11, (0, 1), (2, 3)), nodes=4) == (11, False)
    assert outage(history, partition(1, 11, (0, 1, 3), (2,)), nodes=4) == (1, False)


@pytest.mark.parametrize(("level", "stops"), [("LOCAL_QUORUM", True), ("QUORUM", False)])
def test_a_data_centre_without_its_local_quorum_has_an_outage(level, stops):
    settings = {"datacenters": 2, "strategy": "network_topology", "write_consistency": level}
    scenario = {"policy": "cassandra", "nodes": 4, "settings": settings, "duration": "20s"}
    row = trial(scenario, {"kind": "crash-host", "nodes": [0], "at": "2s"})
    assert (row["write_outage"] > 15 * S) is stops
    assert row["write_outage_censored"] is stops


@pytest.mark.parametrize(
    ("failures", "successes", "expected"),
    [
        ([5], [], (6, False)),
        ([5], [35], (6, False)),
        ([14.5], [], (14, False)),
        ([5, 30], [], (29, True)),
    ],
    ids=["never tried again", "tried late", "failed later", "still failing"],
)
def test_an_idle_shard_recovers_with_its_group_or_else_with_the_cluster(
    failures, successes, expected
):
    poll = Operation(
        process=0, node=0, f="poll", key="a", value=0, result=[], invoke=0, complete=0, type="ok"
    )
    busy = writes(0, [3], "fail", "a", "append") + writes(
        0, [6, *range(12, 40)], "ok", "a", "append"
    )
    rare = writes(0, failures, "fail", "b", "append") + writes(0, successes, "ok", "b", "append")
    assert outage([poll, *busy, *rare], crash(1, 10, 2)) == expected


@pytest.mark.parametrize("beside", ["majority", "minority", None])
def test_a_remote_client_counts_only_for_its_own_side(beside):
    row = trial(REDIS | {"clients": [{"name": "app", "beside": beside}]}, ISOLATE)
    for side in ("majority", "minority"):
        expected = row["availability_during"] if side == beside else None
        assert row[f"availability_during_{side}"] == expected


TWO_DATACENTERS = {
    "policy": "cassandra",
    "nodes": 6,
    "settings": {
        "datacenters": 2,
        "strategy": "network_topology",
        "write_consistency": "LOCAL_QUORUM",
    },
    "duration": "45s",
}


def test_a_data_centre_that_was_wholly_down_does_not_count_while_it_starts():
    row = trial(
        TWO_DATACENTERS, {"kind": "crash-host", "nodes": [0, 2, 4], "at": "2s", "for": "9s"}
    )
    assert row["write_outage"] < 3 * S
    assert row["recovery_first_write"] > 7 * S


@pytest.mark.parametrize("others", [[1, 3, 5], []], ids=["both were down", "one node returns"])
def test_a_data_centre_counts_if_it_is_open_without_a_quorum_or_nobody_stood_in(others):
    crash = {"kind": "crash-host", "at": "2s"}
    first = crash | {"nodes": [0, *others], "for": "3s"}
    # A starting node waits 10 s for its peers, which must stay down for longer than that.
    second = crash | {"nodes": [2, 4], "for": "3s" if others else "28s"}
    row = trial(TWO_DATACENTERS | {"duration": "55s"}, first, second)
    assert row["write_outage"] > 7 * S
    assert row["outage_lower_bound_write"] > 5 * S
