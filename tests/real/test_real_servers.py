"""Trials on real servers, which `.ci/run real` runs.

With CAPRAY_REAL=1, a missing server is a failure. The tests assert only what holds on a machine of
any speed, so they never depend on how long an election takes or on whether a trial was too busy.
"""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from support.doc_pages import ROOT, blocks

import capray
from capray.real.engine import RealTrial, run_side_by_side
from capray.real.plan import plan_trial
from capray.scenario.scenario import from_dict

pytestmark = pytest.mark.skipif(
    not os.environ.get("CAPRAY_REAL"),
    reason="needs real database servers and two minutes: run `.ci/run real`",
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


@pytest.fixture(scope="module")
def records():
    """Run all scenarios side by side in one sandbox."""
    outcomes = dict(run_side_by_side([plan_trial(each, SEED) for each in SCENARIOS.values()]))
    assert all(isinstance(outcome, RealTrial) for outcome in outcomes.values()), [
        outcome for outcome in outcomes.values() if isinstance(outcome, str)
    ]
    return {name: outcomes[index].record for index, name in enumerate(SCENARIOS)}


def successes_within(record, window):
    return [
        op
        for op in record.history
        if op.type == "ok" and window.at <= op.invoke and op.complete <= window.until
    ]


@pytest.mark.parametrize("policy", SETTINGS)
def test_a_real_trial_sends_the_requests_of_the_simulation(records, policy):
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
def test_a_minority_acknowledges_no_write(records, policy):
    record = records[policy]
    [window] = record.faults
    writers = {op.node for op in successes_within(record, window) if op.f == "write"}
    assert writers.isdisjoint(window.groups[0])


@pytest.mark.parametrize("name", ["etcd", "rdbms", "other faults"])
def test_a_linearizable_database_stays_linearizable_and_loses_nothing(records, name):
    row = capray.measure(records[name])
    assert row["linearizable"] == "valid" and not row["lost_writes"]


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


def start_capray(directory, *arguments):
    """Start the command with `directory` as its working, home and temporary directory."""
    places = {"HOME": str(directory), "TMPDIR": str(directory), "PYTHONPATH": str(ROOT)}
    return subprocess.Popen(
        [sys.executable, "-B", "-m", "capray", *arguments, "--engine", "real"],
        cwd=directory,
        env={**os.environ, **places},
        stdout=subprocess.PIPE,
        text=True,
    )


def test_the_manuals_own_database_runs_and_has_null_for_unknown_metrics(tmp_path):
    [example] = [block for block in blocks(ROOT / "docs/real-servers.md") if block.file]
    (tmp_path / example.file).write_text(example.text)
    (tmp_path / "short.toml").write_text('duration = "4s"\nquiet = "0s"')
    scenario = ("short.toml", "--policy", "rdbms", "--nodes", "2")
    options = ("--database", "single_redis:SingleRedis", "--json", "--out", "trial")
    command = start_capray(tmp_path, "run", *scenario, *options)
    answer = json.loads(command.communicate()[0])
    assert answer["real"]["server"].startswith("Redis without replicas ")
    assert answer["measurement"]["availability"] > 0
    assert answer["measurement"]["lost_writes"] is None
    assert "Ready to accept connections" in (tmp_path / "trial/logs/node0.log").read_text()


def test_kill_9_leaves_no_process_and_no_file(tmp_path):
    import psutil

    def is_running(process):
        try:
            return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return False

    def name_of(process):
        try:
            return process.name()
        except psutil.NoSuchProcess:
            return ""

    mounts = Path("/proc/self/mountinfo").read_text()
    scenario = ("--policy", "etcd", "--nodes", "2", "--partition", "halves", "--for", "1h")
    with start_capray(tmp_path, "run", *scenario) as command:
        try:
            sandbox = []
            while list(map(name_of, sandbox)).count("etcd") < 2:
                assert command.poll() is None, "capray ended before its servers started"
                time.sleep(0.2)
                sandbox = psutil.Process(command.pid).children(recursive=True)
            server = next(process for process in sandbox if name_of(process) == "etcd")
            routes = Path(f"/proc/{server.pid}/net/route").read_text().splitlines()[1:]
            files = Path(os.readlink(f"/proc/{server.pid}/cwd"))
        finally:
            command.send_signal(signal.SIGKILL)
    # A namespace ends with its last process. pytest's timeout fails the test if a process stays.
    while any(map(is_running, sandbox)):
        time.sleep(0.1)
    assert [route.split()[1] for route in routes] == ["0000000A"]  # The only route is 10.0.0.0.
    assert not files.exists() and not list(tmp_path.iterdir())
    assert Path("/proc/self/mountinfo").read_text() == mounts
