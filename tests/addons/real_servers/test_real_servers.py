"""Trials on real servers, which `.ci/run real` runs.

With CAPRAY_REAL=1, a missing server is a failure. The tests assert only what holds on a machine of
any speed, so they never depend on how long an election takes or on whether a trial was too busy.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from generators.doc_pages import ROOT, code_blocks
from support.real_servers import (
    SERVER_PATH,
    assert_kill_9_leaves_nothing,
    start_capray,
    successes_within,
)

import capray
from capray.addons.databases.redis.real_server import Redis
from capray.addons.real_servers.engine import RealTrial, run_plan, run_side_by_side
from capray.addons.real_servers.plan import plan_trial
from capray.addons.real_servers.requirements import find_server
from capray.errors import TrialsFailed
from capray.record.stored_records import load_record
from capray.scenario.scenario import from_dict
from capray.sweep.running.trial_replay import replay

pytestmark = pytest.mark.skipif(
    not os.environ.get("CAPRAY_REAL"),
    reason="needs real database servers and five minutes: run `.ci/run real`",
)

SEED = 2
PARTITION = {"shape": "leader-minority", "at": "3s", "for": "7s"}
SETTINGS = {"redis": {"down_after": "2s"}, "etcd": {}, "zookeeper": {}, "rdbms": {}}
DELAY_US = 60_000
OTHER_FAULTS = [
    {"kind": "link", "shape": "0-1", "delay": "60ms", "loss": 0.02, "at": "0s"},
    {"kind": "pause", "nodes": [0], "at": "3s", "for": "2s"},
    {"kind": "crash-process", "nodes": [0], "at": "6s", "for": "1s"},
    {"kind": "crash-host", "nodes": [0], "at": "9s", "for": "2s"},
]


def scenario_of(policy, faults, nodes=3):
    load = {"workload": {"rate": 6, "keys": 3}, "duration": "20s", "quiet": "1s"}
    return from_dict(
        {"policy": policy, "settings": SETTINGS[policy], "nodes": nodes, "faults": faults, **load}
    )


SCENARIOS = {policy: scenario_of(policy, [PARTITION]) for policy in SETTINGS}
SCENARIOS["other faults"] = scenario_of("rdbms", OTHER_FAULTS, nodes=2)
SCENARIOS["detached"] = scenario_of("rdbms", OTHER_FAULTS[1:3], nodes=2)
SCENARIOS["restart"] = scenario_of("etcd", [{"kind": "rolling-restart", "at": "1s"}])
STUBS = {"detached": ["support.stub_servers:Detached"]}


@pytest.fixture(scope="module")
def records(request):
    """Run the scenarios that the selected tests need, side by side in one sandbox."""
    tests = [
        it
        for it in request.session.items
        if it.path == request.path and "records" in it.fixturenames
    ]
    names = list(SCENARIOS)
    if all("policy" in it.fixturenames for it in tests):
        names = sorted({it.callspec.params["policy"] for it in tests})
    plans = [plan_trial(SCENARIOS[name], SEED, STUBS.get(name, ())) for name in names]
    outcomes = dict(run_side_by_side(plans))
    assert all(isinstance(outcome, RealTrial) for outcome in outcomes.values()), [
        outcome for outcome in outcomes.values() if isinstance(outcome, str)
    ]
    return {name: outcomes[index].record for index, name in enumerate(names)}


@pytest.mark.parametrize("policy", SETTINGS)
def test_a_real_trial_sends_the_same_requests_as_the_simulation(records, policy):
    def requests(record):
        return sorted((op.intended, op.node, op.key, op.f, op.value) for op in record.history)

    assert requests(records[policy]) == requests(capray.simulate(SCENARIOS[policy], SEED))


@pytest.mark.parametrize("policy", SETTINGS)
def test_a_partition_is_applied_and_measured(records, policy):
    record = records[policy]
    row, [window] = capray.measure(record), record.faults
    assert window.touched["dropped"] > 0 and len(window.groups[0]) == 1
    assert any(op.type == "ok" and op.result is not None for op in record.history)
    assert any(role == "leader" for _, _, role in record.roles)
    assert record.real.server[-1].isdigit()
    assert row["lost_writes"] is not None
    assert row["messages"] is None and row["conflicts"] is None


@pytest.mark.parametrize("policy", ["etcd", "zookeeper"])
def test_the_minority_side_acknowledges_no_writes(records, policy):
    record = records[policy]
    [window] = record.faults
    writers = {op.node for op in successes_within(record, window) if op.f == "write"}
    assert writers.isdisjoint(window.groups[0])


@pytest.mark.parametrize("name", ["etcd", "rdbms", "other faults", "restart"])
def test_a_linearizable_database_stays_linearizable_and_loses_nothing(records, name):
    row = capray.measure(records[name])
    assert row["linearizable"] == "valid" and not row["lost_writes"]


def test_the_readme_experiment_has_the_same_point_on_real_servers(tmp_path):
    def run(*words):
        command = [sys.executable, *words]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    point = ["--policy", "ap", "--nodes", "3", "--durations", "5s", "--seeds", "1", "--json"]
    directories = []
    for engine in ("local", "real"):
        script = run(ROOT / "experiments/cap_tradeoff.py", *point, "--engine", engine)
        assert script.returncode == 0, script.stderr
        directories.append(tmp_path / json.loads(script.stdout.splitlines()[-1])["directory"])
    assert "on real servers will take about" in script.stderr
    [simulated], [real] = (capray.Results(it).rows() for it in directories)
    assert "real_server" not in simulated
    assert real["real_server"].startswith("Cassandra")
    for column in ("key", "scenario"):
        assert real[column] == simulated[column]
    # The real trial gets extra time to converge, in which its clients keep sending requests.
    expected = replay(capray.Results(directories[0]).manifest(), simulated).history
    history = load_record(directories[1], real["record"]).history
    last_us = max(op.invoke for op in expected)
    assert len(history) > len(expected) == simulated["operations"]
    assert {(op.intended, op.node, op.f, op.key) for op in history if op.intended <= last_us} == {
        (op.invoke, op.node, op.f, op.key) for op in expected
    }
    assert real["lost_writes_provable"] is None
    assert (directories[1] / "over-time.html").exists()
    comparison = run("-m", "capray", "compare", *directories, "--figure", "both.svg")
    assert (tmp_path / "both.svg").exists(), comparison.stderr


def test_hundreds_of_final_reads_succeed_within_a_short_timeout():
    load = {"workload": {"rate": 6, "keys": 300, "deadline": "300ms"}, "quiet": "0s"}
    scenario = from_dict({"policy": "rdbms", "nodes": 2, "duration": "2s", **load})
    record = run_plan(plan_trial(scenario, SEED)).record
    reads = [op for op in record.history if op.final]
    assert len({(op.node, op.key) for op in reads}) == len(reads) == 600
    assert sum(op.type == "ok" for op in reads) > 550
    assert all(op.complete <= record.end for op in reads if op.type == "ok")


# Each group shares a sandbox, and has at most one cluster of large JVMs.
LARGER_SERVERS = [
    {"kafka": {}, "mongodb": {}, "patroni": {}},
    {"cassandra": {}, "mysql": {"replication": "group"}},
]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("group", LARGER_SERVERS, ids="+".join)
def test_the_larger_servers_serve_writes_and_survive_a_partition_of_a_follower(group):
    fault = {"shape": "isolate", "nodes": [1], "at": "4s", "for": "2s"}
    fields = {"nodes": 3, "faults": [fault], "duration": "12s", "quiet": "2s"}
    load = {"rate": 3, "keys": 1, "deadline": "2s"}
    scenarios = [
        from_dict({"policy": policy, "settings": settings, "workload": load, **fields})
        for policy, settings in group.items()
    ]
    outcomes = dict(run_side_by_side([plan_trial(each, SEED) for each in scenarios]))
    for index, scenario in enumerate(scenarios):
        assert isinstance(outcomes[index], RealTrial), outcomes[index]
        record = outcomes[index].record
        [window] = record.faults
        assert len(record.history) == len(capray.simulate(scenario, SEED).history)
        assert window.touched["dropped"] > 0 and record.real.unread_replicas == ()
        writes = [op for op in record.history if op.f in ("write", "append") and op.type == "ok"]
        assert any(op.invoke > window.until for op in writes), scenario.policy
        row = capray.measure(record)
        if scenario.policy == "cassandra":
            # Cassandra keeps no log, so a lost write would look like an overwritten write.
            assert row["lost_writes"] is None and row["lost_writes_is_lower_bound"]
            assert row["lost_writes_provable"] == 0
        else:
            assert row["lost_writes"] == 0, scenario.policy


def test_clients_cannot_reach_a_server_across_the_partition(records):
    record = records["rdbms"]
    assert {op.node for op in successes_within(record, record.faults[0])} <= {0}


def test_the_relay_delays_packets_and_a_stopped_server_does_not_respond(records):
    record = records["other faults"]
    link, *outages = record.faults
    assert record.real.network == "relay" and link.touched["delayed"] > 0
    remote = [op for op in record.history if op.node == 1 and op.type == "ok"]
    latencies = [op.complete - op.invoke for op in remote if op.invoke > link.at]
    assert min(latencies) >= 2 * DELAY_US
    assert [successes_within(record, window) for window in outages] == [[], [], []]
    assert any(op.invoke > outages[-1].until for op in remote)


def test_pause_and_crash_faults_affect_a_daemonized_server(records):
    record = records["detached"]
    assert [successes_within(record, window) for window in record.faults] == [[], []]
    assert any(op.type == "ok" and op.invoke > record.faults[-1].until for op in record.history)


def test_a_rolling_restart_stops_each_node_after_the_previous_one_has_caught_up(records):
    procedure, *steps = records["restart"].faults
    stops = [stop for step in steps for stop in step.stops]
    assert sorted(stop.node for stop in stops) == [0, 1, 2]
    stages = ("signalled", "exited", "restarted", "port_open", "caught_up")
    times = [procedure.at, *(getattr(stop, it) for stop in stops for it in stages), procedure.until]
    assert None not in times and times == sorted(times)


def test_a_failed_start_shows_the_last_errors_and_keeps_the_logs(tmp_path):
    scenario = from_dict({"policy": "redis", "nodes": 3})
    plan = plan_trial(scenario, SEED, ["support.stub_servers:NeverStarts"])
    with pytest.raises(TrialsFailed, match=r"exited.*error 1 \| error 4 \| error 5"):
        run_plan(plan, logs=tmp_path)
    assert any("formatted\nerror 1\nerror 2" in log.read_text() for log in tmp_path.iterdir())


def test_the_manuals_custom_database_example_runs_and_reports_unknown_metrics_as_null(tmp_path):
    [example] = [block for block in code_blocks(ROOT / "docs/real-servers.md") if block.file]
    (tmp_path / example.file).write_text(example.text)
    (tmp_path / "short.toml").write_text('duration = "4s"\nquiet = "0s"')
    scenario = ("short.toml", "--policy", "rdbms", "--nodes", "2")
    options = ("--database", "single_redis:SingleRedis", "--json", "--out", "trial")
    redis = Path(find_server(Redis, SERVER_PATH, None, {})[0]["redis-server"])
    command = start_capray(tmp_path, "run", *scenario, *options, "--server-path", redis.parent)
    answer = json.loads(command.communicate()[0])
    assert answer["real"]["server"].startswith("Redis without replicas ")
    assert answer["measurement"]["availability"] > 0
    assert answer["measurement"]["lost_writes"] is None
    assert "Ready to accept connections" in (tmp_path / "trial/logs/node0.log").read_text()


def test_kill_9_leaves_no_process_and_no_file(tmp_path):
    assert_kill_9_leaves_nothing(tmp_path, "etcd", "--policy", "etcd", "--nodes", "2")
