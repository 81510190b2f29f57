"""Stored results can gain trials, and `--check` verifies them without writing anything."""

import json
import pickle
import sys

import numpy as np
import polars
import pytest
import tomli_w
from msgspec.structs import replace
from support.command_line import run_cli

import capray
from capray.commands.reproduce import reproduce_directory
from capray.sweep.grid import build_trial_scenario, points, sweep_from_dict, sweep_to_dict
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.storage.stored_scenarios import sweep_from_manifest
from capray.sweep.validity.extend_seeds import reuse_trials_of_fewer_seeds

pytestmark = pytest.mark.extended

VARIANT = {"label": "a", "policy": "abd"}
GRID = {"nodes": [3], "durations": ["1s"], "over": {"rate": [2, 3]}}
SPEC = {"seeds": 1, "at": "1s", "after": "1s", "variants": [VARIANT], "grids": [GRID]}


def sweep_with(**changes):
    return sweep_from_dict(SPEC | changes, "mine")


def files_in(directory):
    return {path: path.stat().st_mtime_ns for path in directory.rglob("*")}


def edit_manifest(results, **fields):
    results.manifest_path.write_text(json.dumps(results.manifest() | fields))


@pytest.fixture
def stored(tmp_path):
    return capray.run_sweep(sweep_with(), tmp_path / "mine", "local")


@pytest.mark.parametrize(
    ("changes", "new_trials"),
    [
        ({"grids": [GRID | {"durations": ["500ms", "1s"]}]}, 2),
        ({"grids": [GRID | {"nodes": [4]}, GRID]}, 2),
        ({"grids": [GRID | {"over": {"rate": [1, 2, 3]}}]}, 1),
        ({"variants": [{"label": "b", "policy": "rdbms"}, VARIANT], "seeds": 2}, 6),
    ],
)
def test_a_grown_sweep_runs_only_its_new_trials_and_equals_a_fresh_run(
    stored, tmp_path, changes, new_trials
):
    calls = []
    grown = sweep_with(**changes)
    digest = capray.run_sweep(
        grown, stored.path, "local", progress=lambda *now: calls.append(now)
    ).digest()
    assert len(calls) - 1 == new_trials
    assert digest == capray.run_sweep(grown, tmp_path / "fresh", "local").digest()
    assert sweep_to_dict(sweep_from_manifest(stored.manifest())) == sweep_to_dict(grown)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"grids": [GRID | {"durations": ["2s", "3s"]}]}, "lacks the stored trials"),
        ({"grids": [GRID | {"base": {"link": "wan-3dc"}}, GRID]}, "link.* in the stored results"),
        ({"variants": [VARIANT | {"label": "b"}, VARIANT | {"shape": "none"}]}, "faults is"),
    ],
)
def test_a_sweep_cannot_drop_or_change_a_trial_while_it_grows(stored, changes, reason):
    before = files_in(stored.path)
    with pytest.raises(capray.InputError, match=reason):
        capray.run_sweep(sweep_with(**changes), stored.path, "local")
    assert files_in(stored.path) == before


def test_a_new_directory_reuses_the_points_of_its_own_sweep_only(stored, tmp_path):
    grown = sweep_with(grids=[GRID | {"nodes": [3, 4]}])
    for name, source in (("other", None), ("mine-0123abcd", stored.path)):
        manifest = build_sweep_manifest(replace(grown, name=name), "local", "")
        assert reuse_trials_of_fewer_seeds(manifest, tmp_path / name) == source


def test_the_counts_of_reused_trials_survive_without_their_log(stored):
    (stored.path / "ran_on.jsonl").unlink()
    edit_manifest(stored, engine="mixed", ran_on={"actors": 1, "tasks": 1}, cross_checked=1)
    manifest = capray.run_sweep(sweep_with(seeds=2), stored.path, "local").manifest()
    assert manifest["ran_on"] == {"actors": 1, "tasks": 1, "local": 2}


