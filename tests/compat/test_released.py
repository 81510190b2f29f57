"""Programs written against the released version go on working, by the old paths too."""

import ast
import sys
from pathlib import Path

import pytest
from generators.doc_pages import ROOT, code_blocks

from capray.policies import load

RELEASED = code_blocks(Path(__file__).with_name("released.md"))
FILES = {one.file: one.text for one in RELEASED if one.file}
PROGRAMS = [one.text for one in RELEASED if not one.file]
(BY_HAND,) = [text for text in PROGRAMS if text.startswith("import ray")]


def run(text: str) -> dict[str, object]:
    """Run a program as its reader would; returns its names."""
    names: dict[str, object] = {"__name__": "__main__"}
    exec(compile(text, "released.md", "exec"), names)  # noqa: S102
    return names


@pytest.fixture
def own_policy(tmp_path, monkeypatch):
    """The policy of the released guide, in place of today's."""
    (tmp_path / "own_policy.py").write_text(FILES["own_policy.py"])
    monkeypatch.syspath_prepend(str(tmp_path))
    monkeypatch.delitem(sys.modules, "own_policy", raising=False)
    load.cache_clear()
    yield
    sys.modules.pop("own_policy", None)
    load.cache_clear()


@pytest.mark.parametrize("line", [ast.unparse(one) for one in ast.parse(FILES["imports.py"]).body])
def test_every_import_of_the_released_version_still_works(line):
    run(line)


@pytest.mark.repeats
@pytest.mark.parametrize(
    "text", [text for text in PROGRAMS if text != BY_HAND], ids=lambda text: text.split()[1]
)
def test_programs_written_for_the_released_version_still_run(text, own_policy):
    names = run(text)
    if "Cluster" in names:
        assert names["cluster"].data("x") == dict.fromkeys(range(5), 2)


def test_the_documented_ray_example_differs_from_the_released_version_only_in_imports():
    (today,) = [
        one.text
        for one in code_blocks(ROOT / "docs" / "ray-cluster.md")
        if one.language == "python"
    ]
    assert without_imports(today) == without_imports(BY_HAND)
    for line in ast.parse(today).body:
        if isinstance(line, ast.ImportFrom):
            run(ast.unparse(line))


def without_imports(text: str) -> list[str]:
    """A program's statements but for its imports."""
    return [ast.dump(one) for one in ast.parse(text).body if not isinstance(one, ast.ImportFrom)]
