"""No data model passes over the result of an update without a note."""

from typing import Any

import pytest

import capray
from capray.measures.checkers.specs.builtin import MODELS
from capray.record.record import Operation

# An update that is legal in the initial state of each model. unique-ids has no update.
UPDATES: dict[str, tuple[str, Any]] = {
    "register": ("write", 4),
    "cas-register": ("cas", [None, 4]),
    "versioned-register": ("write", [None, 4]),
    "kv": ("put", "a"),
    "kv-append": ("append", "a"),
    "counter": ("increment", 4),
    "set": ("add", 4),
    "list-append": ("append", 4),
    "queue": ("enqueue", 4),
    "log": ("append", 4),
    "lock": ("acquire", None),
    "bank": ("transfer", {"from": 0, "to": 1, "amount": 4}),
    "transactions": ("txn", [["w", "k", 4]]),
}


def history(*rows: tuple[str, Any, Any]) -> list[Operation]:
    same: dict[str, Any] = {"process": 0, "key": "k", "type": "ok"}
    return [
        Operation(f=f, value=value, result=result, invoke=9 * at, complete=9 * at + 3, **same)
        for at, (f, value, result) in enumerate(rows)
    ]


def test_update_examples_cover_every_data_model() -> None:
    assert MODELS.keys() - UPDATES.keys() == {"unique-ids"}


@pytest.mark.parametrize("model", UPDATES)
def test_update_result_that_looks_like_an_error_message_is_refused(model: str) -> None:
    for error in ("READONLY You can't write", "NotLeaderException", {"error": "timeout"}):
        with pytest.raises(capray.InputError, match=r"looks like an error.* type fail"):
            capray.check(history((*UPDATES[model], error)), model=model)
    assert "result" not in capray.check(history((*UPDATES[model], "OK")), model=model).note


def test_previous_value_that_looks_like_an_error_message_is_data() -> None:
    ops = history(
        ("write", "failed", "failed"), ("write", "done", "failed"), ("read", None, "done")
    )
    assert capray.check(ops, model="register").status == "valid"


@pytest.mark.parametrize("model", sorted(UPDATES.keys() - {"transactions"}))
def test_update_result_that_the_data_model_ignores_gets_a_note(model: str) -> None:
    assert "not checked" in capray.check(history((*UPDATES[model], "v17")), model=model).note


@pytest.mark.parametrize(
    ("model", "f", "result"),
    [("set", "add", 1), ("set", "remove", True), ("register", "delete", 1), ("counter", "add", 1)],
)
def test_update_result_that_describes_the_state_gets_a_note(
    model: str, f: str, result: Any
) -> None:
    verdict = capray.check(history((f, 6, result), (f, 6, result)), model=model)
    assert verdict.status == "unknown"  # The history has no read.
    assert f"results of {f} operations" in verdict.note


def test_write_that_returned_false_counts_as_failed_in_the_transaction_checker() -> None:
    ops = history(("write", 4, True), ("write", 5, False), ("read", None, 4))
    assert capray.check(ops, "strict-serializable").status == "valid"
