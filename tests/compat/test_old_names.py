"""The module paths and names of released versions still import, and mean what they meant."""

import ast
import pickle
import subprocess
import sys
from importlib import import_module
from unittest import mock

import pytest
from capray.report.pages.first_screen import build_sweep_overview
from generators.doc_pages import PAGES, ROOT, code_blocks

import capray
from capray._compat import imports
from capray._compat.moved_definitions import GIVEN_AWAY
from capray._compat.moved_modules import MOVED
from capray._compat.removed_constants import VALUES
from capray._compat.renamed import RENAMED
from capray._compat.split_modules import SPLIT
from capray.measures.definition import Definition

pytestmark = pytest.mark.extended


def run_python(*arguments):
    """Run a new interpreter, in which no module of capray has been imported yet."""
    done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_an_old_module_path_imports_the_same_module_as_the_current_path():
    assert (
        import_module("capray.cluster").__name__ == "capray.ray_actors.engines.interactive_cluster"
    )
    for old, current in MOVED.items():
        assert import_module(old) is import_module(current), old
        assert import_module(old).__name__ == current


def test_no_old_module_path_shadows_an_existing_file():
    for old in (*MOVED, *SPLIT):
        path = ROOT.joinpath(*old.split("."))
        assert not path.with_suffix(".py").exists() and not (path / "__init__.py").exists(), old


def test_a_renamed_definition_is_the_same_object_under_both_names():
    for path, renamed in RENAMED.items():
        module = import_module(path)
        for old, current in renamed.items():
            assert getattr(module, old) is getattr(module, current), (path, old)


def test_a_module_still_exports_definitions_that_moved_to_other_modules():
    for path, holders in (GIVEN_AWAY | SPLIT).items():
        module = import_module(path)
        for holder in holders:
            names = [name for name in vars(import_module(holder)) if not name.startswith("_")]
            assert names and all(hasattr(module, name) for name in names), (path, holder)
        with pytest.raises(AttributeError, match="no_such_name"):
            _ = module.no_such_name


def test_a_removed_constant_keeps_its_old_value():
    from capray.studies.partial.trials import BETWEEN

    assert BETWEEN == " | "
    for path, values in VALUES.items():
        module = import_module(path)
        assert {name: getattr(module, name) for name in values} == values, path


def test_a_module_keeps_its_ordinary_loader():
    module = import_module("capray.errors")
    assert module.__loader__ is module.__spec__.loader
    assert not isinstance(module.__loader__, imports.OldNamesLoader)


def test_a_compiled_module_that_bypassed_the_finder_gets_its_old_names(monkeypatch):
    transport = import_module("capray.simulation.net.transport")
    monkeypatch.delitem(vars(transport), "Lanes")
    monkeypatch.setattr(transport, "__file__", "transport.cpython-311-x86_64-linux-gnu.so")
    imports.add_old_names_to_compiled_modules()
    assert transport.Lanes is transport.Transport


@pytest.mark.parametrize(
    ("program", "current_name"),
    [
        ("from capray.look import *; found = took", "format_duration"),
        ("from capray import look; found = look.took", "format_duration"),
        ("import capray.checkers; found = capray.checkers.set_reads.settled", "is_satisfiable"),
        ("from capray.sweep.run import Where as found", "EngineConfig"),
        ("from capray.links import Distribution as found", "Distribution"),
        ("from capray.record.foreign.table import Table as found", "ColumnTable"),
    ],
)
def test_each_style_of_import_works_in_a_new_process(program, current_name):
    assert run_python("-c", f"{program}; print(found.__name__)") == current_name


def test_importing_an_old_submodule_does_not_hide_the_function_of_the_same_name():
    program = "import capray.checkers.causal; from capray.checkers import causal as found"
    assert run_python("-c", f"{program}; print(found.__name__)") == "check_causal"


def test_a_patch_under_an_old_name_reaches_the_code_that_calls_the_current_name():
    from capray.errors import duration_us

    with mock.patch("capray.errors.wrong", return_value=KeyError()), pytest.raises(KeyError):
        duration_us("soon", "deadline")
    with pytest.raises(capray.InputError):
        duration_us("soon", "deadline")


def test_a_function_that_uses_a_module_with_old_names_can_be_sent_to_ray():
    cloudpickle = pytest.importorskip("ray.cloudpickle")
    theme = import_module("capray.look")
    assert pickle.loads(cloudpickle.dumps(lambda: theme.took(2_000_000)))() == theme.took(2_000_000)


def test_a_script_runs_under_its_old_path():
    assert "--check" in run_python("-m", "capray.commands.helps", "--help")


def test_a_pickle_that_names_an_old_path_loads():
    loaded = pickle.loads(b"ccapray.measures.observed\nObserved\n.")
    assert loaded.__module__ == "capray.measures.inputs.trial_data"


FIRST_SIX = ("gap", "H", "text", "source", "us", "2026-01-01")
WAS, ALWAYS, LINES = ("pause",), ("gap_us",), {"gap": "gap_us"}


@pytest.mark.parametrize(
    ("positional", "named"),
    [
        ((ALWAYS, LINES, "other", "line"), {"was": WAS}),  # the order of release c73122d
        ((WAS, ALWAYS, LINES, "other", "line"), {}),  # the order of 56f84b6 and e2e06731
        ((ALWAYS, LINES, "other", "line", WAS), {}),
        ((ALWAYS,), {"was": WAS, "lines": LINES, "unless": "other", "line": "line"}),
        ((WAS,), {"always": ALWAYS, "lines": LINES, "unless": "other", "line": "line"}),
    ],
)
def test_a_metric_definition_accepts_the_argument_order_of_any_release(positional, named):
    definition = Definition(*FIRST_SIX, *positional, **named)
    assert tuple(definition) == (*FIRST_SIX, ALWAYS, LINES, "other", "line", WAS, "", False, None)
    assert pickle.loads(pickle.dumps(definition)) == definition


def test_the_seventh_argument_of_a_metric_definition_is_recognised_by_its_content():
    assert Definition(*FIRST_SIX, ALWAYS) == Definition(*FIRST_SIX, always=ALWAYS)
    assert Definition(*FIRST_SIX, WAS) == Definition(*FIRST_SIX, was=WAS)


def test_the_repository_itself_imports_no_old_name():
    files = [p for top in ("capray", "experiments", "tests") for p in (ROOT / top).rglob("*.py")]
    sources = {str(p): p.read_text() for p in files if p.parent != ROOT / "tests" / "compat"}
    for page in PAGES:
        sources[str(page)] = "\n".join(b.text for b in code_blocks(page) if b.language == "python")
    old = [
        f"{place}: {node.module}.{alias.name}"
        for place, source in sources.items()
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
        if {node.module, f"{node.module}.{alias.name}"} & imports.OLD_PATHS
        or imports.find_current_path(f"{node.module}.{alias.name}")
        or alias.name in RENAMED.get(node.module, ())
    ]
    assert not old


def test_a_sweep_overview_still_has_its_section_on_partition_durations():
    results = capray.Results(ROOT / "results/ci-partition-sweep")
    overview = build_sweep_overview(list(results.ordered()), results.manifest())
    assert "<svg" in overview.longer()
