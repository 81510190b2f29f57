"""The experiment with random fault schedules. A simulated record stands in for each real trial."""

import json
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace
from support.command_line import run_cli
from support.extended import extended
from support.mock_sandbox import mock_real_record, replace_sandbox

from capray.addons.real_servers.comparison import (
    measure_like_real_trial,
    scenario_as_real_trial_began,
)
from capray.addons.real_servers.plan import require_supported, simulate_first_leader
from capray.addons.validation.differential import judge
from capray.addons.validation.differential.predictions import read_judged_schedules
from capray.addons.validation.differential.schedules import (
    LONG_TIMEOUTS,
    LOSSY_SETTINGS,
    SETTINGS,
    build_sweep,
)
from capray.addons.validation.differential.timeouts import (
    failover_timeout_us,
    with_scaled_timeout,
)
from capray.commands import differential
from capray.measures.inputs.leadership_spans import leaders_at
from capray.measures.measure import measure
from capray.measures.readings import read
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.scenario.scenario import from_dict
from capray.scenario.toml_format import read_toml
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.running.stages import Stage

COMMAND = ("experiment", "differential", "--out", "random")
ONE_SCHEDULE = (*COMMAND, "--policy", "zookeeper", "--first", "7", "--schedules", "1")


@pytest.fixture
def servers(tmp_path, monkeypatch):
    monkeypatch.setattr(differential, "Engine", lambda *_: Engine(EngineConfig(engine="local")))
    monkeypatch.setattr(judge, "SIMULATED_SEEDS", 2)
    return replace_sandbox(tmp_path, monkeypatch)


def trials_of(policies, numbers):
    sweep = build_sweep(policies, numbers)
    return Stage(sweep, points(sweep), 0, 1).jobs


def test_random_schedules_are_supported_on_real_servers_and_have_seeds_of_their_own():
    _, scenarios, seeds = zip(*trials_of(list(SETTINGS), range(12)))
    assert len({require_supported(scenario) for scenario in scenarios}) == 8
    assert len(set(seeds)) == len(scenarios) == 120
    kinds = {fault.kind for scenario in scenarios for fault in scenario.faults}
    assert kinds == {"partition", "crash-process", "crash-host", "pause", "stop"}
    long = [it for it in scenarios if it.faults[0].for_us > failover_timeout_us(it) + 5_000_000]
    assert len(long) >= 104


@pytest.mark.extended
@pytest.mark.parametrize("policy", [it if it == "redis" else extended(it) for it in LOSSY_SETTINGS])
def test_a_third_of_the_schedules_lose_writes_in_the_simulation(policy):
    rows = [measure(simulate(*trial)) for _, *trial in trials_of([policy], range(6))]
    assert sum(bool(row["lost_writes"]) for row in rows) >= 2


@pytest.mark.extended
@pytest.mark.parametrize("policy", [it if it == "etcd" else extended(it) for it in LONG_TIMEOUTS])
def test_a_long_timeout_separates_the_outages_of_a_halved_and_a_doubled_one(policy):
    scenario = next(it for _, it, seed in trials_of([policy], range(1)) if seed % 1000)

    def outages_us(factor):
        model = with_scaled_timeout(scenario, factor) or scenario
        return [measure(simulate(model, seed))["write_outage_us"] for seed in range(2)]

    halved, right, doubled = map(outages_us, (0.5, 1, 2))
    assert max(halved) < min(right) and max(right) < min(doubled)


def test_a_wrong_timeout_stays_within_the_range_that_the_product_accepts():
    def ttl_s(ttl, factor):
        wrong = with_scaled_timeout(from_dict({"policy": "patroni", "settings": ttl}), factor)
        return wrong and wrong.policy_settings.ttl_us / 1e6

    assert [ttl_s({"ttl": "50s"}, 0.5), ttl_s({}, 0.5), ttl_s({}, 2)] == [25, 20, 60]
    assert ttl_s({"ttl": "20s", "retry_timeout": "4s"}, 0.5) is None


@pytest.mark.extended
def test_a_schedule_that_agrees_exits_with_0_and_is_not_run_again(servers, monkeypatch, capsys):
    assert run_cli(monkeypatch, capsys, *ONE_SCHEDULE)[0] == 0
    code, out, _ = run_cli(monkeypatch, capsys, *COMMAND, "--stored", "--json")
    assert (code, json.loads(out)["verdict"], servers.trials) == (0, "agrees", 1)
    assert not Path("random/disagreements").exists()


