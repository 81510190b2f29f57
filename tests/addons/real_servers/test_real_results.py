"""The commands on results of `--engine real`. A simulated record stands in for each real trial."""

import json
import re
from pathlib import Path

import msgspec
import pytest
from support.command_line import run_cli
from support.mock_sandbox import mock_real_record, replace_sandbox

import capray
from capray.addons.real_servers import engine
from capray.addons.real_servers.comparison import compare_with_simulation
from capray.errors import InputError
from capray.record.history_files import read_history
from capray.record.record import RealRun
from capray.record.stored_records import load_record, store_record
from capray.sweep.results import Results
from capray.sweep.storage.stored_scenarios import sweep_from_manifest

SWEEP = """
seeds = 1
at = "1s"
after = "1s"
base = { workload = { rate = 4, keys = 2 }, quiet = "0s" }
variants = [{ label = "single", policy = "rdbms", shape = "halves" }]
grids = [{ nodes = [2], durations = ["1s", "2s"] }]
"""


@pytest.fixture
def servers(tmp_path, monkeypatch):
    state = replace_sandbox(tmp_path, monkeypatch)
    (tmp_path / "small.toml").write_text(SWEEP)
    return state


@pytest.fixture
def capray_command(monkeypatch, capsys):
    return lambda arguments: run_cli(monkeypatch, capsys, *arguments.split())


def test_a_metric_is_out_of_range_only_if_real_and_simulated_values_are_both_known():
    simulated = [
        {"availability": 0.5, "lost_writes": 3, "leader_changes": 1, "linearizable": "valid"},
        {"availability": 0.7, "lost_writes": 4, "leader_changes": 1, "linearizable": "valid"},
    ]
    real = {
        "availability": 0.7,
        "lost_writes": None,
        "leader_changes": 0,
        "linearizable": "invalid",
    }
    assert [metric[:5] for metric in compare_with_simulation(real, simulated)] == [
        ("availability", 0.7, 0.5, 0.7, False),
        ("leader_changes", 0, 1, 1, True),
        ("lost_writes", None, 3, 4, None),
        ("linearizable", "invalid", "valid", "valid", True),
    ]


def test_high_cpu_usage_marks_the_machine_as_busy_even_if_timers_fired_on_time():
    punctual = {"server": "Mock 1.2", "network": "relay", "max_lag_us": 9, "lag_limit_us": 10}
    assert [RealRun(**punctual, cpu_usage=usage).was_busy for usage in (0.6, 0.97)] == [False, True]


def test_a_saved_record_round_trips_and_a_truncated_record_is_rejected(tmp_path):
    scenario = {"policy": "rdbms", "nodes": 2, "duration": "1s"}
    record = mock_real_record(scenario, 5)
    store_record(tmp_path, record)
    assert load_record(tmp_path, record.digest()) == record
    assert record.digest() == msgspec.structs.replace(record, real=None).digest()
    row = capray.measure(record)
    assert (row["conflicts"], row["messages"], row["lost_writes"]) == (None, None, 0)
    [file] = (tmp_path / "records").iterdir()
    file.write_bytes(file.read_bytes()[:-9])
    with pytest.raises(InputError, match="the record of a real trial"):
        load_record(tmp_path, record.digest())


def test_lost_writes_are_unknown_if_a_real_kafka_key_has_no_final_poll():
    scenario = {"policy": "kafka", "nodes": 3, "duration": "1s", "workload": {"keys": 2}}
    record = msgspec.structs.replace(mock_real_record(scenario, 0), versions=None)
    assert capray.measure(record)["lost_writes"] == 0
    history = [op for op in record.history if not (op.final and op.key == "k0")]
    assert capray.measure(msgspec.structs.replace(record, history=history))["lost_writes"] is None


