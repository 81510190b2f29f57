"""A study in a file of one's own: the one of docs/python.md, run as it stands there."""

import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from generators.doc_pages import ROOT, code_blocks

pytestmark = pytest.mark.extended

PAGE = ROOT / "docs" / "python.md"
Typed = Callable[..., tuple[int, str]]
(STUDY,) = [one.text for one in code_blocks(PAGE) if one.file == "mine.py"]


def capray(folder: Path, *words: str, path: str = "") -> subprocess.CompletedProcess[str]:
    """What capray answers in a folder."""
    return subprocess.run(
        [sys.executable, "-P", "-m", "capray", *words],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": f"{path}{os.pathsep}{ROOT}".strip(os.pathsep)},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.ray
def test_the_documented_custom_study_runs_and_reproduces_from_its_saved_sources(
    tmp_path: Path, run_in_folder: Typed
) -> None:
    (tmp_path / "mine.py").write_text(STUDY)
    asked = ("--seeds", "1", "--engine", "local", "--json", "--out", "results/mine")
    done = capray(tmp_path, "experiment", "./mine.py", *asked)
    assert done.returncode == 0, done.stderr
    found = {one["simulated"] for one in map(json.loads, done.stdout.splitlines())}
    assert len(found) == 4 and all(2 < slowest < 100 for slowest in found)
    results = tmp_path / "results" / "mine"
    assert "every node of 7" in (results / "report.html").read_text()
    # elsewhere, with what the results carry; with CAPRAY_FULL=1 as a Ray task
    (tmp_path / "mine.py").unlink()
    engine = "tasks" if os.environ.get("CAPRAY_FULL") else "local"
    again = ("reproduce", str(results), "--engine", engine)
    assert "PYTHONPATH" in run_in_folder(tmp_path, *again)[1]
    done = capray(tmp_path, *again, path=str(results / "sources"))
    assert done.returncode == 0 and "equal" in done.stdout, done.stderr


@pytest.mark.parametrize(
    ("there", "wrong", "said"),
    [
        ("import capray", "import capray, 3", "SyntaxError: "),
        ("capray.Variant(", "capray.Variante(", "AttributeError: "),
        ('row["slowest_us"] for', 'row["slowest"] for', "KeyError: 'slowest'"),
        ("op.complete - op.invoke", "op.complete - op.asked", "AttributeError: "),
        ("scale=0.001", "scale=capray.json.loads('{')", "AttributeError: "),
    ],
)
def test_an_error_in_a_custom_study_is_reported_with_its_file_and_line(
    there: str, wrong: str, said: str, tmp_path: Path, run_in_folder: Typed
) -> None:
    text = STUDY.replace(there, wrong, 1)
    (tmp_path / "mine.py").write_text(text)
    line = 1 + text[: text.index(wrong)].count("\n")
    asked = ("experiment", "./mine.py", "--seeds", "1", "--engine", "local")
    status, answer = run_in_folder(tmp_path, *asked)
    last = answer.splitlines()[-1]
    assert status and said in last and f"mine.py:{line}" in last, answer


def test_a_missing_or_invalid_study_file_is_rejected_with_exit_code_2(
    tmp_path: Path, run_in_folder: Typed
) -> None:
    (tmp_path / "json.py").write_text(STUDY)
    (tmp_path / "other.py").write_text("")
    for name, said in (
        ("json", "a name that no other module has"),
        ("other", "a value STUDY"),
        ("nowhere", "'./nowhere.py' is not accepted; it takes an existing file"),
    ):
        status, answer = run_in_folder(tmp_path, "experiment", f"./{name}.py")
        assert status == 2 and said in answer, answer


def test_a_custom_study_may_define_rows_without_an_answers_function(
    tmp_path: Path, run_in_folder: Typed
) -> None:
    text = STUDY.replace(", answers=answers", "")
    (tmp_path / "mine.py").write_text(text.replace('name="mine",', 'name="mine", seeds=1,'))
    status, answer = run_in_folder(tmp_path, "experiment", "./mine.py", "--engine", "local")
    assert not status, answer
    rows = (tmp_path / "results" / "mine" / "trials.jsonl").read_text().splitlines()
    assert all("slowest_us" in row and "latency" not in row for row in rows)


def test_a_page_function_that_returns_the_wrong_type_is_rejected(
    tmp_path: Path, run_in_folder: Typed
) -> None:
    page = "page=lambda sweep, rows, answers: 'a page'"
    (tmp_path / "mine.py").write_text(STUDY.replace("answers=answers", f"answers=answers, {page}"))
    asked = ("experiment", "./mine.py", "--seeds", "1", "--engine", "local")
    status, answer = run_in_folder(tmp_path, *asked)
    assert status == 2 and "'a page', but it must return a Page" in answer.splitlines()[-1]