@pytest.mark.extended
def test_a_disagreement_is_written_as_a_scenario_file(servers, monkeypatch, capsys):
    def with_first_fault_only(scenario):
        fault = msgspec.structs.replace(scenario.faults[0], for_us=1000)
        return msgspec.structs.replace(scenario, faults=(fault,))

    servers.change = with_first_fault_only
    code, out, err = run_cli(monkeypatch, capsys, *ONE_SCHEDULE)
    assert code == 1 and "zookeeper-7: availability: real" in out and "only 0 of 1" in err
    sweep = build_sweep(["zookeeper"], range(7, 8))
    written = from_dict(read_toml("random/disagreements/zookeeper-7.toml"))
    assert written.digest() == build_trial_scenario(sweep, points(sweep)[0], 0).digest()


@pytest.mark.extended
def test_a_trial_on_a_busy_machine_is_undecided_and_is_kept_when_it_is_repeated(
    servers, monkeypatch, capsys
):
    servers.lags = [900_000]
    code, out, _ = run_cli(monkeypatch, capsys, *ONE_SCHEDULE)
    assert code == 1 and "zookeeper-7: the machine was too busy" in out
    servers.change = lambda it: msgspec.structs.replace(it, quiet_us=it.quiet_us + 1)
    code, out, _ = run_cli(monkeypatch, capsys, *ONE_SCHEDULE)
    assert code == 0 and "leave out 1 earlier attempt" in " ".join(out.split())
    attempts = read_judged_schedules(Path("random"))
    assert [(it["machine_busy"], it["is_repeated"]) for it in attempts] == [(0, 0), (1, 1)]


@pytest.mark.extended
def test_a_changed_model_loses_its_evidence_and_a_wrong_timeout_is_rejected(
    servers, monkeypatch, capsys
):
    isolation = (*COMMAND, "--policy", "zookeeper", "--schedules", "1")
    out = run_cli(monkeypatch, capsys, *isolation, "--power")[1]
    assert out.startswith("The models were compared with 1 real write outage")
    [line] = read_judged_schedules(Path("random"))
    assert line["rejects"] == {"right": False, "doubled": True, "halved": True}
    right, doubled, halved = map(float, out.split("each model's write outage (s)")[1].split()[8:11])
    assert 2 * right < halved < doubled
    assert "<svg" in Path("random/plot.svg").read_text()
    monkeypatch.setattr(judge, "with_fixed_length", lambda it: with_scaled_timeout(it, 1.01))
    for _ in range(2):  # Judging the trial again must not renew its seal.
        out = run_cli(monkeypatch, capsys, *COMMAND, "--stored")[1]
        assert out.startswith("No independent real trial") and "are left out" in " ".join(
            out.split()
        )


def test_a_simulated_trial_that_ends_with_the_real_one_has_no_doubt_that_the_real_one_lacks():
    fault = {"shape": "isolate-leader", "at": "1s", "for": "15s"}
    scenario = from_dict({"policy": "redis", "nodes": 3, "faults": [fault], "duration": "16s"})
    record = simulate(scenario, 0)
    assert read(measure(record), "lost_writes").exact is None
    assert read(measure_like_real_trial(scenario, record), "lost_writes").exact is not None


def test_a_comparison_keeps_the_phases_of_a_crash():
    fault = {"kind": "crash-process", "nodes": [1], "at": "1s", "for": "1s"}
    scenario = from_dict({"policy": "mongodb", "nodes": 3, "faults": [fault], "duration": "8s"})
    record = simulate(scenario, 0)
    during = [op for op in record.history if 1_000_000 <= op.intended < 2_000_000]
    assert record.faults[0].until == 2_000_000 + scenario.policy_class.start_times_us[0]
    assert measure_like_real_trial(scenario, record)["availability_during"] == pytest.approx(
        sum(op.type == "ok" for op in during) / len(during), abs=1e-3
    )


@pytest.mark.extended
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


@pytest.mark.extended
def test_a_sentinel_misses_its_first_ping_at_any_point_of_a_second():
    fault = {"kind": "pause", "nodes": [0], "at": "1s"}
    fields = {"nodes": 3, "faults": [fault], "duration": "5s", "workload": {"rate": 0}}
    scenario = from_dict({"policy": "redis", "settings": {"down_after": "2s"}, **fields})

    def spread_us(trials):
        promoted = [[at for at, _, role in it.roles if role == "leader"][1:] for it in trials]
        times = [own[0] for own in promoted if own]
        return max(times) - min(times)

    fixed = [simulate(replace(scenario, scripted=True), seed) for seed in range(12)]
    varied = [simulate(scenario, seed) for seed in range(12)]
    assert spread_us(fixed) < 400_000 and spread_us(varied) > 700_000
