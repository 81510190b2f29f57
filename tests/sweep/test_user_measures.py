"""Measures of the user's own: columns like any other, and their mistakes are told where they are."""

import os

import msgspec
import pytest
from support.tiny_sweep import TINY_SWEEP

import capray
from capray.errors import InputError, TrialsFailed
from capray.reports.pages.report_sections.labels_and_captions import select_measure_columns
from capray.sweep.compare import default_metrics_to_compare
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from capray.sweep.user_measures import load_user_measure

pytestmark = pytest.mark.slow

MINE = """
from helper import median

def slow(record):
    took = [op.complete - op.invoke for op in record.history if op.type == "ok"]
    return {"slow_us": median(took), "asked": len(record.history)}

def sometimes(record):
    return {"fine": 1 if record.seed == 0 else 1 / 0}
"""
SWEEP = """
seeds = 2
after = "1s"
measures = ["mine:slow"]
[base.workload]
rate = 5
[[variants]]
label = "abd"
policy = "abd"
[[grids]]
nodes = [3]
durations = ["0s"]
"""


@pytest.fixture
def mine(tmp_path, monkeypatch):
    """A folder with measures in it, on Python's path."""
    (tmp_path / "mine.py").write_text(MINE)
    (tmp_path / "helper.py").write_text("def median(times):\n    return sorted(times)[0]\n")
    monkeypatch.syspath_prepend(str(tmp_path))
    return tmp_path


def test_a_custom_metric_adds_columns_that_reports_and_compare_use(tmp_path):
    def reads(record):
        return {"reads": sum(op.f == "read" for op in record.history), "age": float("nan")}

    rows = run_sweep(TINY_SWEEP, tmp_path, "local", measures=[reads]).ordered()
    assert all(row["reads"] > 0 and row["age"] is None for row in rows)
    assert rows.frame("reads")["reads"].sum() == sum(row["reads"] for row in rows)
    assert ("reads", "reads", "count") in select_measure_columns(rows)
    assert default_metrics_to_compare(rows, rows)[-1] == "reads"


@pytest.mark.extended
def test_a_custom_metrics_source_is_saved_with_the_results_for_reproduction(mine, run_in_folder):
    (mine / "sweep.toml").write_text(f'files = ["helper.py"]\n{SWEEP}')
    assert run_in_folder(mine, "sweep", "sweep.toml", "--engine", "local", "--out", "a")[0] == 0
    assert {"mine.py", "helper.py"} == {path.name for path in (mine / "a/sources").iterdir()}
    for name in ("mine.py", "helper.py"):
        (mine / name).rename(mine / f"{name}.away")
    status, said = run_in_folder(mine, "reproduce", "a", "--engine", "local")
    assert status == 2 and "include its source, so run `PYTHONPATH=" in said
    (mine / "a/sources/mine.py").rename(mine / "mine.py")
    (mine / "a/sources/helper.py").rename(mine / "helper.py")
    assert run_in_folder(mine, "reproduce", "a", "--engine", "local")[0] == 0
    (mine / "mine.py").write_text(MINE.replace("len(record.history)", "1"))
    # The folder of a script would precede PYTHONPATH, so the advice names another command.
    said = run_in_folder(mine, "sweep", "sweep.toml", "--engine=local", "--out=a", "--check")[1]
    assert "run `PYTHONPATH=a/sources capray reproduce a`" in said
    status, said = run_in_folder(mine, "sweep", "sweep.toml", "--engine", "local", "--out", "a")
    assert status == 0
    assert "because mine.py has changed" in said and "capray compare a/earlier/" in said


long = pytest.mark.skipif(
    not os.environ.get("CAPRAY_FULL"), reason="starts actors for it alone: CAPRAY_FULL=1"
)


@pytest.mark.parametrize(
    "engine",
    [
        "local",
        pytest.param("tasks", marks=pytest.mark.ray),
        pytest.param("actors", marks=[pytest.mark.ray, long]),
    ],
)
@pytest.mark.extended
def test_an_error_in_a_custom_metric_names_its_line_and_fails_only_that_trial(
    mine, tmp_path, engine, request
):
    if engine != "local":
        request.getfixturevalue("shared_ray")
    line = MINE.splitlines().index('    return {"fine": 1 if record.seed == 0 else 1 / 0}') + 1
    with pytest.raises(TrialsFailed, match=rf"mine.py, line {line}: ZeroDivisionError") as caught:
        run_sweep(TINY_SWEEP, tmp_path / "out", engine=engine, measures=["mine:sometimes"])
    assert "4 of 8 trials failed" in str(caught.value)
    assert tmp_path.name not in (tmp_path / "out/failures.jsonl").read_text()
    assert [row["fine"] for row in Results(tmp_path / "out").ordered()] == [1] * 4


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("answer", "said"),
    [
        ({"availability": 1}, "'availability', which is already a column"),
        ({"x": "many"}, "x: 'many' is not a finite number"),
        ({"x": float("inf")}, "x: inf is not a finite number"),
        ([1], "instead of a dict of numbers"),
    ],
)
def test_an_invalid_return_value_of_a_custom_metric_is_reported(tmp_path, answer, said):
    sweep = msgspec.structs.replace(TINY_SWEEP, seeds=1, variants=TINY_SWEEP.variants[:1])
    with pytest.raises(TrialsFailed, match=said):
        run_sweep(sweep, tmp_path, "local", measures=[lambda record: answer])


@pytest.mark.parametrize("name", ["mine", "mine:nothing", "no_such_module:f", ":slow"])
def test_an_unresolvable_metric_name_is_rejected_before_anything_runs(mine, tmp_path, name):
    with pytest.raises(InputError, match=f"measure: '{name}'"):
        run_sweep(TINY_SWEEP, tmp_path / "out", "local", measures=[name])
    assert not (tmp_path / "out").exists()


def test_an_import_error_in_a_metric_module_names_its_line(mine):
    (mine / "unreadable.py").write_text("x = 1\ny = x / 0\n")
    with pytest.raises(InputError, match="division by zero, .*unreadable.py:2"):
        load_user_measure("unreadable:f")


def test_two_metrics_from_the_same_factory_each_get_their_column(tmp_path):
    def constant(column, value):
        return lambda record: {column: value}

    sweep = capray.Sweep(
        name="factory",
        seeds=1,
        after_us=100_000,
        variants=(capray.Variant(label="register", policy="abd"),),
        grids=(capray.Grid(nodes=(3,), durations=("0s",)),),
    )
    measures = [constant("three", 3), constant("four", 4)]
    rows = capray.run_sweep(sweep, tmp_path / "out", "local", measures=measures).ordered()
    assert (rows[0]["three"], rows[0]["four"]) == (3, 4)


def test_a_metric_that_only_a_study_computes_is_refused():
    with pytest.raises(InputError, match="'silence' is not accepted"):
        capray.Sweep(variants=["abd"], measures=["silence"])
