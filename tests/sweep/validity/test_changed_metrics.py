"""A further or an edited custom metric is added to stored results, and nothing else may change."""

import json
import os
import shutil
import sys
from pathlib import Path

import pytest

import capray
from capray.sweep.running import trial_rows
from capray.sweep.validity.private_cache import FOLDER_VARIABLE

GRID = {"nodes": [3], "durations": ["1s"], "seeds": 4, "at": "1s", "after": "1s"}
CODE = """
from capray.policies.abd.replica import Abd


class Store(Abd):
    pass


def count(record):
    return {"counted": len(record.history)}


def oldest(record):
    return {"oldest_us": record.frame()["staleness_us"].max()}
"""
COUNT, OLDEST = "own_metrics:count", "own_metrics:oldest"


@pytest.fixture
def sweep(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path / "cache"))
    Path("own_metrics.py").write_text(CODE)

    def run(*metrics, out="out", policy="crdt"):
        sys.modules.pop("own_metrics", None)
        spec = capray.Sweep(variants=[policy], base={"workload": {"rate": 4, "keys": 2}}, **GRID)
        return capray.run_sweep(spec, out, "local", measures=metrics)

    yield run
    sys.modules.pop("own_metrics", None)


@pytest.fixture
def measured(monkeypatch):
    """Return a list that gets the seed of each measured trial. A None in it interrupts the third."""
    seeds = []
    build_row = trial_rows.build_default_row

    def build_and_count(scenario, record):
        if seeds[:1] == [None] and len(seeds) == 3:
            raise KeyboardInterrupt
        seeds.append(record.seed)
        return build_row(scenario, record)

    monkeypatch.setattr(trial_rows, "build_default_row", build_and_count)
    return seeds


def edit(old, new):
    Path("own_metrics.py").write_text(CODE.replace(old, new))


def read_files(directory="out"):
    return {path: path.read_bytes() for path in Path(directory).rglob("*") if path.is_file()}


@pytest.mark.parametrize("first", [(), (COUNT,)])
def test_a_further_metric_gives_the_results_of_a_fresh_sweep(sweep, first):
    before = sweep(*first).rows()
    results = sweep(*first, OLDEST)
    assert results.digest() == sweep(*first, OLDEST, out="fresh").digest()
    assert results.frame()["oldest_us"].equals(results.frame()["staleness_max_ordered_us"])
    assert list(map(json.loads, Path("out/superseded.jsonl").read_text().splitlines())) == before
    assert "oldest_us" in Path("out/table.csv").read_text()


def test_an_edited_metric_replaces_its_columns(sweep):
    sweep(COUNT)
    edit('"counted": len', '"doubled": 2 * len')
    results = sweep(COUNT)
    assert results.digest() == sweep(COUNT, out="fresh").digest()
    assert results.manifest()["custom_columns"] == ["doubled"]
    assert "doubled" in Path("out/sources/own_metrics.py").read_text()


def test_an_edit_that_changes_no_value_is_verified_only_once(sweep, measured):
    digest = sweep(COUNT).digest()
    edit("len(record.history)", "0 + len(record.history)")
    assert sweep(COUNT).digest() == digest
    assert not Path("out/superseded.jsonl").exists()
    measured.clear()
    sweep(COUNT)
    assert measured == [0]  # This is the spot check of every sweep with custom code.


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ("    pass", "    def on_request(self, request): pass", "give different results now"),
        ("len(record.history)", "1 / (record.seed - 2)", "ZeroDivisionError"),
    ],
)
def test_an_edited_policy_or_a_failing_metric_changes_nothing(sweep, old, new, reason):
    sweep(COUNT, policy="own_metrics:Store")
    files = read_files()
    edit(old, new)
    with pytest.raises(capray.InputError, match=reason):
        sweep(COUNT, policy="own_metrics:Store")
    assert read_files() == files


def test_a_reader_that_gets_a_function_says_how_to_add_its_columns(sweep):
    with pytest.raises(capray.InputError, match=f"run the sweep again with --measure {COUNT}"):
        sweep().frame(COUNT)


def test_a_sweep_without_a_stored_metric_is_refused(sweep):
    sweep(COUNT)
    with pytest.raises(capray.InputError, match=f"lacks the stored metric {COUNT}"):
        sweep(OLDEST)


@pytest.mark.parametrize(("is_edited", "seeds"), [(False, [2, 3]), (True, [0, 1, 2, 3])])
def test_an_interrupted_replay_resumes_unless_the_metric_is_edited(
    sweep, measured, is_edited, seeds
):
    sweep()
    files = read_files()
    measured[:] = [None]
    with pytest.raises(KeyboardInterrupt):
        sweep(COUNT)
    assert read_files() == files
    if is_edited:
        edit("len(", "2 * len(")
    measured.clear()
    results = sweep(COUNT)
    assert measured == seeds
    assert results.digest() == sweep(COUNT, out="fresh").digest()
    assert not list(Path("cache").glob("*.reruns"))


def test_a_kill_at_any_step_loses_no_trial(sweep, monkeypatch):
    """A copy of the directory after each replaced file stands for a kill at that time."""
    keys = list(sweep(COUNT).index())
    edit("len(", "2 * len(")
    states = []
    replace = os.replace

    def replace_and_copy(source, target):
        replace(source, target)
        if Path(target).name in ("manifest.json", "trials.jsonl", "own_metrics.py"):
            states.append(shutil.copytree("out", f"killed-{len(states)}"))

    with monkeypatch.context() as patch:
        patch.setattr(os, "replace", replace_and_copy)
        digest = sweep(COUNT).digest()
    assert len(states) > 3
    for state in states:
        assert list(capray.Results(state).index()) == keys
        assert sweep(COUNT, out=state).digest() == digest
