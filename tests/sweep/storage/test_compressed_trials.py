"""A results directory works as before after `gzip trials.jsonl`."""

import shutil
import subprocess

import pytest
from msgspec.structs import replace
from support.command_line import run_cli
from support.tiny_sweep import TINY_SWEEP

from capray import Results, run_sweep
from capray.errors import InputError
from capray.sweep.storage import trials_file


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    return run_sweep(TINY_SWEEP, tmp_path_factory.mktemp("plain") / "results", "local")


def compressed_copy(results, folder, end=None):
    """Copy results, and compress their trials up to the byte `end`."""
    copy = Results(shutil.copytree(results.path, folder / "copy"))
    copy.trials_path.write_bytes(copy.trials_path.read_bytes()[:end])
    subprocess.run(["gzip", copy.trials_path], check=True)
    return copy


def trial_files(results):
    return [path.name for path in results.path.glob("trials.*")]


def test_compressed_trials_give_the_same_rows(plain, tmp_path):
    copy = compressed_copy(plain, tmp_path)
    assert copy.rows() == plain.rows()
    assert copy.frame().equals(plain.frame())


@pytest.mark.repeats
@pytest.mark.parametrize("command", ["reproduce {0}", "compare {0} {1}", "report {0}"])
def test_commands_read_compressed_trials(plain, tmp_path, monkeypatch, capsys, command):
    copy = compressed_copy(plain, tmp_path)
    assert run_cli(monkeypatch, capsys, *command.format(copy.path, plain.path).split())[0] == 0
    assert trial_files(copy) == ["trials.jsonl.gz"]


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("end", "fresh", "file"),
    [(None, False, "trials.jsonl.gz"), (-100, False, "trials.jsonl"), (None, True, "trials.jsonl")],
    ids=["complete", "interrupted", "fresh"],
)
def test_a_sweep_leaves_a_plain_file_only_if_it_writes(plain, tmp_path, end, fresh, file):
    copy = compressed_copy(plain, tmp_path, end)
    finished = run_sweep(TINY_SWEEP, copy.path, "local", fresh=fresh)
    digest, rows = finished.digest(), finished.ordered()
    assert digest == plain.manifest()["digest"]
    assert len(list(rows)) == 8
    assert trial_files(copy) == [file]


def test_further_seeds_keep_the_compressed_trials(plain, tmp_path):
    copy = compressed_copy(plain, tmp_path)
    rows = run_sweep(replace(TINY_SWEEP, seeds=3), copy.path, "local").rows()
    assert len(rows) == 12
    assert [row for row in rows if row["seed"] < 2] == plain.rows()


def test_a_truncated_file_is_refused_even_after_it_was_read_whole(plain, tmp_path):
    copy = compressed_copy(plain, tmp_path)
    copy.rows()
    file = copy.path / "trials.jsonl.gz"
    file.write_bytes(file.read_bytes()[:-20])
    with pytest.raises(InputError, match=r"gz is missing 1 of the manifest's 8 trials. To restore"):
        copy.rows()


def test_a_sweep_restores_a_truncated_file(plain, tmp_path):
    copy = compressed_copy(plain, tmp_path)
    file = copy.path / "trials.jsonl.gz"
    file.write_bytes(file.read_bytes()[: file.stat().st_size * 3 // 4])
    assert not copy.complete()
    run_sweep(TINY_SWEEP, copy.path, "local")
    assert copy.rows() == plain.rows()
    assert copy.manifest() == plain.manifest()
    assert trial_files(copy) == ["trials.jsonl"]


def test_a_file_with_a_wrong_checksum_is_refused(plain, tmp_path):
    copy = compressed_copy(plain, tmp_path)
    file = copy.path / "trials.jsonl.gz"
    file.write_bytes(file.read_bytes()[:-8] + bytes(8))
    with pytest.raises(InputError, match="an undamaged gzip file"):
        copy.rows()


def test_a_file_above_the_limit_is_refused(plain, tmp_path, monkeypatch):
    monkeypatch.setattr(trials_file, "MOST_DECOMPRESSED_MB", 0)
    with pytest.raises(InputError, match="run gunzip"):
        compressed_copy(plain, tmp_path).rows()
