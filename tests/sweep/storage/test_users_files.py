"""capray destroys no file of the user's in a results directory, and notices a cut file of its own."""

import os
import shutil
import sys

import pytest
from msgspec.structs import replace
from support.command_line import run_cli
from support.git_project import list_files, write_files
from support.tiny_sweep import TINY_SWEEP

import capray
from capray.common.written_files import DERIVED_FILES, LEDGER, PLOT_FILES, TRIAL_LOGS

SWEEP = replace(TINY_SWEEP, after_us=200_000, variants=TINY_SWEEP.variants[:1])
SCRIPT = """
import capray

results = capray.run_sweep_script(
    lambda _: capray.Sweep(
        name="s", seeds=1, at="1s", after="1s", measures=["mine:metric"], files=["limits.csv"],
        variants=[capray.Variant(label="abd", policy="abd")],
        grids=[capray.Grid(nodes=[3], durations=["1s", "2s"])],
    ),
    "",
    answer=lambda _: "It works.",
)
capray.plot_curves(results, results.path / "plot.html")
capray.plot_over_time(results, results.path / "over-time.html")
capray.save_figures(results, "svg")
"""


def read_files(folder):
    return {name: (folder / name).read_bytes() for name in list_files(folder)}


def list_renamed(folder):
    return {name for name in list_files(folder) if ".kept-" in name}


@pytest.fixture
def run_script(tmp_path, monkeypatch):
    """Return a function that runs a script with custom code, plots and exports into `out`."""
    write_files(
        tmp_path, {"mine.py": "def metric(record):\n    return {'one': 1}\n", "limits.csv": "1\n"}
    )
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("sys.excepthook", sys.excepthook)  # A script installs its own hook.

    def run(*options):
        monkeypatch.setattr("sys.argv", ["s.py", "--engine", "local", "--out", "out", *options])
        exec(SCRIPT, {})  # noqa: S102

    return run


@pytest.mark.extended
@pytest.mark.parametrize("is_edit", [False, True])
@pytest.mark.parametrize("step", ["rerun", "fresh", "report"])
def test_no_file_of_the_users_is_lost(tmp_path, monkeypatch, capsys, run_script, step, is_edit):
    out = tmp_path / "out"
    run_script()
    written = read_files(out)
    assert {"sources/mine.py", "figures/curves.svg", "over-time.csv"} < written.keys()
    others = (
        name.replace("[0-9]", "0").replace("*", "a") for name in (*DERIVED_FILES, *PLOT_FILES)
    )
    names = {*written, *others, *TRIAL_LOGS, "trials.jsonl.gz"} - {
        "manifest.json",
        "trials.jsonl",
        ".lock",
    }
    if step != "fresh":  # The report would read this file.
        names.remove("figures/a.figure.json")
    notes = {name: f"# my {name}\n".encode() for name in names}
    for name, note in notes.items():
        (out / name).parent.mkdir(exist_ok=True)
        (out / name).write_bytes((written.get(name, b"") if is_edit else b"") + note)

    if step == "report":
        assert run_cli(monkeypatch, capsys, "report", out, "--figures", "svg")[0] == 0
    else:
        run_script(*["--fresh"] * (step == "fresh"))

    now = b"".join(read_files(out).values())
    assert [name for name, note in notes.items() if note not in now] == []
    assert "report.kept-1.html" in list_renamed(out)
    assert (out / "figures/curves.svg").read_bytes() == written["figures/curves.svg"]


def convert_to_crlf(folder):
    """Convert the text files as a checkout with `core.autocrlf=true` does."""
    for name, content in read_files(folder).items():
        if b"\0" not in content:
            (folder / name).write_bytes(content.replace(b"\n", b"\r\n"))


@pytest.mark.extended
@pytest.mark.parametrize("has_crlf", [False, True])
def test_caprays_own_files_are_replaced(tmp_path, run_script, has_crlf):
    out = tmp_path / "out"
    run_script()
    if has_crlf:
        convert_to_crlf(out)
    run_script("--seeds", "2")
    write_files(tmp_path, {"limits.csv": "2\n"})
    run_script("--fresh")
    assert list_renamed(out) == set()
    assert (out / "sources/limits.csv").read_text() == "2\n"