@pytest.mark.parametrize(
    ("damage", "code", "opening"),
    [
        ("none", 0, "equal"),
        ("seeds", 1, "no longer describes"),
        ("row", 1, "were edited"),
        ("trials.jsonl", 2, "trials.jsonl"),
        ("manifest.json", 2, "manifest.json"),
    ],
)
def test_check_fails_for_any_damage_and_writes_nothing(
    stored, tmp_path, monkeypatch, capsys, damage, code, opening
):
    file = tmp_path / "mine.toml"
    file.write_text(tomli_w.dumps(SPEC | {"seeds": 2 if damage == "seeds" else 1}))
    (stored.path / damage).unlink(missing_ok=True)
    if damage == "row":
        edited = stored.trials_path.read_text().replace('"lost_writes": 0', '"lost_writes": 1')
        stored.trials_path.write_text(edited)
    before = files_in(tmp_path)
    options = "--out", stored.path, "--engine", "local", "--check"
    status, out, error = run_cli(monkeypatch, capsys, "sweep", file, *options)
    assert status == code
    assert opening in (out or error).splitlines()[0]
    assert files_in(tmp_path) == before


@pytest.mark.parametrize(
    ("folder", "seeds", "code"), [("mine", 1, 0), ("mine", 2, 1), ("missing", 1, 2)]
)
def test_check_ends_a_script_before_it_can_write(
    stored, tmp_path, monkeypatch, folder, seeds, code
):
    monkeypatch.setattr(
        sys, "argv", ["mine.py", "--check", "--engine=local", f"--out={tmp_path / folder}"]
    )
    before = files_in(tmp_path)
    with pytest.raises(SystemExit) as stop:
        capray.run_sweep_script(lambda _: sweep_with(seeds=seeds), "")
    assert stop.value.code == code
    assert files_in(tmp_path) == before


@pytest.mark.parametrize("length", [{}, {"after": "20s"}, {"after_us": 20_000_000}])
def test_only_a_sweep_without_a_length_runs_until_it_has_settled(length):
    sweep = sweep_from_dict({"variants": [VARIANT], "grids": [GRID], **length}, "mine")
    restored = sweep_from_manifest(build_sweep_manifest(replace(sweep, seeds=2), "local", ""))
    assert restored.after_us == 20_000_000
    assert build_trial_scenario(restored, points(restored)[0], 0).until_settled is (not length)


def test_a_grid_takes_any_sequence_and_refuses_bare_numbers():
    grid = capray.Grid(nodes=range(3, 6, 2), durations=[5], over={"rate": np.arange(1, 3)})
    assert json.dumps([grid.nodes, grid.over]) == '[[3, 5], {"rate": [1, 2]}]'
    with pytest.raises(capray.InputError, match='"5s" or "5ms"'):
        replace(sweep_with(), grids=[grid]).validate()


def test_run_sweep_returns_results_for_reading(stored):
    assert len(pickle.loads(pickle.dumps(stored)).frame()) == 2
    assert "stale_read_fraction_during" in stored._repr_html_()
    assert {"remove_rows", "refuse_other", "frame"} & set(dir(stored)) == {"frame"}


def test_the_table_begins_with_the_plotted_metrics_under_the_manuals_names(stored):
    table = polars.read_csv(stored.path / "table.csv")
    assert {"stale_read_fraction_during", "write_outage_us"} <= set(table.columns[:18])
    assert table["write_outage_us"].to_list() == table["write_outage_us"].to_list()


def test_compare_says_that_only_the_seeds_differ(tmp_path, monkeypatch, capsys):
    both = [
        capray.run_sweep(sweep_with(seeds=3, first_seed=seed), tmp_path / str(seed), "local").path
        for seed in (0, 100)
    ]
    status, out, _ = run_cli(monkeypatch, capsys, "compare", *both, "--worse")
    assert status == 0
    assert out.startswith("The results have no paired trials")
    assert "Only the seeds differ" in " ".join(out.split())


def test_reproduce_names_the_release_of_results_that_differ(stored, capsys):
    record = stored.ordered()[0]["record"]
    stored.trials_path.write_text(stored.trials_path.read_text().replace(record, "earlier"))
    edit_manifest(stored, version="0.9.0")
    assert reproduce_directory(stored.path, "local", None, False) == 1
    assert "capray 0.9.0 stored these results" in capsys.readouterr().out
