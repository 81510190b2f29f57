"""A story's line of a transaction: what came of all its tries, and what the servers show then.

May not know: the story's other lines.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from capray.measures.inputs.replica_values import replica_values_at
from capray.measures.inputs.transaction_ledger import is_transaction_attempt
from capray.play.prose.transaction_outcomes import OK, WRONG, outcomes_by_transaction
from capray.record.record import Operation, Record
from capray.report.prose.story_formatting import StoryLine


def with_transactions(
    lines: Sequence[StoryLine], asked: Sequence[Operation], record: Record, names: Sequence[str]
) -> list[StoryLine]:
    """The lines of a story's requests, which `asked` are; those of transactions in their words."""
    fates, told = outcomes_by_transaction(record), list(lines)
    ended = {one.value["first_try"]: one for one in record.history if is_transaction_attempt(one)}
    for i, first in enumerate(asked):
        if is_transaction_attempt(first):
            fate, last = fates[first.value["id"]], ended[first.value["id"]]
            is_wrong, at = fate.kind == WRONG, last.value["ended_us"]
            more = f" ({fate.more})" if fate.more and not is_wrong else ""
            told[i] = replace(
                told[i],
                answer=fate.told + more,
                wrong=fate.more * is_wrong,
                took_us=at - first.invoke if fate.kind == OK and not more else None,
                held=_held(record, first.value["rows"], at, names),
            )
    return told


def _held(
    record: Record, rows: Sequence[str], at_us: int, names: Sequence[str]
) -> dict[str, str] | None:
    """Of the rows that anybody ever wrote or read."""
    said: dict[str, list[str]] = {}
    for row in rows:
        for node, [value] in (replica_values_at(record, row, at_us) or {}).items():
            said.setdefault(names[node], []).append(f"{row} {value}")
    return {name: ", ".join(some) for name, some in said.items()} or None