@pytest.mark.extended
@pytest.mark.parametrize("copy", ["clone", "crlf", "without the ledger"])
def test_a_rerun_in_a_copy_changes_no_file(tmp_path, monkeypatch, run_script, copy):
    run_script()
    out = shutil.copytree(tmp_path / "out", tmp_path / "clone/out")
    monkeypatch.chdir(out.parent)
    if copy == "crlf":
        convert_to_crlf(out)
    elif copy == "without the ledger":
        (out / LEDGER).unlink()
    before = {name: (out / name).stat().st_mtime_ns for name in list_files(out) - {".lock"}}
    run_script()
    assert {name: (out / name).stat().st_mtime_ns for name in before} == before
    assert list_files(out) - before.keys() <= {LEDGER, ".lock"}


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    return capray.run_sweep(SWEEP, tmp_path_factory.mktemp("finished"), engine="local")


@pytest.fixture
def results(finished, tmp_path):
    return capray.Results(shutil.copytree(finished.path, tmp_path / "results"))


def cut(file):
    file.write_bytes(file.read_bytes()[: file.stat().st_size * 5 // 8])


@pytest.mark.extended
def test_only_a_path_that_the_user_names_is_overwritten(results, capsys):
    write_files(results.path, {"a.svg": "mine", "a.csv": "mine", "a.kept-1.csv": "earlier"})
    capray.plot_curves(results, results.path / "a.svg")
    assert list_renamed(results.path) == {"a.kept-1.csv", "a.kept-2.csv"}
    assert (results.path / "a.kept-2.csv").read_text() == "mine"
    assert "a.csv' was renamed to a.kept-2.csv" in capsys.readouterr().err


@pytest.mark.parametrize(
    "command",
    ["report {}", "export {} --history h.jsonl", "reproduce {}", "compare {0} {0}"],
)
def test_every_command_refuses_a_cut_trials_file(results, monkeypatch, capsys, command):
    cut(results.trials_path)
    exit_code, _, error = run_cli(monkeypatch, capsys, *command.format(results.path).split())
    assert exit_code == 2
    assert "is missing 2 of the manifest's 4 trials. To restore" in error


def test_a_sweep_restores_a_cut_trials_file(finished, results):
    cut(results.trials_path)
    assert not results.complete()
    with pytest.raises(capray.InputError, match="missing 2 of the manifest's 4 trials"):
        results.frame()
    capray.run_sweep(SWEEP, results.path, engine="local")
    assert results.rows() == finished.rows()
    assert results.manifest() == finished.manifest()


@pytest.mark.parametrize("name", ["table.csv", "table.parquet"])
@pytest.mark.parametrize("step", ["rerun", pytest.param("report", marks=pytest.mark.extended)])
def test_a_cut_table_is_written_again(finished, results, name, step):
    cut(results.path / name)
    if step == "rerun":
        capray.run_sweep(SWEEP, results.path, engine="local")
    else:
        capray.write_report(results)
    assert (results.path / name).read_bytes() == (finished.path / name).read_bytes()
    assert list_renamed(results.path) == {name.replace(".", ".kept-1.")}


def test_an_edit_survives_without_the_ledger(results):
    (results.path / LEDGER).unlink()
    table = results.path / "table.csv"
    edited = table.read_text().replace("\n", ",my_notes\n")
    table.write_text(edited)
    capray.run_sweep(replace(SWEEP, seeds=SWEEP.seeds + 1), results.path, engine="local")
    assert (results.path / "table.kept-1.csv").read_text() == edited
    assert "my_notes" not in table.read_text()


def test_equal_copies_are_kept_once(results):
    for content in (b"first\n", b"second\n", b"first\r\n", b"second\n"):
        (results.path / "plot.csv").write_bytes(content)
        results.write_file("plot.csv", "generated")
    kept = {name: (results.path / name).read_text() for name in list_renamed(results.path)}
    assert kept == {"plot.kept-1.csv": "first\n", "plot.kept-2.csv": "second\n"}


def test_line_endings_count_in_a_binary_file(results):
    (results.path / "a.bin").write_bytes(b"\0\r\n")
    assert results.write_file("a.bin", b"\0\n").read_bytes() == b"\0\n"
    assert list_renamed(results.path) == {"a.kept-1.bin"}


def test_a_read_only_ledger_stops_no_writer(results):
    (results.path / LEDGER).chmod(0o444)
    if os.access(results.path / LEDGER, os.W_OK):
        pytest.skip("root can write to a read-only file")
    assert results.write_file("a.txt", "new").read_text() == "new"
