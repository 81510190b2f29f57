"""A duration is identified by its length, and readers apply the limit on a sweep's size."""

import json
import subprocess
import sys
from functools import partial

import pytest
from msgspec.structs import replace

import capray
from capray.commands.reproduce import check_stored_sweep
from capray.errors import InputWarning
from capray.ray_actors.engines.engine import EngineConfig
from capray.reports.pages.sweep_page import prepare_summary_rows
from capray.summaries.sweep_summary.point_table import group_trials_by_point
from capray.sweep import grid
from capray.sweep.running import stages
from capray.sweep.specification.hidden_points import warn_about_hidden_points

ABD, CRDT = (capray.Variant(label=name, policy=name) for name in ("abd", "crdt"))
GRIDS = [capray.Grid(nodes=[3], durations=[text]) for text in ("1s", "1000ms")]
TWICE = capray.Sweep(name="twice", variants=[ABD], grids=GRIDS, seeds=1, at="1s", after="1s")


def shown_points(results):
    rows = prepare_summary_rows(results.ordered(), results.manifest())
    return [
        [(row["label"], row["duration"]) for row in trials]
        for trials in group_trials_by_point(rows)
    ]


def test_a_point_that_is_spelled_twice_runs_once(tmp_path):
    results = capray.run_sweep(TWICE, tmp_path, engine="local")
    assert [row["duration"] for row in results.ordered()] == ["1s"]


def test_a_hidden_spelling_with_another_scenario_gets_a_warning():
    other = replace(GRIDS[1], base={"link": "wan-3dc"})
    with pytest.warns(InputWarning, match="grid 2 does not run 'abd' with 3 nodes"):
        warn_about_hidden_points(replace(TWICE, grids=[GRIDS[0], other]))


def test_configurations_with_different_spellings_are_shown_at_one_duration(tmp_path):
    grids = [replace(it, labels=[label]) for it, label in zip(GRIDS, ("abd", "crdt"))]
    results = capray.run_sweep(replace(TWICE, variants=[ABD, CRDT], grids=grids), tmp_path, "local")
    assert [row["duration"] for row in results.ordered()] == ["1s", "1000ms"]
    assert shown_points(results) == [[("abd", "1s")], [("crdt", "1s")]]


@pytest.mark.extended
def test_results_with_rows_for_both_spellings_resume_and_reproduce(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:  # Version 0.11.0 planned a point for each spelling.
        patch.setattr(stages, "points", partial(grid.points, every_spelling=True))
        stored = capray.run_sweep(TWICE, tmp_path, engine="local")
    digest = stored.manifest()["digest"]
    resumed = capray.run_sweep(TWICE, tmp_path, engine="local")
    assert len(resumed.ordered()) == 2
    assert resumed.manifest()["digest"] == digest
    assert list(map(len, shown_points(resumed))) == [1]
    command = [sys.executable, "-m", "capray", "reproduce", tmp_path, "--engine", "local"]
    assert "all 2 trials were reproduced" in subprocess.check_output(command, text=True)
    where = EngineConfig(engine="local")
    assert check_stored_sweep(TWICE, tmp_path, where, as_json=False, fresh=False) == 0


@pytest.mark.parametrize(
    "read",
    [
        capray.plot_curves,
        capray.plot_over_time,
        capray.write_report,
        lambda it: capray.compare_results(it, it),
    ],
)
def test_a_reader_refuses_a_manifest_with_too_many_points(tmp_path, read):
    capray.run_sweep(TWICE, tmp_path, engine="local")
    manifest = json.loads((tmp_path / "manifest.json").read_text())
    values = list(range(1, 1001))
    manifest["spec"]["grids"][0] |= {"nodes": values, "over": {"keys": values, "rate": values}}
    (tmp_path / "manifest.json").write_text(json.dumps(manifest))
    with pytest.raises(capray.InputError, match="points are too many"):
        read(tmp_path)
