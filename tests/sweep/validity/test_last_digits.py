"""A custom metric may differ in its last digits, as it does between versions of Python."""

import math
import sys

import pytest
from support.command_line import run_cli

import capray
from capray.sweep.running import driver_check
from capray.sweep.validity.row_comparison import differs_in_last_digits

METRIC = """
import os
def mean(record):
    return {"mean_ms": len(record.history) / 7 * (1 + float(os.environ["ROUNDING_ERROR"]))}
"""
SWEEP = """
name = "digits"
seeds = 1
at = "500ms"
after = "500ms"
measures = ["rounded_metric:mean"]
variants = [{label = "abd", policy = "abd"}, {label = "crdt", policy = "crdt"}]
grids = [{nodes = [3], durations = ["1s"]}]
"""
RUN = ("sweep", "sweep.toml", "--engine", "local", "--out", "out")


@pytest.fixture
def command(tmp_path, monkeypatch, capsys):
    (tmp_path / "rounded_metric.py").write_text(METRIC)
    (tmp_path / "sweep.toml").write_text(SWEEP)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)

    def run(error, *arguments):
        monkeypatch.setenv("ROUNDING_ERROR", str(error))
        code, out, err = run_cli(monkeypatch, capsys, *arguments)
        return code, " ".join((out + err).split()).count("less than a billionth")

    yield run
    sys.modules.pop("rounded_metric", None)


@pytest.mark.extended
def test_checks_accept_only_the_last_digits_and_keep_the_stored_values(command):
    assert command(0, *RUN) == (0, 0)
    results = capray.Results("out")
    stored = results.rows()
    for check in (("reproduce", "out"), (*RUN, "--check")):
        assert command(0, *check) == (0, 0)
        assert command(1e-15, *check) == (0, 1)
        assert command(2e-9, *check) == (1, 0)
    assert command(1e-15, *RUN, "--seeds", 2) == (0, 1)
    assert [row for row in results.rows() if row["seed"] == 0] == stored
    assert command(2e-9, *RUN, "--seeds", 2) == (0, 0)
    assert [row for row in results.rows() if row["seed"] == 0] != stored

    edited = results.manifest_path.read_text().replace(results.manifest()["digest"], "0" * 32)
    results.manifest_path.write_text(edited)
    assert command(0, "reproduce", "out") == (1, 0)


@pytest.mark.extended
@pytest.mark.parametrize(("error", "expected"), [(1e-15, (0, 1)), (2e-9, (2, 0))])
def test_the_driver_may_round_otherwise_than_a_worker(command, monkeypatch, error, expected):
    def switch_to_driver(site):
        monkeypatch.setenv("ROUNDING_ERROR", str(error))
        return True

    monkeypatch.setattr(driver_check, "_has_run_on_cluster", switch_to_driver)
    assert command(0, *RUN) == expected


@pytest.mark.parametrize(
    ("column", "first", "second", "expected"),
    [
        ("mean_ms", 40.014387096774186, 40.01438709677419, True),
        ("availability", 0.3, 0.1 + 0.2, False),
        ("total_bytes", 10**12, 10**12 + 1, False),
        ("mean_ms", 0.0, 1e-300, False),
        ("mean_ms", 1.0, None, False),
        ("mean_ms", 1.0, math.inf, False),
        ("mean_ms", 1.0, math.nan, False),
    ],
)
def test_only_custom_floats_have_a_tolerance(column, first, second, expected):
    assert differs_in_last_digits(column, first, second) == expected
