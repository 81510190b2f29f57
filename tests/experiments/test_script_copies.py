"""A copy of a script runs in an empty folder, and an edit of one of its constants takes effect.

The test of all copies takes long, so it runs only if CAPRAY_COPIES names an engine. `.ci/run reproduce`
runs it against the installed package.

    CAPRAY_COPIES=local python -m pytest tests/experiments/test_script_copies.py
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import capray
from capray.commands import experiment
from capray.commands.experiment import parse_request
from capray.sweep.study_framework import scripts as script_files
from capray.sweep.study_framework.scripts import scripts

pytestmark = [pytest.mark.extended, pytest.mark.timeout(1800)]

RESULTS = Path(__file__).parents[2] / "results"
ENGINE = os.environ.get("CAPRAY_COPIES")
SIMULATED = sorted(scripts().keys() - {"differential"})  # That script needs real servers.
# The options with which a stored result was computed, apart from its scale.
STORED_OPTIONS = {"raft_elections": ["--trials", "200", "--splits"]}
# For each script, the options that select few trials, a constant before and after its edit, and
# the words in which the comparison names the change.
EDITS = {
    "mysql": (
        "--policy Asynchronous",
        '"promote_after": "15s"',
        '"promote_after": "3s"',
        "promote_after (15s and 3s).",
    ),
    "postgres_failover": (
        "--policy Patroni,repmgr --durations 40s",
        'PARTITION = "0|1,2"',
        'PARTITION = "0,1|2"',
        "shape (0|1,2 and 0,1|2).",
    ),
    "zookeeper_minority": (
        "--tick-time 1s --sync-limit 2 --variant follower_cut",
        "WORKLOAD: dict[str, Any] = {}",
        'WORKLOAD: dict[str, Any] = {"rate": 2}',
        "workload.rate (20 and 2).",
    ),
    "repair_ablation": (
        "--policy nothing --durations 20s",
        '"keys": 60',
        '"keys": 3',
        "workload.keys (60 and 3).",
    ),
}


def python(folder, *arguments, exit_codes=(0,)):
    """Run Python in `folder`, and return its standard output."""
    command = [sys.executable, "-B", *map(str, arguments)]
    ended = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert ended.returncode in exit_codes, ended.stderr
    return ended.stdout


def copy_script(name, folder, old="", new=""):
    """Copy a script to mine.py in `folder`, with `new` in place of `old`."""
    source = scripts()[name].read_text(encoding="utf-8")
    assert not old or source.count(old) == 1
    (folder / "mine.py").write_text(source.replace(old, new), encoding="utf-8")


def digest(directory):
    return capray.Results(directory).manifest()["digest"]


@pytest.mark.ray
@pytest.mark.skipif(not ENGINE, reason="takes several minutes: CAPRAY_COPIES=local")
@pytest.mark.parametrize("name", SIMULATED)
def test_a_copy_gives_the_values_of_the_original(name, tmp_path):
    copy_script(name, tmp_path)
    stored = RESULTS / f"ci-{name.replace('_', '-')}"
    if stored.exists():
        options = ["--scale=ci", f"--engine={ENGINE}", *STORED_OPTIONS.get(name, ())]
        python(tmp_path, "mine.py", *options, "--out=copy")
        assert digest(tmp_path / "copy") == digest(stored)
        return
    options = ["--scale=ci", "--seeds=1", "--engine=local", "--json"]
    copied = python(tmp_path, "mine.py", *options, "--out=copy")
    original = python(tmp_path, "-m", "capray", "experiment", name, *options, "--out=original")
    assert digest(tmp_path / "copy") == digest(tmp_path / "original")
    assert copied.replace("copy", "original") == original.replace("copy", "original")


@pytest.mark.parametrize("name", EDITS)
def test_an_edited_constant_changes_the_values_and_their_comparison_is_true(name, tmp_path):
    selection, old, new, changed = EDITS[name]
    options = ["--scale=ci", "--seeds=1", "--engine=local", "--json", *selection.split()]
    original = python(tmp_path, "-m", "capray", "experiment", name, *options, "--out=a")
    copy_script(name, tmp_path, old, new)
    edited = python(tmp_path, "mine.py", *options, "--out=b")
    before, after = (
        [json.loads(line)["simulated"] for line in text.splitlines()] for text in (original, edited)
    )
    assert before != after
    studies = [capray.Results(tmp_path / it).manifest()["spec"]["study"] for it in "ab"]
    assert studies == [name, "mine:STUDY"]
    compared = python(tmp_path, "-m", "capray", "compare", "a", "b", exit_codes=(0, 1))
    assert f" {changed} " in " ".join(compared.split())
    assert "no partition" not in compared
    assert "Whether writes were lost is unknown" not in compared


@pytest.mark.parametrize(("edit", "study"), [("", "kafka"), ("# Mine.\n", "kafka:STUDY")])
def test_a_file_with_a_scripts_name_is_the_built_in_study_only_if_it_is_unchanged(
    edit, study, tmp_path
):
    (tmp_path / "kafka.py").write_bytes(scripts()["kafka"].read_bytes() + edit.encode())
    options = ["--seeds=1", "--engine=local", "--policy=acks=all, min.insync.replicas=2"]
    python(tmp_path, "kafka.py", *options, "--out=out")
    assert capray.Results(tmp_path / "out").manifest()["spec"]["study"] == study


@pytest.mark.parametrize("name", ["mysql", "production_latency", "pbs_staleness"])
def test_a_refusal_names_the_file_to_copy(name, tmp_path):
    command = [sys.executable, "-m", "capray", "experiment", name, "--partition", "isolate"]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert ended.returncode == 2
    assert ended.stderr.strip().endswith(f"edit a copy of {scripts()[name].resolve()}")


def test_a_refusal_names_the_script_of_a_study_that_another_program_starts():
    with pytest.raises(capray.InputError, match=r"edit a copy of .*experiments.mysql\.py$"):
        parse_request("mysql", ["--set", "promote_after=3s"])


def test_a_syntax_error_in_one_script_leaves_the_others_in_the_list(tmp_path, monkeypatch):
    (tmp_path / "broken.py").write_text("NODES = (")
    (tmp_path / "whole.py").write_text('"""Does it work?"""')
    monkeypatch.setattr(script_files, "PLACES", (tmp_path,))
    listed = experiment.questions()
    assert listed == {
        "broken": "The script has a syntax error in line 1.",
        "whole": "Does it work?",
    }
