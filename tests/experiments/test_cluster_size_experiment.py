"""The experiment on cluster sizes: its closed form, the causes of its slopes, and its script."""

import runpy
import sys
from pathlib import Path
from statistics import mean

import pytest
from generators.script_figures import REPLICAS_NEEDED, closed_form, size_curves

import capray
from capray.addons.real_servers.comparison import ComparedMetric, compared_metric_as_json
from capray.addons.validation.differential.partition_sides import (
    COLUMNS,
    tabulate_sides,
    with_groups_of,
)
from capray.addons.validation.differential.predictions import read_judged_schedules
from capray.plotting.curves.curves_svg import draw_curves_svg
from capray.record.stored_records import load_record
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.results import Results
from capray.sweep.running.trial_replay import scenario_of_row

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


@pytest.mark.parametrize(("name", "needed"), REPLICAS_NEEDED.items())
def test_cassandras_writes_are_within_three_points_of_the_closed_form(name, needed):
    rows = [capray.measure(run_trial(name, "RANDOM", 30, seed)) for seed in range(24)]
    for side in ("majority", "minority"):
        expected = pytest.approx(closed_form(side, 30, needed), abs=0.03)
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


def test_the_script_runs_its_small_sweep_and_plots_every_database(monkeypatch, tmp_path, capsys):
    options = ["--scale", "ci", "--engine", "local", "--out", str(tmp_path)]
    monkeypatch.setattr(sys, "argv", [PATH, *options])
    runpy.run_path(PATH, run_name="__main__")
    page = (tmp_path / "plot.html").read_text(encoding="utf-8")
    assert len(capray.Results(tmp_path).frame()) == len(points(SCRIPT["build_scaled_sweep"]("ci")))
    assert [name for name in SCRIPT["DEPLOYMENTS"] if name.split()[0] not in page] == []
    assert "too small to tell" in capsys.readouterr().out


REAL = Results(Path(PATH).parents[1] / "results/real/cluster-size")


def test_the_stored_real_trials_are_those_of_the_script_and_each_has_its_markers():
    planned = {(it.variant.label, it.nodes) for it in points(SCRIPT["build_real_sweep"]())}
    rows = list(REAL.ordered())
    assert {(row["label"], row["nodes"]) for row in rows} == planned
    curves = size_curves(Results(REAL.path.parents[1] / "cluster-size"))
    drawn = [
        (marker.trials[0]["record"], panel.metric.column, marker.estimate.mean)
        for panels in curves.panels
        for panel in panels
        for markers in panel.real_points.values()
        for marker in markers
    ]
    assert sorted(drawn) == sorted((row["record"], it, row[it]) for row in rows for it in COLUMNS)


def test_the_stored_comparison_has_each_sides_successful_writes_in_the_real_history():
    lines = read_judged_schedules(REAL.path)
    assert {line["record"] for line in lines} == {row["record"] for row in REAL.ordered()}
    for line in lines:
        record = load_record(REAL.path, line["record"])
        [window] = record.faults
        during = [op for op in record.history if window.at <= op.intended < window.until]
        majority_first = sorted(window.groups, key=len, reverse=True)
        for side, metric in zip(majority_first, line["comparison"], strict=True):
            counted = mean(op.type == "ok" for op in during if op.node in side)
            assert metric["real"] == pytest.approx(counted, abs=0.01), line["label"]


def test_every_seed_is_simulated_with_the_groups_of_the_real_trial():
    row = next(row for row in REAL.ordered() if row["label"].endswith(SCRIPT["RANDOM"]))
    real = load_record(REAL.path, row["record"])
    scenario = scenario_of_row(REAL.manifest(), row)

    def minorities(simulated):
        windows = (capray.simulate(simulated, seed).faults[0] for seed in range(1, 4))
        return {min(window.groups, key=len) for window in windows}

    assert len(minorities(scenario)) > 1
    assert minorities(with_groups_of(scenario, real)) == {min(real.faults[0].groups, key=len)}


@pytest.mark.parametrize(
    ("is_outside", "is_busy", "verdict"),
    [
        (False, False, "agrees"),
        (True, False, "differs"),
        (None, False, "unknown"),
        (False, True, "machine too busy"),
    ],
)
def test_a_real_trial_agrees_only_if_both_sides_do_on_an_idle_machine(is_outside, is_busy, verdict):
    metrics = (
        ComparedMetric(COLUMNS[0], 0.5, 0.4, 0.6, False),
        ComparedMetric(COLUMNS[1], 0.2, 0.0, 0.0, is_outside),
    )
    comparison = list(map(compared_metric_as_json, metrics))
    line = {"label": "a", "nodes": 9, "machine_busy": is_busy, "comparison": comparison}
    assert tabulate_sides([line])[1] == ("a", "9", "50%", "40% to 60%", "20%", "0%", verdict)


def test_the_closed_form_is_a_dotted_line_in_each_of_cassandras_panels():
    svg = draw_curves_svg(size_curves(Results(REAL.path.parents[1] / "cluster-size")))
    assert svg.count('stroke-dasharray="2 3"') == 1 + 4  # The legend has the first.


def test_the_main_lines_of_the_sql_databases_are_flat_without_a_zone():
    curves = size_curves(Results(REAL.path.parents[1] / "cluster-size"))
    labels = {line.name: line.label for line in curves.series}
    for majority, _ in curves.panels[:2]:
        main, every_host = (
            [point.estimate.mean for point in majority.points[labels[SCRIPT["ZONE"] + suffix]]]
            for suffix in ("", SCRIPT["ALL_HOSTS"])
        )
        assert max(main) - min(main) < 0.08 and every_host[-1] < 0.05 < main[-1]
