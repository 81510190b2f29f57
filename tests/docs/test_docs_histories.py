"""Checks that the examples of docs/histories.md work and that it lists every model and level."""

import io
import re
from pathlib import Path
from typing import Any

import pytest
from generators.doc_pages import ROOT, code_blocks
from support.operations import operation

from capray.commands.check import check
from capray.measures.checkers.check import CONSISTENCIES
from capray.measures.checkers.specs.builtin import MODELS

PAGE = ROOT / "docs" / "histories.md"


def test_the_example_csv_history_is_valid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for one in code_blocks(PAGE):
        if one.file:
            Path(one.file).write_text(one.text)
    assert check(["tills.csv"], consistency="ladder", out=io.StringIO()) == 0


def test_the_page_lists_every_model_and_level() -> None:
    text = PAGE.read_text()
    rows = re.findall(r"^\| (`[^|]*) \| ([^|]*) \|", text, re.MULTILINE)
    listed = {
        name: set(re.findall(r"`([\w-]+)`", fs)) for names, fs in rows for name in _words(names)
    }
    assert {*MODELS, *CONSISTENCIES} <= {*listed, "ladder"}
    for name, model in MODELS.items():
        assert listed[name] == set(model.functions), name


def _words(names: str) -> list[str]:
    return re.findall(r"`([\w-]+)`", names)


def test_the_custom_model_accepts_and_rejects_histories() -> None:
    from capray.measures.checkers.linearizability.check import check_linearizable

    namespace: dict[str, Any] = {}
    (code,) = [one.text for one in code_blocks(PAGE) if one.language == "python"]
    exec(code, namespace)  # noqa: S102 (a reader runs it too)
    ops = [
        operation(0, f, i, i, key=None, result=result)
        for i, (f, result) in enumerate([("flip", None), ("look", True), ("flip", None)])
    ]
    assert check_linearizable(ops, namespace["switch"], False).status == "valid"
    ops[1].result = False
    assert check_linearizable(ops, namespace["switch"], False).status == "invalid"
