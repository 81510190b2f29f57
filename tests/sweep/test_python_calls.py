"""What a Python program passes and gets: classes, functions, data frames, progress and errors."""

import importlib
import io
import math
import sys

import pytest
from msgspec.structs import replace
from support.command_line import run_cli
from support.tiny_sweep import TINY_SWEEP

import capray
from capray.errors import InputError, InputWarning, spell_options_as
from capray.ray_actors.engines.engine import EngineConfig
from capray.replica.testing import withstands

SWEEP = replace(TINY_SWEEP, seeds=1, variants=TINY_SWEEP.variants[:1])
POLICY = """
from capray.policies.abd.replica import Abd

class Mine(Abd):
    pass
"""
SILENT = POLICY.replace("pass", "def on_request(self, request): pass")


@pytest.fixture
def module(tmp_path, monkeypatch):
    (tmp_path / "edited_policy.py").write_text(POLICY)
    monkeypatch.syspath_prepend(tmp_path)
    yield importlib.import_module("edited_policy")
    del sys.modules["edited_policy"]


def test_a_policy_class_gives_the_same_trial_as_its_name(module):
    by_name = capray.simulate({"policy": "edited_policy:Mine", "duration": "1s"}).digest()
    assert capray.simulate({"policy": module.Mine, "duration": "1s"}).digest() == by_name
    scenario = capray.Scenario(policy=module.Mine, duration_us=1_000_000)
    assert capray.simulate(scenario).digest() == by_name
    assert capray.Cluster(module.Mine, nodes=3).write(0, "x", 1).type == "ok"
    assert capray.search(module.Mine, "linearizable", schedules=1) == []
    withstands(module.Mine, "linearizable", schedules=1)


def test_the_class_of_a_reloaded_module_replaces_the_earlier_class(module, tmp_path):
    earlier = module.Mine
    assert capray.Cluster(earlier, nodes=3).write(0, "x", 1).type == "ok"
    (tmp_path / "edited_policy.py").write_text(SILENT)
    importlib.reload(module)
    assert capray.Cluster(module.Mine, nodes=3).write(0, "x", 1).type == "info"
    with pytest.warns(InputWarning, match="edited_policy:Mine has been redefined"):
        capray.Cluster(earlier, nodes=3)


def test_a_class_inside_a_function_is_refused_with_the_remedy(module):
    class Local(module.Mine):
        pass

    with pytest.raises(InputError, match="Local.*at the top level of its module"):
        capray.simulate({"policy": Local})


def count_requests(record):
    return {"requests": len(record.history)}


def test_a_sweep_takes_a_metric_as_a_function_or_by_its_name(tmp_path):
    given = capray.run_sweep(replace(SWEEP, measures=[count_requests]), tmp_path / "a", "local")
    name = f"{__name__}:count_requests"
    named = capray.run_sweep(replace(SWEEP, measures=[name]), tmp_path / "b", "local")
    assert given.manifest()["spec"]["measures"] == [name]
    assert given.manifest()["digest"] == named.manifest()["digest"]
    assert all(row["requests"] for row in given.rows())


def test_two_sweeps_keep_their_own_metrics_of_the_same_name(tmp_path):
    first, _ = (replace(SWEEP, measures=lambda record, n=n: {"n": n}) for n in (1, 2))
    assert {row["n"] for row in capray.run_sweep(first, tmp_path, "local").rows()} == {1}


def test_a_metric_that_is_neither_a_name_nor_a_function_is_refused():
    with pytest.raises(InputError, match="measure: 3 .*a name or a function"):
        replace(SWEEP, measures=[3]).validate()


def test_a_duration_without_a_unit_is_read_as_microseconds_and_can_be_plotted(tmp_path):
    sweep = replace(SWEEP, grids=[capray.Grid(nodes=[3], durations=[2_000_000, 1_000_000])])
    with pytest.warns(InputWarning) as notes:
        results = capray.run_sweep(sweep, tmp_path, "local")
    assert "2000000 is read as 2s" in str(notes[0].message)
    assert list(results.to_pandas()["duration_us"]) == [1_000_000, 2_000_000]
    assert capray.plot_curves(results, metrics=["messages"]).to_plotly().data[0].x == (1, 2)


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    return capray.run_sweep(SWEEP, tmp_path_factory.mktemp("results"), "local")


