"""A copy of a script runs in an empty folder, and an edit of one of its constants takes effect.

A copy must give the script's result in `results/ci-NAME`. For a script without that directory,
`stored_answers.json` has the digest and the answers of a smaller run. These tests take long, so they
run only if CAPRAY_COPIES names an engine. `.ci/run scripts` runs them against the installed package.

    CAPRAY_COPIES=local python -m pytest tests/experiments/test_script_copies.py

After a deliberate change, this command rewrites that file for the named scripts, or for all:

    python tests/experiments/test_script_copies.py [NAME ...]
"""

import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

import capray
from capray.commands import experiment
from capray.commands.experiment import parse_request
from capray.common.import_guard import is_results_directory
from capray.experiments import public_scripts
from capray.reports.study_page import as_plain_text
from capray.sweep.study_framework.scripts import scripts
from capray.sweep.study_framework.study import read_study_results

pytestmark = [pytest.mark.extended, pytest.mark.timeout(1800)]

RESULTS = Path(__file__).parents[2] / "results"
ENGINE = os.environ.get("CAPRAY_COPIES")
SIMULATED = sorted(scripts().keys() - {"differential", "real_cluster_size"})
WITH_CUSTOM_METRICS = [
    name for name, path in public_scripts().items() if "measures=" in path.read_text("utf-8")
]
STORED_RESULTS = {
    name: path for name in SIMULATED if (path := RESULTS / f"ci-{name.replace('_', '-')}").exists()
}
WITHOUT_RESULT = [name for name in SIMULATED if name not in STORED_RESULTS]
STORED_ANSWERS = Path(__file__).with_name("stored_answers.json")
HOW_TO_STORE = "if that is meant, run `python tests/experiments/test_script_copies.py {}`"
SMALL_RUN = ["--scale=ci", "--seeds=1", "--engine=local", "--json"]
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
        'WORKLOAD = {"rate": 20, "keys": 5}',
        'WORKLOAD = {"rate": 2, "keys": 5}',
        "workload.rate (20 and 2).",
    ),
    "cassandra_repair": (
        "--ablation --policy nothing --durations 20s",
        '"keys": 60',
        '"keys": 3',
        "workload.keys (60 and 3).",
    ),
}

only_on_request = pytest.mark.skipif(not ENGINE, reason="takes minutes: CAPRAY_COPIES=local")


def python(folder, *arguments, exit_codes=(0,)):
    """Run Python in `folder`, and return its standard output."""
    command = [sys.executable, *map(str, arguments)]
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


def round_number(text):
    """Keep six digits of a number, because the last ones can depend on the version of Python."""
    return f"{round(float(text), 9):.6g}"


def summarize_run(directory, printed):
    """Return what is stored of a script that wrote `directory`, and `printed` with `--json`.

    A study with a report of its own prints up to hundreds of answers, so their digest is stored. Any
    other script prints all metrics, which would change with each new metric, so the answer and the
    table of its report are stored instead.
    """
    # pbs_staleness.py stores no trials, so only its answers count.
    summary = {"digest": digest(directory)} if is_results_directory(directory) else {}
    if (file := directory / "script-answer.json").exists():
        answer = json.loads(file.read_text(encoding="utf-8"))
        table = [" | ".join(row) for row in answer["table"]]
        return summary | {"answer": answer["text"].splitlines(), "table": table}
    answers = [json.loads(line, parse_float=round_number) for line in printed.splitlines()]
    hashed = hashlib.blake2b(json.dumps(answers).encode(), digest_size=16)
    return summary | {"answers": len(answers), "digest_of_answers": hashed.hexdigest()}


def read_study_page(directory):
    """Return the text and the table that a built-in study with a report of its own prints."""
    if (directory / "script-answer.json").exists() or not is_results_directory(directory):
        return {}
    page = read_study_results(directory).page
    text = [as_plain_text(part) for part in page.answer.split("<br>")]
    return {"answer": text, "table": [" | ".join(row) for row in page.table]}


def load_answers():
    return json.loads(STORED_ANSWERS.read_text(encoding="utf-8"))


def store_answers(name):
    """Run a script, and replace its entry in `STORED_ANSWERS`."""
    with tempfile.TemporaryDirectory() as folder:
        printed = python(folder, "-m", "capray", "experiment", name, *SMALL_RUN, "--out=out")
        summary = summarize_run(Path(folder, "out"), printed) | read_study_page(Path(folder, "out"))
    old = load_answers()
    new = {
        it: entry for it, entry in sorted({**old, name: summary}.items()) if it in WITHOUT_RESULT
    }
    STORED_ANSWERS.write_text(json.dumps(new, indent=1) + "\n", encoding="utf-8")
    print(f"{name}: {'unchanged' if old.get(name) == summary else 'changed'}")


def run_original_on_trials_of_copy(name, folder):
    """Let the original script resume the trials in `folder`/out, and return what it prints.

    A sweep resumes only results of the same specification, so this also compares the two plans.
    """
    manifest = capray.Results(folder / "out").manifest()
    if manifest["spec"].get("study"):
        manifest["spec"]["study"] = name
        del manifest["sources"]["mine.py"]
    directory = folder / "original/out"
    directory.mkdir(parents=True)
    (directory / "manifest.json").write_text(json.dumps(manifest), encoding="utf-8")
    shutil.copy(folder / "out/trials.jsonl", directory)
    printed = python(directory.parent, "-m", "capray", "experiment", name, *SMALL_RUN, "--out=out")
    assert not (directory / "ran_on.jsonl").exists(), "the original has simulated further trials"
    return printed


