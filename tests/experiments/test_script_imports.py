"""A script directly in experiments/ is one short file that imports only public names."""

import ast
import sys
from inspect import ismodule

import pytest

import capray
import capray.replica
from capray.experiments import public_scripts, validation_scripts
from capray.sweep.study_framework.scripts import scripts

PUBLIC = {
    "capray": {*capray.__all__, "replica"},
    "capray.replica": {name for name, it in vars(capray.replica).items() if not ismodule(it)},
}
LIBRARIES = {*sys.stdlib_module_names, "msgspec", "numpy", "plotly", "polars"}
MOST_LINES = 260


def list_private_imports(source):
    """Return each module and name that `source` uses, but that capray does not promise to keep."""
    used = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            used += [(alias.name, None) for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            used += [("." * node.level + (node.module or ""), it.name) for it in node.names]
        elif isinstance(node, ast.Attribute) and ast.unparse(node.value) in PUBLIC:
            used.append((ast.unparse(node.value), node.attr))
    return [
        ".".join(filter(None, (module, name)))
        for module, name in used
        if module.partition(".")[0] not in LIBRARIES
        and not (module in PUBLIC and name in (None, *PUBLIC[module]))
    ]


@pytest.mark.parametrize(
    ("source", "private"),
    [
        ("import capray, sys, plotly.express\ncapray.Sweep", []),
        ("from capray.replica import SECOND", []),
        ("from capray.errors import invalid_value", ["capray.errors.invalid_value"]),
        ("from capray import errors", ["capray.errors"]),
        ("import capray\ncapray.sweep.grid", ["capray.sweep"]),
        ("def later():\n    import partition_sweep", ["partition_sweep"]),
    ],
)
def test_a_private_import_is_found(source, private):
    assert list_private_imports(source) == private


@pytest.mark.parametrize("name", public_scripts())
def test_a_script_imports_only_public_names(name):
    assert list_private_imports(public_scripts()[name].read_text(encoding="utf-8")) == []


def test_no_validation_has_the_name_of_another_script():
    assert not public_scripts().keys() & validation_scripts().keys()


@pytest.mark.parametrize("name", sorted(scripts().keys() - {"partition_sweep"}))
def test_a_script_is_short(name):
    assert len(scripts()[name].read_text(encoding="utf-8").splitlines()) <= MOST_LINES
