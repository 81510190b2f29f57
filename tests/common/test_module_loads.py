"""The loader that notes a user's sources runs the code that Python's own loader should run."""

import os
import py_compile
from importlib import import_module

import pytest

from capray.common.module_loads import NotingLoader

MODES = py_compile.PycInvalidationMode


@pytest.mark.parametrize(("mode", "expected"), [(MODES.TIMESTAMP, 2), (MODES.UNCHECKED_HASH, 1)])
def test_an_edit_in_the_second_of_the_bytecode_counts_unless_that_is_unchecked(
    tmp_path, monkeypatch, mode, expected
):
    source = tmp_path / "edited_at_once.py"
    source.write_text("VALUE = 1")
    os.utime(source, (1000.1, 1000.1))
    os.utime(py_compile.compile(str(source), invalidation_mode=mode), (1000.2, 1000.2))
    source.write_text("VALUE = 2")
    os.utime(source, (1000.3, 1000.3))
    monkeypatch.syspath_prepend(tmp_path)
    module = import_module(source.stem)
    assert isinstance(module.__loader__, NotingLoader)
    assert module.VALUE == expected
