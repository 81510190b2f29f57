"""Programs written against the released version go on working, by the old paths too."""

import ast
import sys
from importlib import import_module
from pathlib import Path

import pytest
from support.doc_pages import ROOT, blocks

from capray._compat import imports as _old_names
from capray._compat.constants import VALUES
from capray.policies import load

RELEASED = blocks(Path(__file__).with_name("released.md"))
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
def test_what_was_imported_is_there(line):
    run(line)


def test_an_old_path_is_the_new_module_itself():
    assert import_module("capray.cluster") is import_module("capray.engines.interactive_cluster")


def test_a_module_that_no_loader_of_ours_has_seen_answers_too(monkeypatch):
    """Compiled modules load one another by themselves."""
    transport, last = map(
        import_module, ("capray.simulation.net.transport", "capray.simulation.windowed")
    )
    monkeypatch.delitem(vars(transport), "__getattr__")
    monkeypatch.setattr("capray.simulation.windowed", last)  # put back at the end, as this:
    monkeypatch.delitem(sys.modules, "capray.simulation.windowed")
    import_module("capray.simulation.windowed")
    assert transport.Lanes is transport.Transport


@pytest.mark.parametrize(
    "text", [text for text in PROGRAMS if text != BY_HAND], ids=lambda text: text.split()[1]
)
def test_a_released_program_runs(text, own_policy):
    names = run(text)
    if "Cluster" in names:
        assert names["cluster"].data("x") == dict.fromkeys(range(5), 2)


def test_the_trial_by_hand_of_today_is_the_released_one_by_its_new_paths():
    (today,) = [
        one.text for one in blocks(ROOT / "docs" / "results.md") if one.language == "python"
    ]
    assert without_imports(today) == without_imports(BY_HAND)
    for line in ast.parse(today).body:
        if isinstance(line, ast.ImportFrom):
            run(ast.unparse(line))


def without_imports(text: str) -> list[str]:
    """A program's statements but for its imports."""
    return [ast.dump(one) for one in ast.parse(text).body if not isinstance(one, ast.ImportFrom)]


@pytest.mark.parametrize("module", sorted({*_old_names.RENAMED, *_old_names.GIVEN_AWAY}))
def test_a_definition_answers_to_its_old_name_and_its_module_is_as_python_loads_it(module):
    there = import_module(module)
    for old, new in _old_names.RENAMED.get(module, {}).items():
        assert getattr(there, old) is getattr(there, new)
    for other in _old_names.GIVEN_AWAY.get(module, "").split():
        name = next(one for one in vars(import_module(other)) if one[0] != "_")
        assert getattr(there, name) is not None
    assert there.__loader__ is there.__spec__.loader is not None
    assert not isinstance(there.__loader__, _old_names.Loader)
    with pytest.raises(AttributeError, match="no_such_name"):
        there.no_such_name  # noqa: B018


def test_a_constant_that_is_gone_has_the_value_that_it_had():
    assert run("from capray.studies.partial.trials import BETWEEN")["BETWEEN"] == " | "
    for module, values in VALUES.items():
        there = import_module(module)
        assert {name: getattr(there, name) for name in values} == values, module
