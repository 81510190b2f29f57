"""The transaction attempts of a trial, and the committed transactions that each server has.

A ledger is the state of one server at one instant. The final ledger belongs to the primary at the
end of the trial, which `primary_at` selects, and the bank metrics judge that ledger. The write
order of a row version is the tuple (timeline, log record, transaction id).
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

from capray.measures.inputs.leadership_spans import leadership_spans, newest_leader_at
from capray.measures.inputs.replica_version_intervals import restarts_of
from capray.record.record import Operation, Record, Version

# The errors after which a transaction can be retried: PostgreSQL's SQLSTATEs and MySQL's numbers.
BUSY = ("40001", "40P01", "55P03", "1213", "1205")


def is_transaction_attempt(operation: Operation) -> bool:
    """Return whether an operation is a transaction of one of capray's built-in applications."""
    return operation.f == "txn" and isinstance(operation.value, dict) and "do" in operation.value


def transaction_attempts(history: Sequence[Operation]) -> list[Operation]:
    """Return the operations of a history that are transactions of the built-in applications."""
    return [operation for operation in history if is_transaction_attempt(operation)]


def has_written(operation: Operation) -> bool:
    """Return whether a transaction attempt wrote a row, whether or not it then committed."""
    return any(step[0] == "w" for step in operation.result)


def original_request(operation: Operation) -> tuple[str, str | None, Any]:
    """Return the function, key and value of the workload request that led to an operation."""
    value = operation.value
    if is_transaction_attempt(operation):
        return value["do"], ",".join(value["rows"]), value["amount"] or None
    return operation.f, operation.key, tuple(value) if isinstance(value, list) else value


class ServerLedger(NamedTuple):
    """The visible state of one server.

    `transactions` holds the ids of its committed transactions. For each row that those transactions
    wrote, `first` has the initial value and `now` the current value.
    """

    transactions: set[int]
    first: dict[str, int]
    now: dict[str, int]


def ledger_at(record: Record, node: int, at_us: int) -> ServerLedger:
    """Return the ledger of `node` at time `at_us`. A crashed server keeps its last ledger."""
    restarts = [at for at in restarts_of(record).get(node, ()) if at <= at_us]
    since, shown = max(restarts, default=0), dict[tuple[str, int], Version]()
    for version in record.versions or ():
        if version.node == node and since <= version.at <= at_us and len(version.order) == 3:
            if version.kind == "discard":
                shown.pop((version.key, version.order[2]), None)
            else:
                shown[version.key, version.order[2]] = version
    return ServerLedger(
        {number for _, number in shown},
        {version.key: version.superseded[0] for version in reversed(shown.values())},
        {version.key: version.value for version in shown.values()},
    )


def primary_at(record: Record, at_us: int) -> int:
    """Return the server whose ledger is authoritative at time `at_us`.

    Among the current primaries, this is the server that was promoted last, as for lost writes.
    Without a current primary, it is the last server that was promoted, or node 0 if no
    server has been a primary yet.
    """
    led = [node for begins, _, node in sorted(leadership_spans(record)) if begins <= at_us]
    now = newest_leader_at(record, min(at_us, record.end - 1))
    if now is not None:
        return now
    return led[-1] if led else 0


def final_ledger(record: Record) -> ServerLedger:
    """Return the ledger of the primary at the end of a trial."""
    return ledger_at(record, primary_at(record, record.end), record.end)


def find_lost_transactions(tries: Sequence[Operation], kept: set[int]) -> list[Operation]:
    """Return the acknowledged write transactions that were lost.

    `tries` lists all transaction attempts, and `kept` holds the ids of the transactions that
    survived.
    """
    confirmed = (attempt for attempt in tries if attempt.type == "ok" and has_written(attempt))
    return [attempt for attempt in confirmed if attempt.value["id"] not in kept]
