"""The experiment on cluster sizes: its closed form, the causes of its slopes, and its script."""

import runpy
import sys
from pathlib import Path
from statistics import mean

import pytest

import capray
from capray.engines.engine import Engine, EngineConfig
from capray.engines.trial_jobs import Job
from capray.sweep.grid import build_trial_scenario, points

pytestmark = pytest.mark.extended

PATH = str(Path(__file__).parents[2] / "experiments/by_cluster_size.py")
SCRIPT = runpy.run_path(PATH)
SWEEP = SCRIPT["build_scaled_sweep"]("full")


def run_trial(name: str, fault: str, nodes: int, seed: int = 0) -> capray.Record:
    [point] = [
        point
        for point in points(SWEEP)
        if point.variant.label.startswith(name) and point.variant.label.endswith(SCRIPT[fault])
        if point.nodes == nodes
    ]
    return capray.simulate(build_trial_scenario(SWEEP, point, seed), seed)


@pytest.mark.parametrize(("name", "needed"), SCRIPT["REPLICAS_NEEDED"].items())
def test_cassandras_writes_are_within_three_points_of_the_closed_form(name, needed):
    rows = [capray.measure(run_trial(name, "RANDOM", 30, seed)) for seed in range(24)]
    for side in SCRIPT["SIDES"]:
        expected = pytest.approx(SCRIPT["closed_form"](side, 30, needed), abs=0.03)
        assert mean(row[f"availability_during_{side}"] for row in rows) == expected


@pytest.mark.parametrize("name", ["MySQL", "Patroni"])
def test_the_slope_of_a_sql_database_comes_from_the_drivers_host_list(name):
    small, large, few_hosts = (
        capray.measure(run_trial(name, fault, nodes))
        for fault, nodes in (("ZONE", 3), ("ZONE", 30), ("FEW_HOSTS", 30))
    )
    writes = "client_availability_during_majority"
    assert large["no_leader_us"] == pytest.approx(small["no_leader_us"], abs=1e6)
    assert large[writes] < small[writes] - 0.15
    assert few_hosts[writes] == pytest.approx(small[writes], abs=0.1)


def test_zookeepers_slope_comes_from_observers_that_return_one_init_limit_after_the_voters():
    record = run_trial("ZooKeeper", "ZONE", 9)
    returned_us = {node: at for at, node, role in record.roles if role != "looking"}
    voter, _, *observers = record.faults[0].groups[1]
    delays_us = [returned_us[node] - returned_us[voter] for node in observers]
    assert delays_us == pytest.approx([20e6] * 4, abs=1e6)


def test_the_first_seed_of_every_point_up_to_99_nodes_is_chosen_for_the_actors():
    jobs = [Job(0, build_trial_scenario(SWEEP, point, 0), 0) for point in points(SWEEP)]
    engine = Engine(EngineConfig(on_actors=SCRIPT["STUDY"].on_actors))
    chosen = engine.choose_jobs_to_repeat_on_actors(jobs, 0)
    assert chosen == [job for job in jobs if job.scenario.nodes <= 99]


def test_the_script_runs_its_small_sweep_and_plots_every_database(monkeypatch, tmp_path, capsys):
    options = ["--scale", "ci", "--engine", "local", "--out", str(tmp_path)]
    monkeypatch.setattr(sys, "argv", [PATH, *options])
    runpy.run_path(PATH, run_name="__main__")
    page = (tmp_path / "plot.html").read_text(encoding="utf-8")
    assert len(capray.Results(tmp_path).frame()) == len(points(SCRIPT["build_sweep"](True)))
    assert [name for name in (*SCRIPT["DEPLOYMENTS"], "Closed form") if name not in page] == []
    assert "percentage points" in capsys.readouterr().out
