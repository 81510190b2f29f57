"""Results of format 1 open with their values, pass their checks, and are converted without loss."""

import gzip
import hashlib
import json
import os
import shutil
from pathlib import Path

import pytest
from msgspec.structs import replace
from support.command_line import run_cli

import capray
from capray.sweep.grid import sweep_from_manifest
from capray.sweep.storage.digest_check import describe_digest_mismatch

DATA = Path(__file__).parents[2] / "data"
# The hash of each result's rows as version 0.15.0 read them, with the values cleared that it showed
# as unknown for lack of a successful request.
VALUES = json.loads((DATA / "releases/values.json").read_text())
SWEEP = ("sweep", "old/sweep.toml", "--engine", "local", "--out", "old")


@pytest.fixture
def cli(tmp_path, monkeypatch, capsys):
    """Provide a function that runs capray beside `old`, whose trials of 0.15.0 have no reads."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CAPRAY_TRIAL_CACHE", str(tmp_path / "cache"))
    shutil.copytree(DATA / "releases/0.15.0-writes", "old")
    return lambda *arguments: run_cli(monkeypatch, capsys, *arguments)


def read_trial_files():
    return {name: Path("old", name).read_bytes() for name in ("manifest.json", "trials.jsonl.gz")}


@pytest.mark.parametrize("name", VALUES)
def test_the_results_of_a_release_keep_their_values_and_their_digest(name):
    results = capray.Results(DATA / name)
    rows = json.dumps(list(results.ordered()), sort_keys=True)
    assert hashlib.sha256(rows.encode()).hexdigest()[:16] == VALUES[name]
    assert results.digest() == json.loads(results.manifest_path.read_text())["digest"]


def test_a_verdict_without_a_successful_read_is_unknown(cli):
    stored = gzip.decompress(read_trial_files()["trials.jsonl.gz"])
    assert stored.count(b'"linearizable": "valid"') == 2
    assert capray.Results("old").frame("linearizable")["linearizable"].to_list() == ["unknown"] * 2


@pytest.mark.parametrize(
    "command",
    [
        ("reproduce", "old", "--engine", "local"),
        (*SWEEP, "--check"),
        pytest.param(SWEEP, marks=pytest.mark.extended),
        pytest.param(("report", "old"), marks=pytest.mark.extended),
        pytest.param(
            ("compare", "old", "old", "--measure", "availability"), marks=pytest.mark.extended
        ),
    ],
)
def test_a_command_that_runs_no_new_trial_succeeds_and_converts_nothing(cli, command):
    before = read_trial_files()
    status, _, err = cli(*command)
    assert status == 0
    assert "Converting" not in err
    assert read_trial_files() == before


@pytest.mark.parametrize("name", ["small", pytest.param("default", marks=pytest.mark.extended)])
def test_results_are_reproduced_with_the_defaults_of_their_release(cli, name):
    directory = DATA / f"releases/0.15.0-{name}"
    status, out, _ = cli("reproduce", directory, "--engine", "local")
    assert status == 0
    assert capray.Results(directory).digest() in out


def test_a_changed_value_outside_the_digest_of_format_1_fails_the_check(cli):
    stored = gzip.decompress(read_trial_files()["trials.jsonl.gz"])
    edited = stored.replace(b'"discarded_writes": 0', b'"discarded_writes": 1', 1)
    Path("old/trials.jsonl").write_bytes(edited)
    assert not describe_digest_mismatch(Path("old"))
    status, out, _ = cli("reproduce", "old", "--engine", "local")
    assert status == 1
    assert "discarded_writes" in out


def grow():
    sweep = sweep_from_manifest(capray.Results("old").manifest())
    grids = [
        replace(sweep.grids[0], durations=["0s", "1s"])
    ]  # The new rows sort before the old ones.
    return capray.run_sweep(replace(sweep, grids=grids), "old", "local")


def test_a_sweep_that_adds_a_trial_converts_the_directory_and_says_so(cli, capsys):
    before, digest = capray.Results("old").rows(), capray.Results("old").digest()
    Path("old/superseded.jsonl").write_text('{"gap_write_us": 1, "key": "a"}\nno row\n')
    results = grow()
    assert (
        f"cannot read. The new digest covers all columns. Its digest so far was {digest}"
        in capsys.readouterr().err
    )
    assert results.manifest()["format"] == 2
    assert [json.loads(line) for line in results.trials_path.read_text().splitlines()][2:] == before
    assert (
        Path("old/superseded.jsonl").read_text() == '{"key": "a", "write_outage_us": 1}\nno row\n'
    )
    assert cli("reproduce", "old", "--engine", "local")[0] == 0


@pytest.mark.parametrize("is_compressed", [True, False])
def test_a_kill_at_any_step_of_the_conversion_loses_no_trial(cli, monkeypatch, is_compressed):
    """A copy of the directory after each replaced or deleted file stands for a kill at that time."""
    if not is_compressed:
        Path("old/trials.jsonl").write_bytes(gzip.decompress(read_trial_files()["trials.jsonl.gz"]))
        Path("old/trials.jsonl.gz").unlink()
    before = capray.Results("old").rows()
    states = []

    def copy_after(change):
        def change_and_copy(*paths, **options):
            change(*paths, **options)
            if Path(paths[-1]).name.startswith(("trials.", "manifest.")):
                states.append(shutil.copytree("old", f"killed-{len(states)}"))

        return change_and_copy

    with monkeypatch.context() as patch:
        patch.setattr(os, "replace", copy_after(os.replace))
        patch.setattr(os, "unlink", copy_after(os.unlink))
        digest = grow().digest()
    formats = [capray.Results(state).manifest()["format"] for state in states]
    assert formats.count(1) == (4 if is_compressed else 2)
    for state in states[: formats.index(2) + 1]:
        assert capray.Results(state).rows() == before
        assert not describe_digest_mismatch(Path(state))
        shutil.rmtree("old")
        shutil.copytree(state, "old")
        assert grow().digest() == digest


def test_a_later_format_is_refused_and_left_whole_even_with_fresh(cli):
    path = Path("old/manifest.json")
    path.write_text(json.dumps(json.loads(path.read_text()) | {"format": 3}))
    before = read_trial_files()
    status, _, err = cli(*SWEEP, "--fresh")
    assert status == 2
    assert "needs a newer capray" in err
    assert read_trial_files() == before


def test_a_check_names_the_new_default_rate_once_for_all_cluster_sizes(cli):
    shutil.copytree(DATA / "releases/0.15.0-default", "plain")
    sweep = "sweep", "plain/sweep.toml", "--engine", "local", "--out", "plain"
    status, out, _ = cli(*sweep, "--check", "--json")
    assert status == 1
    assert [it for it in json.loads(out)["corrections"] if "etcd: workload.rate" in it] == [
        "etcd: workload.rate now defaults to 24 per second in total instead of 20 for each client."
    ]
