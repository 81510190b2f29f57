"""The stored results of a study that capray no longer has still open, plot and compare."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from msgspec.structs import replace
from support.command_line import run_cli

import capray
from capray.experiments import public_scripts
from capray.sweep.storage.digest_check import digest_of_file
from capray.sweep.storage.stored_scenarios import sweep_from_manifest

STORED = Path(__file__).parents[2] / "data/retired_studies"


def copy_stored(name, tmp_path):
    return Path(shutil.copytree(STORED / name, tmp_path / name))


def run_without_study(directory, out, **changes):
    sweep = sweep_from_manifest(capray.Results(directory).manifest())
    return capray.run_sweep(replace(sweep, study="", **changes), out, "local")


def edit_rows(directory, change):
    """Change every stored row, and give the manifest the digest of the new rows."""
    trials, manifest = directory / "trials.jsonl", directory / "manifest.json"
    rows = [change(json.loads(line)) for line in trials.read_text().splitlines()]
    trials.write_text("".join(json.dumps(row) + "\n" for row in rows))
    fields = json.loads(manifest.read_text()) | {"digest": digest_of_file(trials)}
    manifest.write_text(json.dumps(fields))


@pytest.fixture
def kafka(tmp_path):
    """Return the stored Kafka study with today's records, which a corrected model may change."""
    directory = copy_stored("kafka", tmp_path)
    today = {row["key"]: row for row in run_without_study(directory, tmp_path / "new").rows()}
    edit_rows(directory, lambda row: row | {"record": today[row["key"]]["record"]})
    return directory


@pytest.mark.parametrize(("name", "column"), [("kafka", "messages"), ("pbs", "samples")])
def test_the_rows_open_and_a_stored_report_stays(name, column, tmp_path):
    directory = copy_stored(name, tmp_path)
    assert capray.Results(directory).frame()[column].min() > 0
    report = capray.write_report(directory)
    assert "answers and figures are omitted" in report.read_text(encoding="utf-8")
    report.write_text("The study's answer.")
    assert capray.write_report(directory).read_text() == "The study's answer."


def test_a_column_of_the_study_can_be_plotted(tmp_path):
    plot = capray.plot_curves(STORED / "kafka", tmp_path / "plot.html", metrics=["messages"])
    assert "<svg" in plot.read_text(encoding="utf-8")


def test_a_comparison_leaves_out_the_columns_of_the_study(kafka, tmp_path):
    comparison = capray.compare_results(kafka, tmp_path / "new")
    assert comparison.values == []
    assert comparison.pairs_agree
    assert comparison.passed
    assert "messages" in {line["measure"] for line in capray.compare_results(kafka, kafka).values}


def test_other_records_without_a_common_metric_do_not_pass(kafka, tmp_path):
    edit_rows(kafka, lambda row: row | {"record": "0" * 32})
    comparison = capray.compare_results(kafka, tmp_path / "new")
    assert not comparison.pairs_agree
    assert not comparison.passed


@pytest.mark.parametrize(("column", "value", "code"), [("messages", 1, 0), ("record", "0" * 32, 1)])
def test_only_the_records_are_reproduced(column, value, code, kafka, monkeypatch, capsys):
    edit_rows(kafka, lambda row: row | {column: value})
    ended, _, err = run_cli(monkeypatch, capsys, "reproduce", kafka, "--engine=local")
    assert ended == code
    assert "records are compared" in " ".join(err.split())


def test_another_kind_of_results_names_the_version_that_reproduces_it(monkeypatch, capsys):
    code, _, err = run_cli(monkeypatch, capsys, "reproduce", STORED / "pbs")
    assert code == 2
    assert "install capray 0.16.0" in err


def test_a_new_sweep_cannot_name_a_retired_study():
    with pytest.raises(capray.InputError, match="study: 'kafka' is not accepted"):
        sweep_from_manifest(capray.Results(STORED / "kafka").manifest()).validate()


@pytest.mark.extended
@pytest.mark.parametrize("is_edited", [False, True])
def test_only_an_installed_scripts_own_code_is_reproduced_without_pythonpath(is_edited, tmp_path):
    def python(*arguments):
        command = [sys.executable, *arguments]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    source = public_scripts()["textbook"].read_text(encoding="utf-8")
    if is_edited:
        source = source.replace("    def on_", "    EDITED = True\n\n    def on_")
    (tmp_path / "mine.py").write_text(source, encoding="utf-8")
    assert (
        python("mine.py", "--scale=ci", "--seeds=1", "--engine=local", "--out=out").returncode == 0
    )
    (tmp_path / "out/sources/capray_main.py").write_text("open('executed', 'w')")
    ended = python("-m", "capray", "reproduce", "out")
    assert ended.returncode == (2 if is_edited else 0), ended.stderr
    assert ("PYTHONPATH" in ended.stderr) is is_edited
    assert not (tmp_path / "executed").exists()
