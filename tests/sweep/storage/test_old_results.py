"""The results directories that earlier releases wrote open, plot and replay."""

import json
import os
import shutil
import subprocess
import sys

import pytest
from support.command_line import run_cli
from support.embedded_data import extract_embedded_data
from support.recordings import OLD_RESULTS

import capray
from capray.sweep.grid import points
from capray.sweep.running.trial_replay import scenario_of_row
from capray.sweep.specification.study_registry import is_retired
from capray.sweep.storage.manifest import engine_of_stored_trials
from capray.sweep.storage.stored_scenarios import sweep_from_manifest
from capray.sweep.study_framework.study import read_study_results

NAMES = sorted(file.parent.name for file in OLD_RESULTS.glob("*/manifest.json"))


@pytest.fixture
def copy_of(tmp_path):
    return lambda name: shutil.copytree(OLD_RESULTS / name, tmp_path / name)


@pytest.mark.parametrize("name", NAMES)
def test_every_trial_is_read(name):
    results = capray.Results(OLD_RESULTS / name)
    assert len(results.frame()) == results.manifest()["trials"] > 0


@pytest.mark.extended
@pytest.mark.parametrize("name", NAMES)
def test_the_report_has_a_figure(name, copy_of):
    directory = copy_of(name)
    capray.write_report(directory)
    page = (directory / "report.html").read_text(encoding="utf-8")
    data = extract_embedded_data(page)
    if name == "0.1.0-unnamed-study":  # Only its retired study could draw its own columns.
        assert data["rows"]["count"] == 2
    else:  # A study draws its figure with Plotly, whose traces are in the embedded data.
        assert "<svg" in page or '"scatter"' in json.dumps(data)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("name", "corrected"),
    [("0.1.0-policy-path", set()), ("0.11.0-library-path", {"outage_lower_bound_read_us"})],
)
def test_a_scenario_with_the_old_path_of_a_class_is_reproduced(
    name, corrected, monkeypatch, capsys
):
    words = "reproduce", OLD_RESULTS / name, "--engine=local", "--json"
    status, out, _ = run_cli(monkeypatch, capsys, *words)
    assert status == bool(corrected)
    assert {it["column"] for it in json.loads(out)["differences"]} == corrected


@pytest.mark.parametrize(
    ("name", "study"),
    [("0.1.0-elections", "raft_elections"), ("0.1.0-unnamed-study", "redis_failover")],
)
def test_a_study_is_recognized(name, study):
    manifest = capray.Results(OLD_RESULTS / name).manifest()
    assert (manifest["kind"], manifest["spec"]["study"]) == ("sweep", study)
    # A retired study has no code that could compute its table.
    assert bool(read_study_results(OLD_RESULTS / name).page.table) != is_retired(manifest)


def test_the_axes_get_the_order_of_the_labels():
    results = capray.Results(OLD_RESULTS / "0.1.0-sorted-axes")
    planned = {point.variant.label for point in points(sweep_from_manifest(results.manifest()))}
    assert planned == {row["label"] for row in results.rows()}


def test_a_fault_loses_the_period_that_it_never_used():
    results = capray.Results(OLD_RESULTS / "0.1.0-single-trial")
    [fault] = scenario_of_row(results.manifest(), results.rows()[0]).faults
    assert (fault.shape, fault.for_us) == ("majority", 1_000_000)
    assert not fault.period_us


def test_trials_without_a_log_ran_in_tasks_if_the_engine_was_mixed():
    manifest = capray.Results(OLD_RESULTS / "0.1.0-policy-path").manifest()
    assert engine_of_stored_trials(manifest) == "local"
    assert engine_of_stored_trials({**manifest, "engine": "mixed"}) == "tasks"


@pytest.mark.extended
def test_results_whose_code_imports_a_deleted_name_plot_and_say_why_they_do_not_replay(copy_of):
    directory = copy_of("0.11.0-old-imports")

    def run(*words):
        command = [sys.executable, "-m", "capray", *words, directory]
        env = {**os.environ, "PYTHONPATH": str(directory / "sources")}
        return subprocess.run(command, env=env, capture_output=True, text=True, check=False)

    report = run("report")
    assert report.returncode == 0
    assert "<svg" in (directory / "report.html").read_text(encoding="utf-8")
    assert "No module named 'capray.clients'" in report.stderr
    replay = run("reproduce", "--engine=local")
    assert replay.returncode == 2
    [line] = replay.stderr.splitlines()
    assert "No module named 'capray.clients'" in line
    assert "written for capray 0.11.0" in line
