"""Keys written for a while that were gone too early, or there too late.

Decides: how wrong an answer was, by true time.
May not know: stores, clocks.

The time T of a write starts between its invocation and its answer.
A server that lacks an acknowledged write looks like one that dropped it early.

gone_early: longest time, at least, that a key still had when read as gone
there_late: how long after its end, at least, a read still found a key
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from itertools import accumulate
from typing import NamedTuple

from capray.checkers.value_equality import canonical
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row
from capray.record.record import Operation

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("gone_early", "H", how="us", line="keys gone before their time, by"),
    Definition("there_late", "H", how="us", line="keys there after their time, by"),
    since="2026-12-20",
)


class TtlWrites(NamedTuple):
    """The acknowledged writes of a key, by their answers: when each came, and the latest invocation
    up to it; the shortest time that one was for; by value, when it must have ended."""

    answered: list[int]
    begun: list[int]
    shortest: int
    ends: dict[object, int]


def measure(seen: TrialData) -> Row:
    """The columns of keys that end; none where nobody wrote any."""
    if "write-for" not in seen.history.functions:
        return {}
    written: dict[str | None, list[Operation]] = defaultdict(list)
    for op in seen.history:
        if op.f == "write-for" and op.type == "ok":
            written[op.key].append(op)
    keys = {key: _in_order(ops) for key, ops in written.items()}
    reads = [op for op in seen.history if op.f == "read" and op.type == "ok" and op.key in keys]
    wrong = [(op.result is None, _wrong_by(op, keys[op.key])) for op in reads]
    early = [us for found_nothing, us in wrong if found_nothing and us > 0]
    late = [us for found_nothing, us in wrong if not found_nothing and us > 0]
    return {
        "gone_early_us": max(early, default=None),
        "there_late_us": max(late, default=None),
    }


def _in_order(writes: list[Operation]) -> TtlWrites:
    writes.sort(key=lambda op: op.complete or 0)
    return TtlWrites(
        [op.complete or 0 for op in writes],
        list(accumulate((op.invoke for op in writes), max)),
        min(op.value[1] for op in writes),
        {canonical(op.value[0]): (op.complete or 0) + op.value[1] for op in writes},
    )


def _wrong_by(read: Operation, writes: TtlWrites) -> int:
    """By how many microseconds an answer was too early, or too late; 0 or less: it was right."""
    if read.result is not None:
        return read.invoke - writes.ends.get(canonical(read.result), read.invoke)
    before = bisect_left(writes.answered, read.invoke)
    lasts_until = writes.begun[before - 1] + writes.shortest if before else 0
    return lasts_until - (read.complete or 0)
