"""Renamed parameters and fields of named tuples still work under their released names."""

from importlib import import_module

from capray.report.pages.html import Status
from capray.searching.story_conversion import name_nodes_by_letter

from capray._compat.renamed.arguments import RENAMED_ARGUMENTS
from capray._compat.renamed.methods import RENAMED_MEMBERS


def test_function_takes_an_old_keyword():
    assert name_nodes_by_letter(said="node 1 leads") == name_nodes_by_letter(text="node 1 leads")


def test_named_tuple_is_built_read_and_replaced_under_an_old_field_name():
    status = Status(said="running")
    assert status == Status(message="running")
    assert status.said == "running"
    assert status._replace(said="done") == Status(message="done")


def test_every_old_keyword_of_a_named_tuple_is_also_an_attribute():
    constructors = [
        (path, name.removesuffix(".__new__"), renamed)
        for path, functions in RENAMED_ARGUMENTS.items()
        for name, renamed in functions.items()
        if name.endswith(".__new__")
    ]
    assert constructors
    for path, name, renamed in constructors:
        assert set(renamed.values()) <= set(getattr(import_module(path), name)._fields), name
        assert renamed.items() <= RENAMED_MEMBERS[path][name].items(), name
