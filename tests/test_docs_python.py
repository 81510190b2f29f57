"""docs/python.md: a researcher's first hour, every block run in its order, as she would."""

import os
import subprocess
import sys
from pathlib import Path

from support.doc_pages import ROOT, blocks

import capray

PAGE = ROOT / "docs" / "python.md"


def shell(text: str) -> str:
    """What bash answers, with this environment's commands first on its path."""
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


def test_the_first_hour_runs_as_it_stands(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(str(tmp_path))  # as in a notebook
    hers, told, answer = {}, 0, ""
    for language, file, text in blocks(PAGE):
        if file:
            Path(file).write_text(text)
        elif language == "python":
            try:
                exec(compile(text, PAGE.name, "exec"), hers)  # noqa: S102 (a reader runs it too)
            except capray.InputError as error:  # as the page says
                assert "save_figures" in text and "capray[png]" in str(error)
            printed = capsys.readouterr().out.splitlines()
            said = [line.partition("  # ")[2] for line in text.splitlines() if "print(" in line]
            told += sum(remark.startswith(line) for line, remark in zip(printed, said) if remark)
        elif language == "sh":
            answer = shell(text)
    assert told == 7, "the page says what is printed"
    assert hers["frame"].columns[5:] == ["availability_during", "stale_share_ordered"]
    assert len(hers["frame"]) == 12 and len(hers["points"]) == 4
    assert Path("mine.html").exists() and Path("trial.html").exists()
    assert Path("results/mine/figures/headline.csv").read_text().count("\n") > 2
    assert "equal" in answer and hers["digest"] in answer