@pytest.mark.ray
@only_on_request
@pytest.mark.parametrize("name", STORED_RESULTS)
def test_a_copy_gives_the_stored_result(name, tmp_path):
    copy_script(name, tmp_path)
    options = ["--scale=ci", f"--engine={ENGINE}"]
    python(tmp_path, "mine.py", *options, "--out=out")
    stored = STORED_RESULTS[name]
    assert digest(tmp_path / "out") == digest(stored), (
        f"if that is meant, run the command in results/{stored.name}/manifest.json with --fresh"
    )


@only_on_request
@pytest.mark.parametrize("name", WITHOUT_RESULT)
def test_a_copy_gives_the_stored_answers_and_the_output_of_the_original(name, tmp_path):
    copy_script(name, tmp_path)
    printed = python(tmp_path, "mine.py", *SMALL_RUN, "--out=out")
    summary = summarize_run(tmp_path / "out", printed)
    if not is_results_directory(tmp_path / "out"):
        assert summary == load_answers().get(name), HOW_TO_STORE.format(name)
        return
    original = run_original_on_trials_of_copy(name, tmp_path)
    page = read_study_page(tmp_path / "original/out")
    assert summary | page == load_answers().get(name), HOW_TO_STORE.format(name)
    assert original.splitlines() == printed.splitlines()
    assert summarize_run(tmp_path / "original/out", original) == summary


@pytest.mark.ray
@only_on_request
@pytest.mark.parametrize("name", WITH_CUSTOM_METRICS)
def test_a_custom_metric_gives_the_stored_digest_on_actors_without_pythonpath(name, tmp_path):
    copy_script(name, tmp_path)
    python(tmp_path, "mine.py", *SMALL_RUN, "--out=out")
    assert capray.Results(tmp_path / "out").manifest()["custom_columns"]
    (tmp_path / "mine.py").unlink()
    shutil.rmtree(tmp_path / "out/sources")
    printed = python(tmp_path, "-m", "capray", "reproduce", "out", "--engine=actors", "--json")
    assert json.loads(printed)["digest_now"] == digest(tmp_path / "out")


def test_exactly_the_scripts_without_a_stored_result_have_stored_answers():
    assert list(load_answers()) == WITHOUT_RESULT, HOW_TO_STORE.format("[NAME ...]")


@pytest.mark.parametrize("name", EDITS)
def test_an_edited_constant_changes_the_values_and_their_comparison_is_true(name, tmp_path):
    selection, old, new, changed = EDITS[name]
    options = [*SMALL_RUN, *selection.split()]
    original = python(tmp_path, "-m", "capray", "experiment", name, *options, "--out=a")
    copy_script(name, tmp_path, old, new)
    edited = python(tmp_path, "mine.py", *options, "--out=b")
    assert original != edited
    assert digest(tmp_path / "a") != digest(tmp_path / "b")
    compared = python(tmp_path, "-m", "capray", "compare", "a", "b", exit_codes=(0, 1))
    assert f" {changed} " in " ".join(compared.split())
    assert "no partition" not in compared
    assert "Whether writes were lost is unknown" not in compared


@pytest.mark.parametrize(("edit", "study"), [("", "real_locks"), ("# Mine.\n", "real_locks:STUDY")])
def test_a_file_with_a_scripts_name_is_the_built_in_study_only_if_it_is_unchanged(
    edit, study, tmp_path
):
    (tmp_path / "real_locks.py").write_bytes(scripts()["real_locks"].read_bytes() + edit.encode())
    options = ["--seeds=1", "--engine=local", "--policy=etcd"]
    python(tmp_path, "real_locks.py", *options, "--out=out")
    assert capray.Results(tmp_path / "out").manifest()["spec"]["study"] == study


@pytest.mark.parametrize("name", ["real_mysql", "production_latency", "pbs_staleness"])
def test_a_refusal_names_the_file_to_copy(name, tmp_path):
    command = [sys.executable, "-m", "capray", "experiment", name, "--partition", "isolate"]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert ended.returncode == 2
    assert ended.stderr.strip().endswith(f"edit a copy of {scripts()[name].resolve()}")


def test_a_refusal_names_the_script_of_a_study_that_another_program_starts():
    with pytest.raises(capray.InputError, match=r"edit a copy of .*validation.real_mysql\.py$"):
        parse_request("real_mysql", ["--set", "promote_after=3s"])


def test_a_syntax_error_in_one_script_leaves_the_others_in_the_list(tmp_path, monkeypatch):
    (tmp_path / "broken.py").write_text("NODES = (")
    (tmp_path / "whole.py").write_text('"""Does it work?"""')
    monkeypatch.setattr("capray.experiments.__path__", [str(tmp_path)])
    listed = experiment.questions()
    assert listed == {
        "broken": "The script has a syntax error in line 1.",
        "whole": "Does it work?",
    }


if __name__ == "__main__":
    names = sys.argv[1:] or WITHOUT_RESULT
    if unknown := [name for name in names if name not in WITHOUT_RESULT]:
        accepted = ", ".join(WITHOUT_RESULT)
        print(f"script: {unknown[0]!r} is not accepted; it takes {accepted}", file=sys.stderr)
        sys.exit(2)
    for name in names:
        store_answers(name)
