"""The books of a trial with transactions: which tries there were, and what each server has of them.

Decides: whose books count in the end: those of the server that took the lead last.
May not know: policies. A version of a row is ordered by (timeline, record, its transaction).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from capray.measures.inputs.leadership_spans import leaders_at, leadership_spans
from capray.measures.inputs.replica_version_intervals import restarts_of
from capray.record.record import Operation, Record, Version

# The errors after which a transaction can be retried: PostgreSQL's SQLSTATEs and MySQL's numbers.
BUSY = ("40001", "40P01", "55P03", "1213", "1205")


def is_transaction_attempt(operation: Operation) -> bool:
    """Whether it is a transaction of one of capray's applications."""
    return operation.f == "txn" and isinstance(operation.value, dict) and "do" in operation.value


def transaction_attempts(history: Sequence[Operation]) -> list[Operation]:
    """Those transactions."""
    return [operation for operation in history if is_transaction_attempt(operation)]


def has_written(operation: Operation) -> bool:
    """Whether a try has changed a row, or would have."""
    return any(step[0] == "w" for step in operation.result)


def original_request(operation: Operation) -> tuple[str, str | None, Any]:
    """What a client was asked: `f`, `key` and `value` of its request."""
    value = operation.value
    if is_transaction_attempt(operation):
        return value["do"], ",".join(value["rows"]), value["amount"] or None
    return operation.f, operation.key, tuple(value) if isinstance(value, list) else value


class ServerLedger(NamedTuple):
    """What one server shows: its `transactions`; and of each row that they have written what it
    held at `first`, and holds `now`."""

    transactions: set[int]
    first: dict[str, int]
    now: dict[str, int]


def ledger_at(record: Record, node: int, at_us: int) -> ServerLedger:
    """A server's books at an instant; of one that is down, its last."""
    restarts = [at for at in restarts_of(record).get(node, ()) if at <= at_us]
    since, shown = max(restarts, default=0), dict[tuple[str, int], Version]()
    for one in record.versions or ():
        if one.node == node and since <= one.at <= at_us and len(one.order) == 3:
            if one.kind == "discard":
                shown.pop((one.key, one.order[2]), None)
            else:
                shown[one.key, one.order[2]] = one
    return ServerLedger(
        {number for _, number in shown},
        {one.key: one.superseded[0] for one in reversed(shown.values())},
        {one.key: one.value for one in shown.values()},
    )


def primary_at(record: Record, at_us: int) -> int:
    """The server whose books count: of those that lead the one that first did so last; where none
    does, the last that did."""
    led = [node for begins, _, node in sorted(leadership_spans(record)) if begins <= at_us]
    now = leaders_at(record, min(at_us, record.end - 1))
    return max(now, key=led.index) if now else led[-1] if led else 0


def final_ledger(record: Record) -> ServerLedger:
    """The books that count at the end of a trial."""
    return ledger_at(record, primary_at(record, record.end), record.end)
