"""docs/contributing.md: the parts that it shows are what their folders take."""

from __future__ import annotations

from pathlib import Path

from pages import ROOT, blocks
from test_cli import call
from test_layers import MAY_IMPORT, imports

from capray.scenario import shapes
from capray.scenario.shapes import SHAPES

CODE = [one for one in blocks(ROOT / "docs" / "contributing.md") if one.language == "python"]


def test_the_study_runs_and_imports_what_its_folder_may(
    tmp_path: Path, monkeypatch, capsys
) -> None:
    monkeypatch.chdir(tmp_path)
    (text,) = [one.text for one in CODE if one.file == "larger.py"]
    Path("larger.py").write_text(text)
    ours = {name.split(".")[1] for name in imports(Path("larger.py")) if name.startswith("capray")}
    assert ours and ours <= {"studies", *MAY_IMPORT["studies"].split()}
    options = ("--scale", "ci", "--seeds", "1", "--engine", "local")
    status, answer, _ = call(monkeypatch, capsys, "experiment", "./larger.py", *options)
    assert status == 0 and "\n2 trials, digest " in answer


def test_the_shape_cuts_as_it_says() -> None:
    (text,) = [one.text for one in CODE if "-> Cut" in one.text]
    names = dict(vars(shapes))
    exec(text, names)  # noqa: S102 (as if it stood in that file)
    assert names["_pairs"](5, 0, ()).groups == ((0, 1), (2, 3), (4,))


def test_the_page_of_faults_names_every_shape() -> None:
    page = (ROOT / "docs" / "faults.md").read_text()
    assert [name for name in SHAPES if f"`{name}`" not in page] == []