def test_run_prints_the_comparison_and_flags_a_busy_machine(servers, capray_command):
    servers.lags = [450_000]
    Path("short.toml").write_text('duration = "2s"')
    command = "run short.toml --policy rdbms --nodes 2 --rate 3 --engine real"
    code, out, _ = capray_command(f"{command} --out trial")
    assert code == 0 and "Mock 1.2" in out and "Simulated, 16 seeds" in out
    assert "2 real nodes" in out and "simulated node" not in out
    assert "too busy: capray's timers fired up to 450 ms late" in out
    assert "real Mock 1.2 servers, on a machine that" in Path("trial/report.html").read_text()
    assert "it takes a new directory, because" in capray_command(f"{command} --out trial")[2]
    answer = json.loads(capray_command(f"{command} --json")[1])
    assert answer["real"]["machine_busy"] is False
    assert not any(metric["is_outside"] for metric in answer["comparison"])


def test_a_failed_server_start_keeps_its_logs_and_can_be_retried(servers, capray_command):
    failure = engine.RealFailure("Mock on node 0 exited")
    failure.server_logs = ["bad option"]
    servers.failures, servers.unread = [failure], ((1, "timeout"),)
    Path("short.toml").write_text('duration = "1s"')
    command = "run short.toml --policy rdbms --nodes 2 --rate 3 --engine real --out trial"
    code, _, err = capray_command(command)
    assert code == 1 and "exited; the servers' logs are in trial/logs" in err
    assert Path("trial/logs/node0.log").read_text() == "bad option"
    code, out, _ = capray_command(command)
    assert code == 0 and "the log of node 1 (timeout) could not be read" in out


@pytest.mark.extended
def test_a_real_sweep_resumes_and_its_directory_works_with_every_command(servers, capray_command):
    sweep, real = "sweep small.toml --engine real", "results/small-real"
    servers.lags = [900_000, None]
    assert capray_command(sweep)[0] == 130
    code, out, err = capray_command(sweep)
    assert (code, servers.trials) == (0, 2) and "2 trials ran on real servers" in out
    assert "too busy in 1 of 2 trials" in err and re.search(r"real trials? on 2 nodes", out)
    assert "too busy" not in capray_command(sweep)[2] and servers.trials == 3
    rows = Results(real).ordered()
    assert [(row["real_server"], row["machine_busy"]) for row in rows] == [("Mock 1.2", False)] * 2
    assert "The real trials ran on Mock 1.2." in Path(real, "report.html").read_text()

    code, out, _ = capray_command(f"check {real} --json")
    assert [json.loads(line)["verdict"] for line in out.splitlines()] == ["valid"] * 2
    assert capray_command(f"export {real} --trial {rows[0]['key']} --history h.jsonl")[0] == 0
    assert read_history("h.jsonl") == load_record(Results(real).path, rows[0]["record"]).history
    code, _, err = capray_command(f"reproduce {real}")
    assert code == 2 and "compared instead of reproduced" in err

    simulated = "sweep small.toml --engine local --out"
    assert "trials ran on real servers" in capray_command(f"{simulated} {real}")[2]
    spec = sweep_from_manifest(Results(real).manifest())
    capray.run_sweep(msgspec.structs.replace(spec, seeds=2), "simulated", engine="local")
    code, _, err = capray_command(f"compare {real} simulated --figure both.svg")
    assert code in (0, 1) and "Plot: both.svg" in err.splitlines()
    svg = Path("both.svg").read_text()
    assert "In “simulated”: The trials are simulated." in svg
    assert "means of 2 seeds" in svg
    assert "Each marker is a single trial." in svg
    assert not Path("both.csv").exists()


@pytest.mark.extended
def test_real_trials_are_not_paired_with_simulated_trials_of_the_same_seed(servers, capray_command):
    for engine_name in ("real", "local"):
        sweep = f"sweep small.toml --seeds 2 --engine {engine_name} --out {engine_name}"
        assert capray_command(sweep)[0] == 0

    def pairing(first, second):
        out = capray_command(f"compare {first} {second} --measure availability --json")[1]
        return {json.loads(line)["paired"] for line in out.splitlines()}

    assert pairing("local", "local") == {True}
    assert pairing("local", "real") == pairing("real", "local") == {False}
