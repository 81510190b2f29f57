"""The files of a results directory beside links, open files and a kill, and the order of the trials."""

import errno
import os
import signal
import subprocess
import sys

import pytest
from msgspec.structs import replace
from support.command_line import run_cli
from support.tiny_sweep import TINY_SWEEP

import capray

SWEEP = replace(TINY_SWEEP, after_us=200_000, variants=TINY_SWEEP.variants[:1])
GROWN = replace(SWEEP, seeds=3)


def run(sweep, out, **options):
    return capray.run_sweep(sweep, out, engine="local", **options)


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_a_grown_sweep_has_the_same_file_as_a_new_one_and_earlier_rows_stay_right(tmp_path):
    earlier = run(SWEEP, tmp_path / "grown").ordered()
    expected = list(earlier)
    grown = run(GROWN, tmp_path / "grown")
    backwards = replace(GROWN, grids=(capray.Grid(nodes=(3,), durations=("2s", "0s")),))
    new = run(backwards, tmp_path / "new")
    assert grown.trials_path.read_bytes() == new.trials_path.read_bytes()
    assert grown.rows() == list(grown.ordered())
    assert list(earlier) == expected
    assert earlier[-1] == expected[-1]
    assert earlier.frame()["key"].to_list() == [row["key"] for row in expected]


@pytest.mark.extended
def test_a_kill_during_the_sorting_loses_no_row(tmp_path):
    program = """
import os, sys, capray, msgspec
def kill(event, arguments):
    if event == "os.rename" and str(arguments[1]).endswith("trials.jsonl"):
        os.kill(os.getpid(), 9)
sys.addaudithook(kill)
capray.run_sweep(msgspec.convert(capray.Results("whole").manifest()["spec"], capray.Sweep), "killed", "local")
"""
    whole = run(SWEEP, tmp_path / "whole")
    killed = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=False)
    assert killed.returncode == -signal.SIGKILL
    assert list(capray.Results(tmp_path / "killed").ordered()) == whole.rows()
    resumed = run(SWEEP, tmp_path / "killed")
    assert resumed.trials_path.read_bytes() == whole.trials_path.read_bytes()
    assert not list(resumed.path.glob("*.part"))


@pytest.mark.extended
@pytest.mark.parametrize("fresh", [False, True])
@pytest.mark.parametrize("links_folders", [False, True])
def test_writing_and_deleting_never_follow_a_link(
    tmp_path, monkeypatch, capsys, fresh, links_folders
):
    out = tmp_path / "out"
    outside = tmp_path / "outside"

    def write_everything(sweep, fresh):
        run(sweep, out, fresh=fresh)
        assert run_cli(monkeypatch, capsys, "report", out, "--figures", "svg")[0] == 0
        assert run_cli(monkeypatch, capsys, "compare", out, out, "--out", out)[0] == 0
        return capray.Results(out).rows()

    write_everything(SWEEP, False)
    for name in (
        "sources/a/b.py",
        "histories/notes",
        "figures/photo.png",
        "failures.jsonl",
        ".lock",
    ):
        (out / name).parent.mkdir(parents=True, exist_ok=True)
        (out / name).write_text("mine")
    out.rename(outside)
    before = contents(outside)
    for path in outside.iterdir() if links_folders else before:
        link = out / path.relative_to(outside)
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(path)
    assert write_everything(GROWN, fresh) == run(GROWN, tmp_path / "plain").rows()
    assert contents(outside) == before


def test_the_directory_that_the_user_typed_may_be_a_link(tmp_path):
    (tmp_path / "disk").mkdir()
    (tmp_path / "out").symlink_to("disk")
    run(SWEEP, tmp_path / "out")
    assert capray.Results(tmp_path / "disk").complete()


def hold_open(monkeypatch, held):
    """Refuse to rename or replace the file `held`, as Windows does while a program has it open."""
    move = os.replace

    def move_unless_open(source, target):
        if held in (source, target):
            raise PermissionError(errno.EACCES, "Sharing violation", str(source), None, str(target))
        move(source, target)

    monkeypatch.setattr(os, "rename", move_unless_open)
    monkeypatch.setattr(os, "replace", move_unless_open)


@pytest.mark.parametrize("name", ["table.csv", "trials.jsonl", "manifest.json"])
def test_fresh_names_an_open_file_and_deletes_nothing(tmp_path, monkeypatch, name):
    run(SWEEP, tmp_path)
    before = contents(tmp_path)
    hold_open(monkeypatch, tmp_path / name)
    with pytest.raises(capray.InputError, match=f"{name}.*has it open.*nothing was deleted"):
        run(GROWN, tmp_path, fresh=True)
    assert contents(tmp_path) == before


@pytest.mark.parametrize("name", ["table.csv", "trials.jsonl"])
def test_a_sweep_that_ends_while_a_file_is_open_keeps_its_trials(tmp_path, monkeypatch, name):
    run(SWEEP, tmp_path)
    with monkeypatch.context() as patch:
        hold_open(patch, tmp_path / name)
        with pytest.raises(capray.InputError, match=f"{tmp_path / name}.*trials are kept"):
            run(GROWN, tmp_path)
    assert len(capray.Results(tmp_path).rows()) == 6
    assert len(run(GROWN, tmp_path).frame()) == 6
    assert len((tmp_path / "table.csv").read_text().splitlines()) == 7
