"""A format that defines its initial value gets no guess, from Python or from the command line."""

import json

import pytest

import capray
from capray.record.history_files import read_merged_history

STEPS = [["r", "x", 7], ["w", "x", 7]]  # The transaction reads a value before writing it.
EDN = """{:process 0, :time 1000, :type :invoke, :f :txn, :value [[:r :x nil] [:w :x 7]]}
{:process 0, :time 9000, :type :ok, :f :txn, :value [[:r :x 7] [:w :x 7]]}
"""
JSON = json.dumps(
    [
        {"process": 0, "time": time, "type": kind, "f": "txn", "value": STEPS}
        for time, kind in ((1000, "invoke"), (9000, "ok"))
    ]
)


@pytest.mark.parametrize(("name", "text"), [("history.edn", EDN), ("history.json", JSON)])
def test_the_registers_of_jepsen_start_as_null(tmp_path, name, text):
    path = tmp_path / name
    path.write_text(text)
    history = capray.read_history(path)
    assert capray.check(history, "serializable").status == "invalid"
    assert capray.check(history, "serializable", initial=7).status == "valid"
    assert read_merged_history([path, path]).initial is None


def test_the_initial_value_of_another_log_is_inferred(tmp_path):
    path = tmp_path / "log.jsonl"
    row = {"process": "a", "f": "txn", "value": STEPS, "invoke": 1, "complete": 9, "type": "ok"}
    path.write_text(json.dumps(row))
    assert capray.check(capray.read_history(path), "serializable").status == "valid"