@pytest.mark.parametrize("metrics", [(), ("availability_during", "convergence", "cap_available")])
def test_pandas_gets_every_cell_of_the_frame_without_pyarrow(results, metrics, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    import pandas

    frame, table = results.frame(*metrics), results.to_pandas(*metrics)
    assert list(table.columns) == frame.columns
    for name in frame.columns:
        cells = [None if pandas.isna(cell) else cell for cell in table[name]]
        assert cells == frame[name].to_list(), name
    assert math.isnan(table["availability_during"][0])  # This trial has no partition.


def test_a_missing_pandas_is_named_with_the_command_that_installs_it(results, monkeypatch):
    monkeypatch.setitem(sys.modules, "pandas", None)
    with pytest.raises(ModuleNotFoundError, match="needs pandas.* install .*pandas"):
        results.to_pandas()


class Terminal(io.StringIO):
    def isatty(self):
        return True


def test_a_terminal_shows_the_progress_and_is_left_clean(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "stderr", Terminal())
    capray.run_sweep(SWEEP, tmp_path, "local")
    *lines, last = sys.stderr.getvalue().split("\r\033[K")
    assert "0/2 trials" in lines[1]
    assert "2/2 trials" in lines[-1]
    assert last == ""


def test_a_pipe_and_a_caller_with_its_own_progress_get_no_output(tmp_path, monkeypatch, capsys):
    capray.run_sweep(SWEEP, tmp_path / "pipe", "local")
    assert capsys.readouterr() == ("", "")
    monkeypatch.setattr(sys, "stderr", Terminal())
    finished = []
    capray.run_sweep(SWEEP, tmp_path / "own", "local", progress=lambda n, *_: finished.append(n))
    assert finished == [0, 1, 2]
    assert sys.stderr.getvalue() == ""


def test_an_error_names_its_cause_and_then_the_argument_or_option(results, monkeypatch, capsys):
    with pytest.raises(InputError, match="^directory: .*because .*at.*Pass fresh=True to delete"):
        capray.run_sweep(replace(SWEEP, at_us=2_000_000), results.path, "local")
    words = ("sweep", "--policy", "abd", "--engine", "local", "--out", results.path)
    error = run_cli(monkeypatch, capsys, *words)[2]
    assert "out: " in error
    assert "Pass --fresh to delete" in error


def test_errors_and_notes_about_the_engine_name_the_arguments(tmp_path):
    with pytest.raises(InputError, match="^in_flight: 0"):
        capray.run_sweep(SWEEP, tmp_path, "local", in_flight=0)
    with pytest.warns(InputWarning, match="^fleets=2 has no effect"):
        capray.run_sweep(SWEEP, tmp_path, "local", fleets=2)
    with pytest.raises(InputError, match="^budget: 'long'"):
        capray.search("abd", budget="long")


@pytest.mark.parametrize(
    ("message", "respelled"),
    [
        ("Use --engine local instead.", 'Use engine="local" instead.'),
        ("Add --columns a=b,key=NAME.", 'Add columns={"a": "b", "key": "NAME"}.'),
        ("Pass --engine to choose.", "Pass engine to choose."),
        ("Run `capray sweep --engine local`, or --other.", None),
        ("label: '--engine local' isn't accepted", None),
    ],
)
def test_only_the_options_of_the_call_are_respelled(message, respelled):
    spellings = {"--engine": "engine", "--columns": "columns"}
    with pytest.raises(InputError) as caught, spell_options_as(spellings):
        raise InputError(message)
    assert str(caught.value) == (respelled or message)


def test_a_progress_function_receives_rows_as_they_are_stored(tmp_path):
    seen = []
    results = capray.run_sweep(SWEEP, tmp_path, "local", progress=lambda *told: seen.append(told))
    assert [len(told) for told in seen] == [5, 5, 5]
    assert [told[3] for told in seen] == [None, *results.rows()]


def test_results_have_a_length_and_only_a_finished_sweep_has_a_digest(tmp_path):
    def interrupt(done, *_):
        if done:
            raise KeyboardInterrupt

    sweep = replace(SWEEP, seeds=3)
    with pytest.raises(KeyboardInterrupt):
        capray.run_sweep(sweep, tmp_path, "local", progress=interrupt)
    assert len(capray.Results(tmp_path)) == 1
    with pytest.raises(capray.InputError, match="a finished sweep"):
        capray.Results(tmp_path).digest()
    results = capray.run_sweep(sweep, tmp_path, EngineConfig(engine="local"))
    assert type(results) is capray.Results
    assert len(results) == len(results.rows()) > 2
    assert results.digest() == results.manifest()["digest"]
