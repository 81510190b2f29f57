"""Histories of transactions, which may leave out what all others have.

Decides: that a value which is a list of steps is a `txn`; who asked it, and when, where the file
does not say.
May not know: how transactions are judged.
Source: the histories of Elle's tests and of elle-cli, without `:f`, `:process` or invocations.
"""

from __future__ import annotations

from typing import Any

from capray.errors import warn_input
from capray.record.importers.columnar_buffer import ColumnTable
from capray.record.importers.outcome_aliases import parse_outcome

_VERBS = frozenset(("r", "w", "append", "read", "write"))


def is_transaction(value: Any) -> bool:
    """Whether a value is a list of steps: `[:append 1 2]`, `[:r 1 nil]`."""
    return (
        isinstance(value, list)
        and bool(value)
        and all(
            isinstance(step, list) and len(step) > 1 and str(step[0]).lstrip(":") in _VERBS
            for step in value
        )
    )


def holds_transactions(table: ColumnTable, name: str) -> bool:
    """Whether a column has transactions, by its first rows."""
    return any(map(is_transaction, table.columns.get(name, [])[:100]))


def fill_transaction_columns(table: ColumnTable) -> ColumnTable:
    """A table of transactions with the columns that it may lack; another one as it is."""
    if not holds_transactions(table, "value"):
        return table
    columns, count = dict(table.columns), len(table.lines)
    columns["f"] = ["txn" if f is None else f for f in table.cells("f")]
    has_times = "invoke" in columns or "complete" in columns or "duration" in columns
    is_paired = any(parse_outcome(kind) == "invoke" for kind in table.given("type"))
    if "process" not in columns:
        columns["process"] = [0] * count if is_paired else list(range(count))
    if not has_times and not is_paired:
        warn_input(
            "transactions without a beginning are taken to have run at once, so no time counts"
        )
        columns["invoke"] = columns["complete"] = [0] * count
        columns.pop("time", None)
    return ColumnTable(table.lines, columns)
