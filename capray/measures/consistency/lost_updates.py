"""Updates, whose value follows from an earlier read: lost ones, and conditions of unknown outcome.

Decides: when an update is lost, and whether an unknown one took effect.
May not know: stores, libraries.

In the store's order a lost update stands between what another client read and what it then wrote:
two increments make one. With a condition (compare-and-set) a store refuses the second. Where
clients ask for increments, the last total tells.

A write that is an update has as its `result` what its client had read first; a condition names it.

lost_updates: acknowledged updates written over by a client that had not read them [P4: Berenson et
    al. 1995]
increments_twice: how far the last totals are above all increments that may have happened
conditions_unknown: conditional writes that may or may not have taken effect
conditions_applied: conditional writes without an answer that took effect
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from capray.checkers.value_equality import canonical
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.replica_version_intervals import KeyVersions
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row
from capray.record.record import Operation

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("lost_updates", "V", how="count", line="lost updates"),
    Definition("increments_twice", "H", how="count", line="increments that were added twice"),
    Definition("conditions_unknown", "H", how="count", line="conditions with unknown outcome"),
    Definition("conditions_applied", "V", how="count", line="of these took effect"),
    since="2026-12-20",
)


def measure(seen: TrialData) -> Row:
    """The columns of updates; none where clients neither update nor compare."""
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
    """Lost and doubled increments, by the highest total that a final read of each key found."""
    finals: dict[str | None, list[Operation]] = defaultdict(list)
    for op in history:
        if op.final and op.f == "read" and op.type == "ok":
            finals[op.key].append(op)
    last = {key: max(op.result or 0 for op in reads) for key, reads in finals.items()}
    since = {key: min(op.invoke for op in reads) for key, reads in finals.items()}
    asked, done = dict.fromkeys(last, 0), dict.fromkeys(last, 0)
    for op in history:
        if op.f == "increment" and op.type != "fail" and op.key in last:
            asked[op.key] += op.value
            if op.type == "ok" and op.complete is not None and op.complete < since[op.key]:
                done[op.key] += op.value
    return {
        "lost_updates": sum(max(0, done[key] - last[key]) for key in last),
        "increments_twice": sum(max(0, last[key] - asked[key]) for key in last),
    }


def _place(keys: dict[str, KeyVersions], key: str | None, value: object) -> int | None:
    """A value's place in the store's order; None where no replica ever held it."""
    held = keys.get(key or "")
    number = None if held is None else held.number.get(canonical(value))
    if held is None or number is None or not held.orders[number]:
        return None
    return held.rank[number]


def _based_on(operation: Operation) -> tuple[object, object]:
    """What a client had read, and what it wrote then. Null where it had read nothing, or there was no
    write."""
    if operation.f == "cas":
        return tuple(operation.value)
    return operation.result if operation.f == "write" else None, operation.value


def lost_updates(seen: TrialData) -> list[Operation]:
    """The acknowledged updates that stand between what another had read and what it wrote; none
    where versions are not known, or clients ask for increments."""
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
