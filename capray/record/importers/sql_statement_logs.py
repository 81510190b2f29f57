"""Join a log with one row per SQL statement into one operation per transaction.

A row belongs to a transaction through a column of transaction ids, or through its position between
its client's BEGIN row and the next COMMIT or ROLLBACK row. Any other row is a transaction of its
own (autocommit). Ids are compared within one client, because many test programs number the
transactions of each client separately.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import Any

from capray.errors import InputError, invalid_value, warn_input
from capray.record.importers.fill_transaction_columns import STEP_VERBS, fill_missing_times
from capray.record.importers.history_columns import ColumnTable
from capray.record.importers.jepsen_events import numbered_processes
from capray.record.importers.operation_aliases import (
    BEGIN,
    COMMIT,
    ROLLBACK,
    canonical_operation_name,
    transaction_control,
)
from capray.record.importers.outcome_aliases import looks_like_error, parse_outcome
from capray.record.record import Operation, Outcome

# SQLSTATE 40001 and 40P01 mean that the server rolled back (PostgreSQL manual, appendix A).
_ROLLED_BACK = re.compile(r"(?i)40001|40P01|serializ|deadlock|rolled back")
_NO_ROW_CHANGED = ("UPDATE 0", "DELETE 0", "INSERT 0 0")  # PostgreSQL's command tags


@dataclass(slots=True)
class _Transaction:
    """The rows of one transaction. `end` is its COMMIT or ROLLBACK row."""

    line: int
    id: Any
    has_begin: bool
    rows: list[Operation] = field(default_factory=list)
    steps: list[list[Any]] = field(default_factory=list)
    end: Operation | None = None


def _verb(f: str) -> str:
    """Return the step that a statement stands for ("r", "w" or "append"), or "" if it is none."""
    name = canonical_operation_name(f)
    return "w" if name == "delete" else STEP_VERBS.get(name.lower(), "")


def has_begin_and_commit(functions: Collection[str]) -> bool:
    """Return whether these operation names are reads and writes with BEGIN and COMMIT."""
    controls = set(map(transaction_control, functions))
    return {BEGIN, COMMIT, ""} <= controls and all(
        transaction_control(f) or _verb(f) for f in functions
    )


def are_statements(table: ColumnTable) -> bool:
    """Return whether the rows of `table` are statements of multi-statement transactions."""
    cells = table.cells("f")
    functions = {f for f in cells if f.__class__ is str}
    if has_begin_and_commit(functions):
        return True
    if "transaction" not in table.columns or not any(_verb(f) in ("r", "w") for f in functions):
        return False
    kinds = list(map(str, table.cells("type")))
    invocations = {kind for kind in set(kinds) if parse_outcome(kind) == "invoke"}
    owners = [
        (str(process), str(name))
        for process, name, kind in zip(table.cells("process"), table.cells("transaction"), kinds)
        if name is not None and (not invocations or kind in invocations)
    ]
    return len(set(owners)) < len(owners)


def fill_statement_columns(table: ColumnTable) -> ColumnTable:
    """Return `table` with missing times filled in, and with a process column if one can be derived.

    A missing process column is derived from the sessions, or else from the transaction ids. The
    transaction ids are copied to the column `session`, which the readers of rows and of events both
    copy to the operations that `join_statements` receives.
    """
    columns = dict(table.columns)
    ids = [None if name is None else str(name) for name in table.cells("transaction")]
    if "process" not in columns and "session" in columns:
        columns["process"] = columns["session"]
    elif "process" not in columns and "transaction" in columns:
        names = [f"row {row}" if name is None else f"id {name}" for row, name in enumerate(ids)]
        columns["process"] = numbered_processes(names)
    columns["session"] = ids
    table = ColumnTable(table.lines, columns)
    return table if "time" in columns else fill_missing_times(table)


def join_statements(
    statements: Sequence[Operation], lines: Sequence[int], file: str, column: str
) -> tuple[list[Operation], list[int]]:
    """Return one `txn` operation per transaction, and the line of the first row of each.

    `column` is the file's name for the transaction id. Raises InputError for a statement that is
    not a read, a write or transaction control.
    """
    controls = {f: transaction_control(f) for f in {op.f for op in statements}}
    verbs = {f: _verb(f) for f in controls}
    transactions: list[_Transaction] = []
    by_id: dict[tuple[int, Any], _Transaction] = {}
    begun: dict[int, _Transaction] = {}  # the transaction that each client's last BEGIN opened
    for i in sorted(range(len(statements)), key=lambda i: statements[i].invoke):
        op, control = statements[i], controls[statements[i].f]
        if not control and not verbs[op.f]:
            takes = "read, write, append, delete, begin, commit or rollback inside a transaction"
            way = f" (--columns other={column} checks each row by itself)" if column else ""
            raise InputError(f"{file}:{lines[i]}: {invalid_value('f', op.f, takes)}{way}")
        current = None if control == BEGIN else by_id.get((op.process, op.session))
        if current is None and control != BEGIN:
            current = begun.get(op.process)
            if current is not None and None not in (current.id, op.session):
                current = None
        if current is None:
            if control in (COMMIT, ROLLBACK):  # for example, a ROLLBACK after a failed COMMIT
                continue
            transactions.append(current := _Transaction(lines[i], op.session, control == BEGIN))
        if op.session is not None:
            current.id, by_id[op.process, op.session] = op.session, current
        current.rows.append(op)
        if control == BEGIN:
            begun[op.process] = current
        elif control:
            current.end = op
            by_id.pop((op.process, current.id), None)
            if begun.get(op.process) is current:
                del begun[op.process]
        elif step := _step(op, verbs[op.f]):
            current.steps.append(step)
    _check_ids_and_results(statements, lines, transactions, file)
    logged = set(controls.values())
    return [_operation(txn, logged) for txn in transactions], [txn.line for txn in transactions]


def _step(op: Operation, verb: str) -> list[Any] | None:
    """Return the step of a statement, or None if the statement read or changed nothing."""
    if verb == "r":
        return [verb, op.key, op.result] if op.type == "ok" else None
    if op.result in _NO_ROW_CHANGED or op.result is False or (op.result == 0 != op.value):
        return None
    return [verb, op.key, None if canonical_operation_name(op.f) == "delete" else op.value]


def _row_outcome(op: Operation) -> Outcome:
    if op.type == "info" and _ROLLED_BACK.search(op.error or ""):
        return "fail"
    return op.type


def _outcome(txn: _Transaction, logged: Collection[str]) -> Outcome:
    """Return the outcome of a transaction: ok (committed), fail (rolled back) or info (unknown).

    `logged` holds the control statements, such as BEGIN and COMMIT, that occur in the file.
    """
    outcomes = set(map(_row_outcome, txn.rows))
    if txn.end is not None:
        # PostgreSQL answers ROLLBACK to the COMMIT of a transaction in which a statement failed.
        if ROLLBACK in map(transaction_control, (txn.end.f, str(txn.end.result))):
            return "fail"
        if _row_outcome(txn.end) != "ok":
            return _row_outcome(txn.end)
        unsure = any(_row_outcome(op) == "info" and _verb(op.f) != "r" for op in txn.rows)
        return "info" if unsure else "ok"
    if "fail" in outcomes:
        return "fail"
    is_autocommit = len(txn.rows) == 1 and not txn.has_begin and (BEGIN in logged or not txn.id)
    lacks_commit = COMMIT in logged and not is_autocommit
    return "info" if lacks_commit or "info" in outcomes else "ok"


def _operation(txn: _Transaction, logged: Collection[str]) -> Operation:
    outcome, first, steps = _outcome(txn, logged), txn.rows[0], txn.steps
    if outcome != "fail" and any(_row_outcome(op) == "fail" for op in txn.rows):
        # MySQL undoes only the failed statement, and the rest of the transaction can commit.
        kept = [op for op in txn.rows if _row_outcome(op) != "fail" and _verb(op.f)]
        steps = [step for op in kept if (step := _step(op, _verb(op.f)))]
    end = max(op.complete or op.deadline or op.invoke for op in txn.rows)
    return Operation(
        process=first.process,
        node=first.node,
        f="txn",
        key=None,
        value=steps,
        result=None,
        invoke=first.invoke,
        complete=None if outcome == "info" else end,
        type=outcome,
        deadline=end if outcome == "info" else None,
        error=next((op.error for op in txn.rows if op.error), None),
    )


def _check_ids_and_results(
    statements: Sequence[Operation],
    lines: Sequence[int],
    transactions: Sequence[_Transaction],
    file: str,
) -> None:
    """Print a note if clients share a transaction id.

    Raise InputError if a successful statement other than a read has an error message as its result.
    """
    owners: dict[Any, int] = {}
    for txn in transactions:
        process = txn.rows[0].process
        if txn.id is not None and owners.setdefault(txn.id, process) != process:
            warn_input(
                f"{file}:{txn.line}: several clients use the transaction id {txn.id}. Each "
                "client's rows are read as a separate transaction."
            )
            break
    for op, line in zip(statements, lines):
        if op.type == "ok" and looks_like_error(op.result) and _verb(op.f) != "r":
            raise InputError(
                f"{file}:{line}: the result {op.result!r} looks like an error, but the statement "
                "is not marked as failed. Give it the type fail, or info if its outcome is unknown."
            )
