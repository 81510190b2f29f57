"""Rows, JSON, tables and data frames say unknown wherever a summary does."""

import csv
import json

import pytest
from support.command_line import run_cli

import capray
from capray.measures.findings import findings_of
from capray.measures.readings import read
from capray.measures.unknown_values import clear_unproven_values
from capray.sweep.results_writer import ResultsWriter
from capray.sweep.storage.manifest import new_manifest


def scenario(read_share):
    workload = {"rate": 10, "keys": 2, "read_share": read_share}
    return {"quiet": "1s", "final_reads": False, "workload": workload}


@pytest.mark.parametrize(("read_share", "cleared"), [(0, "linearizable"), (1, "lost_writes")])
def test_clearing_changes_no_reading_and_no_finding(read_share, cleared):
    raw = {"policy": "abd", "nodes": 3, "duration": "1s", **scenario(read_share)}
    row = dict(capray.measure(capray.simulate(raw)))
    stored = clear_unproven_values(row)
    assert row[cleared] in (0, "valid")
    assert stored[cleared] in (None, "unknown")
    assert [read(stored, it)[1:5] for it in row] == [read(row, it)[1:5] for it in row]
    assert read(stored, cleared).reason == read(row, cleared).reason
    assert findings_of(stored) == findings_of(row)


def test_every_output_of_a_sweep_without_reads_has_an_unknown_verdict(tmp_path):
    sweep = capray.Sweep(
        variants=["abd"],
        nodes=[3],
        durations=["0s"],
        seeds=1,
        at="0s",
        after="1s",
        base=scenario(0),
    )
    results = capray.run_sweep(sweep, tmp_path, "local")
    with (tmp_path / "table.csv").open() as file:
        [cells] = csv.DictReader(file)
    line = json.loads(results.trials_path.read_text())
    for row in (line, cells, results.frame().row(0, named=True)):
        assert row["linearizable"] == "unknown"
        assert row["monotonic_reads_violations"] in (None, "")


@pytest.mark.parametrize("more", [(), ("--seeds", "2")])
def test_the_json_of_a_trial_without_reads_has_an_unknown_verdict(more, monkeypatch, capsys):
    toml = "{policy='abd', nodes=3, duration='1s', workload={rate=10, keys=2, read_share=0}}"
    out = run_cli(monkeypatch, capsys, "run", "--toml", toml, "--engine=local", "--json", *more)[1]
    assert '"linearizable": "unknown"' in out
    assert '"linearizable": "valid"' not in out


def test_a_frame_of_selected_metrics_marks_their_bounds(tmp_path):
    exact = {"convergence_us": 5, "convergence_censored": False, "write_outage_us": 9}
    exact |= {"lost_writes": 2, "availability": 0.5}
    unresolved = {"outage_unresolved_write": True}
    rows = [
        exact,
        exact | {"convergence_us": None, "convergence_censored": True, "unsettled_loss": True},
        exact | unresolved,
        exact | unresolved | {"unsettled_outage": True},
    ]
    results = ResultsWriter(tmp_path)
    with results.open_for_writing(new_manifest("run", "x", "local", "", {})):
        for seed, row in enumerate(rows):
            results.append({"key": str(seed), "seed": seed, **row})
    frame = results.frame("convergence_us", "lost_writes", "write_outage_us", "availability")
    assert frame.drop("seed", "key").to_dict(as_series=False) == {
        "convergence_us": [5, None, 5, 5],
        "convergence_censored": [False, True, False, False],
        "convergence_is_bound": [False, True, False, False],
        "lost_writes": [2, 2, 2, 2],
        "lost_writes_is_bound": [False, True, False, False],
        "write_outage_us": [9, 9, 9, None],
        "write_outage_is_bound": [False, False, True, False],
        "availability": [0.5] * 4,
    }
    assert results.frame()["write_outage_us"].to_list() == [9, 9, 9, None]
