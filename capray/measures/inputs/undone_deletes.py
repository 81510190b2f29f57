"""Find the acknowledged deletes that a cluster has undone by the end of a trial.

A delete is undone if its key ends with a value that existed before the delete, or that the delete's
tombstone replaced. The tombstone itself proves nothing: a healthy database purges it, and its
rollback does no harm if the key is written or deleted again.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import NEVER_US, end_of
from capray.measures.inputs.phases import FAILED_KINDS, nodes_without_data
from capray.measures.inputs.replica_version_intervals import KeyVersions
from capray.measures.inputs.surviving_writes import replicas_that_may_return
from capray.record.operation_kinds import DELETES, REMOVALS
from capray.record.record import Operation, Record


class UndoneDeletes(NamedTuple):
    """The acknowledged deletes that did not last, as positions in the history.

    Attributes:
        lost: The deletes whose value is back, because their tombstone was dropped or purged.
        outranked: The deletes that last-write-wins ordered before the value that they should remove.
        undecided: The deletes whose tombstone is purged, while a server that is down has the value.
    """

    lost: list[int]
    outranked: list[int]
    undecided: list[int]


def find_undone_deletes(
    record: Record,
    history: Sequence[Operation],
    keys: Mapping[str, KeyVersions],
    kept: Mapping[str, set[int]],
) -> UndoneDeletes:
    """Return the acknowledged deletes that were undone or may have been, grouped by cause.

    `kept` holds the numbers of each key's surviving writes.
    """
    deletes: dict[str, list[int]] = defaultdict(list)
    for position, op in enumerate(history):
        if op.f in DELETES and op.type == "ok" and op.key and op.key in keys:
            deletes[op.key].append(position)
    first_applied: dict[tuple[str, tuple[int, ...]], int] = {}
    for version in record.versions or ():
        if version.value is not None:
            first_applied.setdefault((version.key, version.order), version.at)
    down = nodes_without_data(record.faults, FAILED_KINDS, record.end)

    def undone_by(key: str, write: int | None) -> list[int]:
        holdings = keys[key]
        if write is None or write in holdings.deletes:
            return []
        # A story can write a value again after deleting it, which gives the value a later order.
        # A log can reuse a position that it has lost, so the value's own request counts too.
        applied_us = first_applied.get((key, holdings.orders[write]), NEVER_US)
        since_us = max(applied_us, holdings.born[write])
        return [it for it in deletes[key] if _removes(history[it], holdings, write, since_us)]

    undone = UndoneDeletes([], [], [])
    for key in deletes:
        holdings = keys[key]
        running = set(holdings.replicas) - down
        final = _newest_write(holdings, kept[key], running)
        for position in undone_by(key, final):
            tombstone = holdings.tombstone_of(history[position])
            is_outranked = (
                tombstone in kept[key]
                and final is not None
                and holdings.rank[tombstone] < holdings.rank[final]
            )
            (undone.outranked if is_outranked else undone.lost).append(position)
        if final is None and holdings.purged and down:
            returning = replicas_that_may_return(record, holdings.replicas, down)
            undone.undecided.extend(undone_by(key, _newest_write(holdings, kept[key], returning)))
    return undone


def find_removals_without_effect(
    record: Record, history: Sequence[Operation], keys: Mapping[str, KeyVersions]
) -> list[int]:
    """Return the positions of the acknowledged removals from sets that had no lasting effect.

    Every running replica still has the removed element at the end. Such a removal may be lost, or
    an addition that it had not seen may have won by design.
    """
    down = nodes_without_data(record.faults, FAILED_KINDS, record.end)
    added_until = {
        (op.key, canonical(op.value)): end_of(op)
        for op in sorted(history, key=end_of)
        if op.kind.writes and op.type != "fail"
    }
    found = []
    for position, op in enumerate(history):
        if op.f not in REMOVALS or op.type != "ok" or not op.key or op.key not in keys:
            continue
        element = canonical(op.value)
        holdings = keys[op.key]
        running = [replica for node, replica in holdings.on.items() if node not in down]
        is_kept = all(holdings.number.get(element) in replica.since for replica in running)
        if running and is_kept and added_until.get((op.key, element), NEVER_US) < op.invoke:
            found.append(position)
    return found


def _newest_write(holdings: KeyVersions, kept: set[int], nodes: Collection[int]) -> int | None:
    """Return the number of a key's newest surviving write or tombstone, or None if it has none.

    `kept` holds the numbers of the surviving writes, and the database's write order decides which
    is newest. Purged writes are in `kept` too, but must not be chosen. After a purge, a write is
    therefore considered only if one of `nodes` still holds it.
    """
    if holdings.purged:
        held = (holdings.on[node].since for node in nodes if node in holdings.on)
        kept = kept & set().union(*held)
    return max(kept, key=holdings.rank.__getitem__, default=None)


def _removes(delete: Operation, holdings: KeyVersions, write: int, since_us: int) -> bool:
    """Return whether `delete` should have removed `write`, which was first applied at `since_us`."""
    if since_us < delete.invoke:
        return True
    if since_us > end_of(delete):
        return False
    # Any tombstone of that period may be this delete's, so each must have replaced the write.
    tombstones = [
        it for it in holdings.deletes if delete.invoke <= holdings.born[it] <= end_of(delete)
    ]
    return bool(tombstones) and all(
        any(
            replica.turns.get(write, NEVER_US) < replica.turns.get(it, -1)
            for replica in holdings.on.values()
        )
        and holdings.rank[it] > holdings.rank[write]
        for it in tombstones
    )
