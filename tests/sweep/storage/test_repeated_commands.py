"""A single trial and an import follow the rule of reuse when they write to their directory again."""

import json
from pathlib import Path

import pytest
from support.command_line import run_cli
from support.reused_sweeps import list_earlier, read_files, upgrade

from capray import Results
from capray.sweep.running import trial_rows
from capray.sweep.storage import import_runs

RUN = ("run", "abd", "--nodes=3", "--engine=local", "--out=out")
IMPORT = ("import", "runs.toml", "--out=out")


def write_history(value):
    write = {"process": 0, "node": 0, "f": "write", "value": value, "invoke": 0, "complete": 9}
    Path("history.jsonl").write_text(json.dumps(write) + "\n")


@pytest.fixture
def cli(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CAPRAY_TRIAL_CACHE", str(tmp_path / "cache"))
    Path("runs.toml").write_text("[[runs]]\nhistory = 'history.jsonl'\nlabel = 'mine'\n")
    write_history(1)
    return lambda *arguments: run_cli(monkeypatch, capsys, *arguments)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("command", "module", "function"),
    [(RUN, trial_rows, "build_default_row"), (IMPORT, import_runs, "_build_row")],
)
def test_a_corrected_row_replaces_the_stored_one_and_an_equal_one_does_not(
    cli, monkeypatch, command, module, function
):
    assert cli(*command)[0] == 0
    [old], manifest = Results("out").rows(), read_files()["manifest.json"]
    upgrade(monkeypatch, "second")
    assert cli(*command)[0] == 0
    assert read_files()["manifest.json"] == manifest
    assert not list_earlier()

    build_row = getattr(module, function)
    monkeypatch.setattr(module, function, lambda *it: build_row(*it) | {"availability": 0.5})
    assert cli(*command)[0] == 0
    assert Results("out").rows() == [old | {"availability": 0.5}]
    [kept] = map(Results, list_earlier())
    assert kept.rows() == [old]
    for results in (kept, Results("out")):
        assert results.record(old["key"]).digest() == old["record"]


def test_another_history_never_replaces_an_imported_trial(cli):
    assert cli(*IMPORT)[0] == 0
    before = read_files()
    write_history(2)
    status, _, error = cli(*IMPORT)
    assert status == 2
    assert "has another history" in error
    assert read_files() == before
