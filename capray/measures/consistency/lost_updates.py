"""Metrics of read-modify-write updates: lost updates and conditional writes of unknown outcome.

An update is lost if, in the database's write order, it lies between the value that another client
read and the value that this client then wrote. Two increments then have the effect of one.
Compare-and-set prevents this, because the database rejects the second update. If clients use an
increment command, lost updates are computed from the final totals.

In the history, an updating write stores the value that its client had read in `result`. A
compare-and-set has that value as its condition. These columns exist only for remote clients that
update, increment or compare-and-set.

lost_updates: The number of acknowledged updates that were overwritten by a client that had not read
    them. For increment commands, it is the amount missing from the final totals, and null instead
    of 0 if a counter has no final read. For other updates, it is null if replica versions are
    unknown. [P4: Berenson et al. 1995]
duplicate_increments: The amount by which the final totals exceed the sum of all increments that may
    have been applied, for example because a client retried an increment.
conditions_unknown: The number of conditional writes (compare-and-set) whose outcome the client
    never learned.
conditions_applied: The number of conditional writes with an unknown outcome that did take effect.
    It is null if replica versions are unknown.
"""

from collections import defaultdict
from collections.abc import Sequence

from capray.common.plain_data import Row
from capray.measures.checkers.value_equality import canonical
from capray.measures.definition import Anomaly, Definition, definitions_from_docstring
from capray.measures.inputs.replica_version_intervals import KeyVersions
from capray.measures.inputs.trial_data import TrialData
from capray.record.operation_kinds import COUNTS
from capray.record.record import Operation

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "lost_updates",
        "V",
        worse="higher",
        is_anomaly=True,
        kind=Anomaly.LOST_UPDATES,
        how="count",
        line="lost updates",
        needs_success=(),
    ),
    Definition(
        "duplicate_increments",
        "H",
        worse="higher",
        is_anomaly=True,
        kind=Anomaly.DUPLICATES,
        how="count",
        line="increments applied twice",
    ),
    Definition(
        "conditions_unknown",
        "H",
        worse="higher",
        how="count",
        line="compare-and-sets with an unknown outcome",
    ),
    Definition("conditions_applied", "V", worse="neither", how="count", line="  of which applied"),
)


def measure(seen: TrialData) -> Row:
    """Return the lost-update columns, or no columns if no remote client updates a value."""
    if "increment" in seen.history.functions:
        return _totals(seen.history) if seen.record.visitors else {}
    based = [op for op in seen.history if op.f == "write" and op.result is not None]
    conditions = [op for op in seen.history if op.f == "cas"]
    if not (seen.record.visitors and (based or conditions)):
        return {}
    unknown = [op for op in conditions if op.type == "info"]
    return {
        "lost_updates": None if seen.keys is None else len(lost_updates(seen)),
        "conditions_unknown": len(unknown),
        "conditions_applied": None
        if seen.keys is None
        else sum(_place(seen.keys, op.key, op.value[1]) is not None for op in unknown),
    }


def _totals(history: Sequence[Operation]) -> Row:
    """Return the columns `lost_updates` and `duplicate_increments` for a workload of increments.

    Each counter's highest final read is compared with the increments that clients sent. For
    example, a total of 8 after 10 acknowledged increments by 1 means 2 lost updates.
    """
    finals: dict[str | None, list[Operation]] = defaultdict(list)
    for op in history:
        if op.final and op.f == "read" and op.type == "ok":
            finals[op.key].append(op)
    last = {key: max(op.result or 0 for op in reads) for key, reads in finals.items()}
    since = {key: min(op.invoke for op in reads) for key, reads in finals.items()}
    requested, done = dict.fromkeys(last, 0), dict.fromkeys(last, 0)
    for op in history:
        if op.f == "increment" and op.type != "fail" and op.key in last:
            requested[op.key] += op.value
            if op.type == "ok" and op.complete is not None and op.complete < since[op.key]:
                done[op.key] += op.value
    row: Row = {
        "lost_updates": sum(max(0, done[key] - last[key]) for key in last),
        "duplicate_increments": sum(max(0, last[key] - requested[key]) for key in last),
    }
    if any(op.f in COUNTS and op.type == "ok" and op.key not in last for op in history):
        return {column: amount or None for column, amount in row.items()}
    return row


def _place(keys: dict[str, KeyVersions], key: str | None, value: object) -> int | None:
    """Return the rank of `value` in the write order, or None if no replica ever held the value."""
    held = keys.get(key or "")
    number = None if held is None else held.number.get(canonical(value))
    if held is None or number is None or not held.orders[number]:
        return None
    return held.rank[number]


def _based_on(operation: Operation) -> tuple[object, object]:
    """Return the value that an update was based on and the value that the update wrote.

    The first value is None if the operation is not an update.
    """
    if operation.f == "cas":
        return tuple(operation.value)
    return operation.result if operation.f == "write" else None, operation.value


def lost_updates(seen: TrialData) -> list[Operation]:
    """Return the acknowledged updates that another client overwrote without having read them.

    The list is empty if replica versions are unknown or clients use an increment command.
    """
    spans: dict[str, list[tuple[int, int, Operation]]] = defaultdict(list)
    keys = seen.keys or {}
    for operation in seen.history:
        had_read, new = _based_on(operation)
        if had_read is not None and operation.type == "ok":
            wrote = _place(keys, operation.key, new)
            if wrote is not None:
                read = _place(keys, operation.key, had_read)
                spans[operation.key or ""].append((-1 if read is None else read, wrote, operation))
    return [
        operation
        for updates in spans.values()
        for _, wrote, operation in updates
        if any(read < wrote < over for read, over, _ in updates)
    ]
