"""Recognize the steps of transactions, and fill in the columns that their histories may omit.

If the values of a table are lists of steps, each row without an operation name becomes a `txn`. The
histories of Elle's tests and of elle-cli have no `:f`, no `:process` or no invocations, and all
three are supplied here.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from capray.common.text_files import bare_column_name
from capray.errors import warn_input
from capray.record.importers.field_aliases import USUAL
from capray.record.importers.history_columns import ColumnTable
from capray.record.importers.operation_aliases import canonical_operation_name
from capray.record.importers.outcome_aliases import parse_outcome

_VERBS = frozenset(("r", "w", "append", "read", "write"))
STEP_VERBS: Mapping[str, str] = {
    **dict.fromkeys(("r", "read", "get"), "r"),
    **dict.fromkeys(("w", "write", "put"), "w"),
    **dict.fromkeys(("a", "append"), "append"),
}
_STEP_FIELDS = {
    alias: name
    for name, aliases in {
        "f": (*USUAL["f"], "type", "kind", "verb"),
        "key": (*USUAL["key"], "k", "var"),
        "value": (*USUAL["value"], "v", "element"),
        "result": USUAL["result"],
        "version": (),
        "replaced": (),
    }.items()
    for alias in (name, *aliases)
}
NO_TIMES = (
    "The transactions have no start and end times, so their real-time order is not checked. "
    "Each client's transactions are taken in the order of the file."
)


@lru_cache(maxsize=256)
def _step_field(name: str) -> str:
    return _STEP_FIELDS.get(bare_column_name(name), "")


@lru_cache(maxsize=256)
def _step_verb(name: str) -> str:
    return STEP_VERBS.get(canonical_operation_name(name.lstrip(":")).lower(), "")


def step_from_object(step: Any) -> list[Any] | None:
    """Convert a step that is written as an object to a list, or return None if it is no step.

    The forms are `{"op": "w", "key": "x", "value": 1}` under the usual column names, and dbcop's
    `{"Write": {"variable": 0, "version": 1}}` and `{"write": true, "variable": 0, "value": 1}`.
    """
    if not isinstance(step, dict):
        return None
    name, inner = next(iter(step.items())) if len(step) == 1 else (None, None)
    if isinstance(inner, dict):
        step = {**inner, "f": name}
    elif isinstance(step.get("write"), bool):
        step = {**step, "f": "w" if step["write"] else "r"}
    fields = {_step_field(str(name)): cell for name, cell in step.items()}
    verb = _step_verb(str(fields.get("f")))
    if not verb or "key" not in fields:
        return None
    names = ("result", "value") if verb == "r" else ("value",)
    values = [fields[name] for name in names if name in fields]
    versions = [fields[name] for name in ("version", "replaced") if name in fields]
    if values:
        values = [next((value for value in values if value is not None), None)]
    return [verb, fields["key"], *values, *(versions if "version" in fields else ())]


def is_transaction(value: Any) -> bool:
    """Return whether `value` is a list of steps, such as `[[:append 1 2] [:r 1 nil]]`."""
    return (
        isinstance(value, list)
        and bool(value)
        and all(
            (isinstance(step, list) and len(step) > 1 and str(step[0]).lstrip(":") in _VERBS)
            or step_from_object(step)
            for step in value
        )
    )


def holds_transactions(table: ColumnTable, name: str) -> bool:
    """Return whether the column `name` holds transactions, judging by its first rows."""
    return any(map(is_transaction, table.columns.get(name, [])[:100]))


def fill_transaction_columns(table: ColumnTable) -> ColumnTable:
    """Add the columns that a table of transactions lacks. Any other table is returned unchanged."""
    if not holds_transactions(table, "value"):
        return table
    columns, count = dict(table.columns), len(table.lines)
    columns["f"] = ["txn" if f is None else f for f in table.cells("f")]
    if "process" not in columns and "session" in columns:
        columns["process"] = columns.pop("session")
    elif "process" not in columns:
        columns["process"] = [0] * count if _has_invocations(table) else list(range(count))
    return fill_missing_times(ColumnTable(table.lines, columns))


def fill_missing_times(table: ColumnTable) -> ColumnTable:
    """Give every row the time 0 if `table` has no starts, ends, durations or invocations."""
    if {"invoke", "complete", "duration"} & table.columns.keys() or _has_invocations(table):
        return table
    warn_input(NO_TIMES)
    columns = {name: column for name, column in table.columns.items() if name != "time"}
    columns["invoke"] = columns["complete"] = [0] * len(table.lines)
    return ColumnTable(table.lines, columns)


def _has_invocations(table: ColumnTable) -> bool:
    return any(parse_outcome(kind) == "invoke" for kind in set(map(str, table.given("type"))))
