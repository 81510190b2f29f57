"""docs/histories.md says what `capray check` says, of every model and level."""

from __future__ import annotations

import io
import re
from pathlib import Path
from typing import Any

import pytest
from support.doc_pages import ROOT, blocks
from support.operations import operation

from capray.checkers.check import CONSISTENCIES
from capray.checkers.specs.builtin import MODELS
from capray.commands.check import check

PAGE = ROOT / "docs" / "histories.md"


def test_the_page_s_table_is_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for one in blocks(PAGE):
        if one.file:
            Path(one.file).write_text(one.text)
    assert check(["tills.csv"], consistency="ladder", out=io.StringIO()) == 0


def test_every_model_and_level_is_told() -> None:
    text = PAGE.read_text()
    rows = re.findall(r"^\| (`[^|]*) \| ([^|]*) \|", text, re.MULTILINE)
    told = {
        name: set(re.findall(r"`([\w-]+)`", fs)) for names, fs in rows for name in _words(names)
    }
    assert {*MODELS, *CONSISTENCIES} <= {*told, "ladder"}
    for name, model in MODELS.items():
        functions = told[name] | (told["register"] if name == "cas-register" else set())
        assert functions == set(model.functions), name


def _words(names: str) -> list[str]:
    return re.findall(r"`([\w-]+)`", names)


def test_the_page_s_own_model_judges() -> None:
    from capray.checkers.linearizability.check import check_linearizable

    hers: dict[str, Any] = {}
    (code,) = [one.text for one in blocks(PAGE) if one.language == "python"]
    exec(code, hers)  # noqa: S102 (a reader runs it too)
    ops = [
        operation(0, f, i, i, key=None, result=result)
        for i, (f, result) in enumerate([("flip", None), ("look", True), ("flip", None)])
    ]
    assert check_linearizable(ops, hers["switch"], False).status == "valid"
    ops[1].result = False
    assert check_linearizable(ops, hers["switch"], False).status == "invalid"
