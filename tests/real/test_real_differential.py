"""The experiment with random fault schedules. A simulated record stands in for each real trial."""

import json
from pathlib import Path

import msgspec
import pytest
from support.command_line import run_cli
from support.mock_sandbox import mock_real_record, replace_sandbox

from capray.commands import differential
from capray.engines.engine import Engine, EngineConfig
from capray.measures.inputs.leadership_spans import leaders_at
from capray.real.comparison import scenario_as_real_trial_began
from capray.real.plan import require_supported, simulate_first_leader
from capray.scenario.scenario import from_dict
from capray.scenario.toml_format import read_toml
from capray.studies.differential import judge
from capray.studies.differential.schedules import SETTINGS, build_sweep
from capray.sweep.grid import build_trial_scenario, points

COMMAND = ("experiment", "differential", "--out", "random")
ONE_SCHEDULE = (*COMMAND, "--policy", "zookeeper", "--first", "1", "--schedules", "1")


@pytest.fixture
def servers(tmp_path, monkeypatch):
    monkeypatch.setattr(differential, "Engine", lambda *_: Engine(EngineConfig(engine="local")))
    monkeypatch.setattr(judge, "SIMULATED_SEEDS", 2)
    return replace_sandbox(tmp_path, monkeypatch)


def test_random_schedules_are_supported_on_real_servers_and_cover_four_fault_kinds():
    sweep = build_sweep(list(SETTINGS), range(10))
    scenarios = [build_trial_scenario(sweep, point, 0) for point in points(sweep)]
    assert len({require_supported(scenario) for scenario in scenarios}) == 8
    assert len({scenario.digest() for scenario in scenarios}) == 80
    kinds = {fault.kind for scenario in scenarios for fault in scenario.faults}
    assert kinds == {"partition", "crash-process", "crash-host", "pause"}


def test_a_schedule_that_agrees_exits_with_0_and_is_not_run_again(servers, monkeypatch, capsys):
    assert run_cli(monkeypatch, capsys, *ONE_SCHEDULE)[0] == 0
    code, out, _ = run_cli(monkeypatch, capsys, *COMMAND, "--stored", "--json")
    assert (code, json.loads(out)["verdict"], servers.trials) == (0, "agrees", 1)
    assert not Path("random/disagreements").exists()


def test_a_disagreement_is_written_as_a_scenario_file(servers, monkeypatch, capsys):
    def with_first_fault_only(scenario):
        fault = msgspec.structs.replace(scenario.faults[0], for_us=1000)
        return msgspec.structs.replace(scenario, faults=(fault,))

    servers.change = with_first_fault_only
    code, out, err = run_cli(monkeypatch, capsys, *ONE_SCHEDULE)
    assert code == 1 and "zookeeper-1: availability: real" in out and "only 0 of 1" in err
    sweep = build_sweep(["zookeeper"], range(1, 2))
    written = from_dict(read_toml("random/disagreements/zookeeper-1.toml"))
    assert written.digest() == build_trial_scenario(sweep, points(sweep)[0], 0).digest()


def test_a_trial_on_a_busy_machine_is_undecided(servers, monkeypatch, capsys):
    servers.lags = [900_000]
    code, out, _ = run_cli(monkeypatch, capsys, *ONE_SCHEDULE)
    assert code == 1 and "zookeeper-1: the machine was too busy" in out


def test_simulated_seeds_are_chosen_to_elect_the_same_leader_as_the_real_trial(monkeypatch):
    monkeypatch.setattr(judge, "SIMULATED_SEEDS", 3)
    fault = {"kind": "pause", "nodes": [0], "at": "2s", "for": "1s"}
    scenario = from_dict({"policy": "etcd", "nodes": 3, "duration": "3s", "faults": [fault]})
    real = mock_real_record(scenario, 1)
    leaders = {
        simulate_first_leader(scenario, seed)
        for seed in judge.seeds_with_real_leader(scenario, real)
    }
    assert leaders == set(leaders_at(real, 1_999_999))
    assert len({simulate_first_leader(scenario, seed) for seed in range(3)}) > 1


def test_kafka_is_simulated_with_the_active_controller_of_the_real_trial():
    scenario = from_dict({"policy": "kafka", "nodes": 3, "duration": "1s"})
    record = mock_real_record(scenario, 0)
    record.real = msgspec.structs.replace(record.real, cluster={"active controller": "node 1"})
    assert scenario.policy_settings.first_controller(3) == 2
    assert scenario_as_real_trial_began(scenario, record).policy_settings.first_controller(3) == 1
