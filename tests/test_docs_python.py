"""Runs the code blocks of the Python guides in order, as a reader would."""

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from generators.doc_pages import ROOT, code_blocks

import capray

pytestmark = pytest.mark.extended


def shell(text: str) -> str:
    """Run `text` in bash with this environment's commands, and return the output."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-e", "-c", text],
        check=False,
        env={**os.environ, "PATH": path, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


class PageRun(NamedTuple):
    """The variables that a page defined, and the output of its last shell block."""

    variables: dict[str, Any]
    shell_output: str
    matching_comments: int  # The number of print calls whose comment begins with their output.


@pytest.fixture
def run_page(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(str(tmp_path))  # A notebook can import from its own directory.

    def run(name: str) -> PageRun:
        variables, matching, output = {}, 0, ""
        for language, file, text in code_blocks(ROOT / "docs" / name):
            if file:
                Path(file).write_text(text)
            elif language == "python":
                try:
                    exec(compile(text, name, "exec"), variables)  # noqa: S102 (a reader runs it too)
                except capray.InputError as error:  # Some figures need the extra.
                    assert "save_figures" in text and ".[png]" in str(error)
                printed = capsys.readouterr().out.splitlines()
                calls = [line for line in text.splitlines() if "print(" in line]
                comments = [line.partition("  # ")[2] for line in calls]
                matching += sum(map(str.startswith, comments, printed))
            elif language == "sh":
                output = shell(text)
        return PageRun(variables, output, matching)

    return run


def test_the_python_tutorial_runs_and_is_reproduced(run_page):
    variables, output, matching_comments = run_page("python.md")
    assert matching_comments == 5
    assert variables["frame"].columns[-2:] == ["availability_during", "lost_writes"]
    assert len(variables["frame"]) == 12
    assert all(Path(name).exists() for name in ("mine.html", "trial.html", "curves.html"))
    assert Path("results/mine/figures/headline.csv").read_text().count("\n") > 2
    assert "equal" in output and variables["digest"] in output


@pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="runs 18 trials: CAPRAY_FULL=1")
def test_getting_started_sweep_gives_the_documented_results(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    page = code_blocks(ROOT / "docs" / "getting-started.md")
    (sweep,) = [block for block in page if block.file]
    Path(sweep.file).write_text(sweep.text)
    shell(next(block.text for block in page if block.text.startswith("capray sweep")))
    exec(next(block.text for block in page if block.language == "python"), {})  # noqa: S102
    assert Path("results/first/report.html").exists() and Path("first.svg").exists()
    lost = Counter()
    for row in capray.Results("results/first").frame("lost_writes").iter_rows(named=True):
        lost[row["label"], row["duration"]] += row["lost_writes"]
    assert lost["unguarded", "2s"] == lost["guarded", "2s"] == 0
    assert 0 < lost["guarded", "20s"] < lost["unguarded", "10s"] < lost["unguarded", "20s"]
