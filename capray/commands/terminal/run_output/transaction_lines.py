"""The lines for transactions in a story's timeline.

A transaction may take several attempts. Its line shows the final outcome and the rows on each
server afterwards.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from capray.addons.play.prose.transaction_outcomes import OK, WRONG, outcomes_by_transaction
from capray.commands.terminal.run_output.story_outcome_text import (
    classify_failure,
    describe_failure,
)
from capray.explaining.trial.story_formatting import StoryLine
from capray.measures.inputs.replica_values import replica_values_at
from capray.measures.inputs.transaction_ledger import final_ledger, is_transaction_attempt
from capray.record.record import Operation, Record, Timeouts

# The meaning of each SQLSTATE (PostgreSQL 15 manual, appendix A).
SQL_ERRORS = {
    "40001": "serialization failure",
    "40P01": "deadlock",
    "55P03": "lock not available",
    "57014": "query cancelled",
    "25P03": "idle in transaction timeout",
    "23505": "unique violation",
    "25006": "read-only transaction",
    "0A000": "feature not supported",
}


def with_transactions(
    lines: Sequence[StoryLine],
    first_attempts: Sequence[Operation],
    record: Record,
    names: Sequence[str],
) -> list[StoryLine]:
    """Return the request lines with each transaction's outcome filled in.

    `first_attempts` holds the first operation of each line.
    """
    outcomes, updated = outcomes_by_transaction(record), list(lines)
    ended = {
        attempt.value["first_try"]: attempt
        for attempt in record.history
        if is_transaction_attempt(attempt)
    }
    committed = final_ledger(record).transactions if ended else set()
    for i, first in enumerate(first_attempts):
        if is_transaction_attempt(first):
            outcome, last = outcomes[first.value["id"]], ended[first.value["id"]]
            is_wrong, at = outcome.kind == WRONG, last.value["ended_us"]
            more = f" ({outcome.more})" if outcome.more and not is_wrong else ""
            updated[i] = replace(
                updated[i],
                answer=outcome.summary + more,
                wrong=outcome.more if is_wrong else "",
                result=_describe_failed_attempt(last, committed, record.timeouts),
                took_us=at - first.invoke if outcome.kind == OK and not more else None,
                held=_held(record, first.value["rows"], at, names),
            )
    return updated


def _describe_failed_attempt(
    attempt: Operation, committed: set[int], timeouts: Timeouts | None
) -> str:
    """Describe a transaction's last attempt in standard terms, or return "" if it succeeded.

    `committed` holds the IDs of the attempts that the database contains at the end.
    """
    if attempt.type == "ok":
        return ""
    if attempt.type == "info":
        effect = "committed" if attempt.value["id"] in committed else "not committed"
        return f"{classify_failure(attempt, timeouts)} ({effect})"
    sqlstate = (attempt.error or "")[:5]
    if sqlstate in SQL_ERRORS:
        return f"aborted ({sqlstate}, {SQL_ERRORS[sqlstate]})"
    return describe_failure(attempt, timeouts)


def _held(
    record: Record, rows: Sequence[str], at_us: int, names: Sequence[str]
) -> dict[str, str] | None:
    """Format the values of `rows` on each node at a time, or return None if no row has a value."""
    by_node: dict[str, list[str]] = {}
    for row in rows:
        for node, [value] in (replica_values_at(record, row, at_us) or {}).items():
            by_node.setdefault(names[node], []).append(f"{row} {value}")
    return {name: ", ".join(values) for name, values in by_node.items()} or None
