"""A time without requests is no outage, no recovery time, and no reason to prolong a trial."""

import pytest
from support.command_line import run_cli
from support.contention import contended
from support.record_builders import S, measure_history, partition_window, write

from capray import measure, simulate
from capray.addons.choose.constraints import parse_constraint
from capray.measures.reading_types import Kind
from capray.measures.readings import read
from capray.measures.story_expectations import MeasuredRecord, judge

CUT = [partition_window(10 * S, 20 * S, (0,), (1, 2))]
LIMIT = parse_constraint("write_outage<=5s")


def writes(*requests):
    """Return writes at node 1 from their start and latency in seconds. None means a timeout."""
    history = []
    for number, (at, latency) in enumerate([(1, 0.01), (2, 0.01), (3, 0.01), *requests]):
        done = None if latency is None else round((at + latency) * S)
        history.append(write(number + 1, 1, round(at * S), done))
    return history


@pytest.mark.parametrize(
    ("requests", "seconds"),
    [
        ([(50, 0.01)], 0.01),
        ([(22, None), (50, 0.01)], 2.01),
        ([(22, 3)], 5),
    ],
    ids=["idle", "failed and then idle", "waited"],
)
def test_the_wait_for_the_next_request_is_no_recovery_time(requests, seconds):
    row = measure_history(writes(*requests), CUT, 3)
    assert row["recovery_first_write_us"] == round(seconds * S)
    assert row["first_write_us"] == round(seconds * S)


@pytest.mark.parametrize(("last_s", "kind"), [(22, Kind.UNKNOWN), (41, Kind.NEVER_ENDED)])
def test_a_node_that_was_not_asked_again_has_not_failed_to_recover(last_s, kind):
    failures = [write(10 + at, 0, at * S, None) for at in (21, last_s)]
    row = measure_history([*writes((23, 0.01), (60, 0.01)), *failures], CUT, 3)
    assert row.get("recovery_unresolved_write", False) is (kind is Kind.UNKNOWN)
    for column in ("recovery_first_write_us", "recovery_last_us"):
        assert read(row, column).kind is kind
    limit = parse_constraint("recovery_first_write<=30s")
    assert limit.is_violated_by(row) is (kind is Kind.NEVER_ENDED)
    assert ("no further write" in limit.why_unknown(row)) is (kind is Kind.UNKNOWN)


@pytest.mark.parametrize(("level", "is_of_shard"), [("ONE", True), ("ALL", False)])
def test_an_outage_of_the_keys_beyond_a_partition_is_marked(level, is_of_shard):
    settings = {"write_consistency": level, "replication_factor": 1 if is_of_shard else 3}
    scenario = {"policy": "cassandra", "nodes": 3, "settings": settings, "duration": "6s"}
    scenario["faults"] = [{"shape": "0|1,2", "at": "1s", "for": "4s"}]
    row = measure(simulate(scenario | {"workload": {"rate": 10, "keys": 12}}))
    assert row["write_outage"] > 3 * S
    assert (row["availability_during_majority_write"] > 0.3) is is_of_shard
    assert row.get("outage_of_shard_write", False) is is_of_shard


def crash_brokers(faults, seed=0, **workload):
    """Return the metrics of three Kafka brokers, given each crash's node, start and length."""
    crashes = [{"kind": "crash-process", "nodes": [n], "at": at, "for": t} for n, at, t in faults]
    scenario = {"policy": "kafka", "nodes": 3, "faults": crashes, "duration": "60s"}
    scenario |= {"settings": {"min_insync_replicas": 2}, "workload": workload}
    return measure(simulate(scenario, seed=seed))


@pytest.mark.slow
def test_idle_topic_partitions_recover_with_those_that_were_struck_alike():
    crash = [(0, "10s", "40s")]
    dense, sparse = crash_brokers(crash, rate=20, keys=3), crash_brokers(crash)
    failover, bounds = read(dense, "write_outage_us"), read(sparse, "write_outage_us")
    assert failover.kind is Kind.EXACT
    assert failover.high - 2 * S < bounds.low <= bounds.high < failover.high + 2 * S


@pytest.mark.slow
def test_an_outage_of_shards_is_endless_only_if_they_still_fail_at_the_end():
    recovers = crash_brokers([(0, "3s", "20s"), (1, "20s", "40s")], seed=2, rate=2)
    assert read(recovers, "write_outage_us").high < 25 * S
    scenario = {"policy": "cassandra", "nodes": 5, "settings": {"replication_factor": 1}}
    scenario |= {"faults": [{"kind": "crash-process", "nodes": [0], "at": "2s"}], "duration": "30s"}
    assert read(measure(simulate(scenario)), "write_outage_us").kind is Kind.NEVER_ENDED


@pytest.mark.parametrize(
    ("requests", "is_unresolved"),
    [
        ([(38, 0.01)], True),
        ([(12, None), (38, 0.01)], True),
        ([*((at, None) for at in range(10, 38)), (38, 0.01)], False),
        ([(11, 27.01)], False),
    ],
    ids=["idle", "failed once", "failed throughout", "waited"],
)
def test_an_idle_gap_leaves_a_limit_unconfirmed(requests, is_unresolved):
    row = measure_history(writes(*requests), CUT, 3)
    assert row["write_outage"] == 28_010_000
    assert row["outage_unresolved_write"] is is_unresolved
    assert LIMIT.is_violated_by(row) is not is_unresolved
    assert bool(LIMIT.why_unknown(row)) is is_unresolved
    assert (LIMIT.worst_of([row]) is None) is is_unresolved
    expectation = judge("write_outage <= 5s", MeasuredRecord(None, row, ()))
    assert not expectation.holds
    assert bool(expectation.why_unknown) is is_unresolved


def test_an_idle_gap_within_the_limit_confirms_it():
    row = measure_history(writes((38, 0.01)), CUT, 3)
    generous = parse_constraint("write_outage<=30s")
    assert not generous.why_unknown(row)
    assert not generous.is_violated_by(row)
    assert generous.worst_of([row]) == pytest.approx(28_010_000)


def test_the_summary_says_that_the_rate_is_too_low(monkeypatch, capsys):
    options = "--nodes 3 --rate 0.2 --partition isolate --for 5min --engine local"
    arguments = ["run", "abd", *options.split(), "--require", "write_outage<=10s"]
    status, out, err = run_cli(monkeypatch, capsys, *arguments)
    assert status == 1
    assert "cannot be confirmed, because no write failed or waited" in " ".join(err.split())
    assert "rate is too low to resolve it" in " ".join(out.split())


def test_a_write_from_before_the_heal_does_not_prolong_a_trial():
    fault = {"shape": "0|1,2", "at": "5s", "for": "200s"}
    scenario = {"policy": "abd", "nodes": 3, "workload": {"rate": 0.02}, "faults": [fault]}
    idle_after_a_failure = 0
    for seed in range(6):
        record = simulate(contended(scenario), seed)
        failed = [op for op in record.history if op.f == "write" and op.type != "ok"]
        if any(op.invoke >= record.faults[0].until for op in failed):
            continue  # TCP had not reconnected yet, which is a reason to wait.
        idle_after_a_failure += bool(failed)
        assert record.extension_us == 0
        assert "unsettled" not in measure(record)
    assert idle_after_a_failure
