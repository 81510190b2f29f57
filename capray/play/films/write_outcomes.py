"""What became of a story's writes: which are lost, and which two were told yes unknown to each
other.

Decides: what "lost" means wherever a story is told. A write is lost where it was answered ok,
nobody can read it in the end, and nobody who could have seen it wrote over it. So of two that both
sides of a cut took, the one that had to give way is lost, also where a store has only kept the
newer one. Among many requests the measure `lost_writes` alone says which they are.
May not know: what is said of it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import permutations

from capray.checkers.value_equality import canonical
from capray.measures.inputs.replica_values import replica_values_at
from capray.record.record import FaultWindow, Operation, Record

FEW = 60  # requests: of more, shares and counts are told, and not answers
WRITES_OVER = ("write", "delete", "cas")


def lost_writes(record: Record, measured: Collection[int]) -> frozenset[int]:
    """The positions of the writes that are lost. `measured`: those that the measure counts."""
    if len(record.history) > FEW:
        return frozenset(measured)
    dropped = [record.history[i] for i in measured]
    return frozenset(
        i
        for i, op in enumerate(record.history)
        if (not _is_written_over(record, op, dropped) if i in measured else _gave_way(record, op))
    )


def _is_written_over(record: Record, write: Operation, by: list[Operation]) -> bool:
    """Whether one of these came after a plain write, and could have seen it."""
    return write.f == "write" and any(
        one.f in WRITES_OVER
        and one.key == write.key
        and one.invoke > write.invoke
        and not _is_unseen(record, write, one)
        for one in by
    )


def _gave_way(record: Record, write: Operation) -> bool:
    """Whether all copies hold another value in the end, which did not come after this write."""
    if write.f != "write" or write.type != "ok" or write.key is None:
        return False
    values = _readable(record, write.key)
    if not values or canonical(write.value) in values:
        return False
    done = [
        op
        for op in record.history
        if op.type == "ok" or (op.type == "info" and canonical(_value(op)) in values)
    ]
    return not _is_written_over(record, write, done)


def _readable(record: Record, key: str) -> list[object]:
    """What the copies hold in the end. Where each holds the same several values and a read was
    given only one of them, the store picks that one."""
    held = list((replica_values_at(record, key, record.end) or {}).values())
    values: list[object] = [canonical(value) for own in held for value in own]
    last = next(op for op in reversed(record.history) if op.key == key)
    is_settled = all(len(own) > 1 and own == held[0] for own in held)
    if is_settled and (last.f, last.type) == ("read", "ok") and canonical(last.result) in values:
        return [canonical(last.result)]
    return values


def _value(write: Operation) -> object:
    return write.value[1] if write.f == "cas" else write.value


def _is_unseen(record: Record, write: Operation, later: Operation) -> bool:
    """Whether a cut stood between two writes, and no copy that had the first took the second."""
    cut = partition_active_at(record, write.invoke)
    if cut is None or cut is not partition_active_at(record, later.invoke):
        return False
    if len({side for side in cut.groups if write.node in side or later.node in side}) < 2:
        return False
    until = record.end if later.complete is None else later.complete
    versions = [one for one in record.versions or () if one.key == write.key and one.at <= until]
    had = {one.node for one in versions if canonical(one.value) == canonical(write.value)}
    took = {
        one.node
        for one in versions
        if one.at >= later.invoke and canonical(one.value) == canonical(_value(later))
    }
    return not had & took


def partition_active_at(record: Record, at_us: int) -> FaultWindow | None:
    """The newest cut that parts the machines at an instant."""
    cuts = (
        fault
        for fault in reversed(record.faults)
        if fault.groups and fault.at <= at_us and (fault.until is None or at_us < fault.until)
    )
    return next(cuts, None)


def is_complete_partition(cut: FaultWindow) -> bool:
    """Whether nothing passes from one side of a cut to another."""
    links = {(a, b) for one, other in permutations(cut.groups, 2) for a in one for b in other}
    return links <= set(cut.blocked)


def find_conflicting_writes(record: Record) -> Iterator[tuple[int, int]]:
    """The positions of each two writes of one key that were answered ok, and cannot both stand:
    a cut kept the first from the second, or two people wrote their own names."""
    if len(record.history) > FEW:
        return
    writes = [(i, op) for i, op in enumerate(record.history) if (op.f, op.type) == ("write", "ok")]
    for j, later in writes:
        for i, write in writes:
            rivals = i < j and write.key == later.key and write.value != later.value
            claims = _is_a_claim(record, write) and _is_a_claim(record, later)
            if rivals and (claims or _is_unseen(record, write, later)):
                yield i, j


def _is_a_claim(record: Record, write: Operation) -> bool:
    return write.session is not None and record.visitors[write.session].group == write.value
