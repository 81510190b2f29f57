"""Acknowledged writes that were lost, never visible, or in conflict.

Decides: what became of single writes, from the versions that replicas applied.
May not know: phases, sides, how replicas came to hold what they hold.

- A write is kept where a client could still read it, or what replaced it, from those who serve at
  the end (capray.measures.inputs.surviving_writes). They keep what they hold, also `late`, and what
  any of that replaced as newest on some replica that has not discarded it, step by step.
- A replica that was told only of a write's successor has seen that write too, if the successor
  replaced it where it was first applied.
- Two writes are in conflict where each was applied somewhere before it was acknowledged, and no
  replica that had the one by then had the other before it, nor the other way round; also where some
  replica held both as siblings. Where quorums of writes intersect there are none.
- Updates that commute (a counter's increments, a set's adds) are merged: of them only a pair of
  which one was lost counts.

lost_writes: ok writes, but no deletes, that nobody could read at the end, nor what had replaced
    them [Jepsen]
lost_writes_during: lost writes that were due during the faults, by side
lost_write_time: seconds of writes lost (the achieved RPO). It is the time from the start of the
    first lost write to the acknowledgement of the last, summed over the periods between the starts
    of faults
never_visible_writes: ok writes kept but never readable: older than what was there, as a slow
    clock's
conflicts: pairs of ok writes of one key, neither visible where the other was accepted; one is kept,
    or both as siblings [DeCandia et al. 2007]
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from itertools import combinations_with_replacement, pairwise

import numpy as np

from capray.checkers.value_equality import canonical
from capray.checkers.verdict import NEVER_US
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.history_columns import Flags, Times
from capray.measures.inputs.phases import FaultTimeline, metric_column_name
from capray.measures.inputs.replica_version_intervals import KeyVersions
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row
from capray.record.record import Record

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("lost_writes", "V", how="count", line="acknowledged writes lost"),
    Definition("lost_writes_during", "V", how="count", since="2026-12-20"),
    Definition("lost_write_time", "V", how="us", since="2026-12-26", line="seconds of writes lost"),
    Definition("never_visible_writes", "V", how="count", line="acknowledged writes never visible"),
    Definition("conflicts", "V", how="count", line="conflicting pairs of writes"),
)
BLOCK = 512  # pairs are compared in blocks of so many writes, so that memory stays small


def measure(seen: TrialData) -> Row:
    """`measure_acknowledged_writes`, of a trial, and by side what was lost of the writes due during
    its faults."""
    row = _acknowledged(seen)
    lost = None if row["lost_writes"] is None else lost_operations(seen)
    time_us = None if lost is None else lost_write_time_us(seen, lost)
    return {**row, **lost_by_side(seen, lost), "lost_write_time_us": time_us}


def lost_write_time_us(seen: TrialData, lost: Sequence[int]) -> int:
    """Return the length of time whose writes were lost. `lost` holds their positions in the history.

    Each fault starts a new period, so that the healthy time between two failovers does not count."""
    starts = sorted(fault.at for fault in seen.calendar.faults)
    spans: dict[int, tuple[int, int]] = {}
    for position in lost:
        op = seen.history[position]
        period = bisect_right(starts, op.invoke)
        first, last = spans.get(period, (op.invoke, op.invoke))
        spans[period] = min(first, op.invoke), max(last, op.complete or op.invoke)
    return sum(last - first for first, last in spans.values())


def measure_acknowledged_writes(
    record: Record, keys: dict[str, KeyVersions] | None, calendar: FaultTimeline
) -> Row:
    """lost_writes, never_visible_writes, conflicts; null where versions are not known."""
    seen = TrialData(record.history, calendar, record=record)
    seen.keys = keys  # it need not work them out
    return _acknowledged(seen)


def _acknowledged(seen: TrialData) -> Row:
    keys, versions = seen.keys, seen.record.versions
    if keys is None or versions is None:
        return {"lost_writes": None, "never_visible_writes": None, "conflicts": None}
    at = np.array([version.at for version in versions], np.int64)
    lost = hidden = conflicts = 0
    for key, holdings in keys.items():
        kept = seen.kept[key]
        ok = {write for write, acked in enumerate(holdings.acked) if acked is not None}
        lost += len(ok - kept)
        hidden += len((ok & kept) - holdings.visible)
        conflicts += count_conflicts(holdings, kept, at)
    # Conflicts depend on the instant of each apply, which polling a real replica cannot provide.
    counted = conflicts if seen.record.real is None else None
    return {"lost_writes": lost, "never_visible_writes": hidden, "conflicts": counted}


def lost_by_side(seen: TrialData, lost: Sequence[int] | None) -> Row:
    """lost_writes_during, and by side, of the `lost` operations by their positions; null where
    these are not known, or nobody there asked to write."""
    ops = seen.history
    places, place = ops.places(seen.calendar)
    meant = np.bincount(place[ops.of["write"]], minlength=len(places))
    count = np.bincount(place[lost] if lost else (), minlength=len(places))
    return {
        metric_column_name("lost_writes", phase, side): int(count[fitting].sum())
        if lost is not None and meant[fitting].any()
        else None
        for (phase, side), fitting in seen.calendar.places(places).items()
        if phase == "during"
    }


def lost_operations(seen: TrialData) -> list[int]:
    """The positions, in the history, of the ok writes that are lost."""
    lost = {
        (key, write)
        for key, holdings in (seen.keys or {}).items()
        for write, acked in enumerate(holdings.acked)
        if acked is not None and write not in seen.kept[key]
    }
    if not lost:
        return []
    keys = seen.keys or {}
    return [
        i
        for i, op in enumerate(seen.history)
        if op.f == "write"
        and op.type == "ok"
        and op.key in keys
        and (op.key, keys[op.key].number[canonical(op.value)]) in lost
    ]


def writes_are_serial(found: KeyVersions) -> bool:
    """Whether each write was first applied by a replica that had all earlier ones. Then no two are
    in conflict: the later one was accepted in sight of the other."""
    lines = [list(replica.turns) for replica in found.on.values()]
    by_length = sorted(lines, key=len)
    if all(one == other[: len(one)] for one, other in pairwise(by_length)):
        return True  # all replicas had them in one order
    return all(lines[node][i : i + 1] == [write] for i, (write, node) in enumerate(found.origins))


class _Lines:
    """One key's accepted writes (ok, and applied by some replica before that) by the time of their
    first application: in which turn each replica had them, and had them before their
    acknowledgement (-1: it had not), when the first and the last had them. A hint is no replica."""

    def __init__(self, holdings: KeyVersions, kept: set[int], at: Times) -> None:
        turn, seen = holdings.turns, _with_what_they_replaced(holdings)
        when = np.append(at, NEVER_US)[np.minimum(turn, len(at))]
        acked = np.array([-1 if one is None else one for one in holdings.acked], np.int64)
        first = when.min(axis=1, initial=NEVER_US)
        writes = np.flatnonzero(first <= acked)
        writes = writes[np.argsort(first[writes], kind="stable")]
        self.place = {write: i for i, write in enumerate(writes.tolist())}
        self.first = first[writes]
        # by replica, and then by write
        self.turn = np.ascontiguousarray(seen[writes].T)
        self.had = np.where(when[writes].T <= acked[writes], self.turn, -1)
        self.everywhere = np.append(at, NEVER_US)[np.minimum(self.turn, len(at))].max(
            axis=0, initial=0
        )
        self.kept = np.array([write in kept for write in self.place], bool)


def _with_what_they_replaced(holdings: KeyVersions) -> Times:
    """In which turn each replica had each write or something that descends from it: what that
    replaced where it was first applied, step by step. Later writes go first, so that a step is
    whole before it is taken on."""
    turn, replicas = holdings.turns, list(holdings.on.values())
    steps = [
        (write, older)
        for write, column in reversed(holdings.origins)
        for older in replicas[column].replaced.get(write, ())
    ]
    if not steps:
        return turn
    newer, replaced = np.array(steps, np.int64).T
    overtaken = (turn[newer] < turn[replaced]).any(axis=1)
    if not overtaken.any():
        return turn
    seen, changed, start = turn.copy(), set[int](), int(overtaken.argmax())
    for (write, older), came_first in zip(steps[start:], overtaken[start:].tolist()):
        if came_first or write in changed:
            np.minimum(seen[older], seen[write], out=seen[older])
            changed.add(older)
    return seen


def count_conflicts(found: KeyVersions, kept: set[int], at: Times) -> int:
    """Pairs of one key; `at` is when each version of the record was applied, by turn. Pairs in
    different blocks are skipped where every replica had the earlier before any had the later."""
    if not found.siblings and writes_are_serial(found):
        return 0
    lines = _Lines(found, kept, at)
    starts = range(0, len(lines.first), BLOCK)
    total = 0
    for a, b in combinations_with_replacement(starts, 2):
        one, other = slice(a, a + BLOCK), slice(b, b + BLOCK)
        if a == b or lines.everywhere[one].max() >= lines.first[b]:
            saw = _saw(lines, one, other)
            apart = ~(saw | (saw if a == b else _saw(lines, other, one)).T)
            apart &= _chosen(lines.kept[one][:, None], lines.kept[other][None, :], found.merges)
            count = int(np.count_nonzero(apart))
            total += (count - int(np.count_nonzero(apart.diagonal()))) // 2 if a == b else count
    return total + sum(_ordered_siblings(lines, found, kept, *pair) for pair in found.siblings)


def _chosen(one: Flags, other: Flags, merges: bool) -> Flags:
    """Did the policy choose between the two: is one kept; where it merges, one alone?"""
    return one ^ other if merges else one | other


def _ordered_siblings(lines: _Lines, holdings: KeyVersions, kept: set[int], a: int, b: int) -> bool:
    """Are these siblings a conflict that is not counted already: two ok writes, one kept, of which
    one saw the other?"""
    if holdings.acked[a] is None or holdings.acked[b] is None or not (a in kept or b in kept):
        return False
    if a not in lines.place or b not in lines.place:
        return True
    i, j = lines.place[a], lines.place[b]
    one, other = slice(i, i + 1), slice(j, j + 1)
    return bool(_saw(lines, one, other)[0, 0] or _saw(lines, other, one)[0, 0])


def _saw(lines: _Lines, one: slice, other: slice) -> Flags:
    """saw[i, j]: some replica that had applied i before its acknowledgement had j before it."""
    return np.asarray((lines.turn[:, None, other] < lines.had[:, one, None]).any(axis=0))
