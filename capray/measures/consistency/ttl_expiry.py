"""Metrics of keys with a TTL that expired too early or too late.

Errors are measured in true time, not by the nodes' clocks. A TTL starts at an unknown moment
between the invocation and the acknowledgement of the write, so both metrics are lower bounds. A
server that lacks an acknowledged write cannot be distinguished from a server that expired the key
early.

gone_early: The longest time by which a key provably expired too early, in microseconds. It is null
    if no key disappeared early.
there_late: The longest time by which a key had provably outlived its TTL when a read still returned
    the key, in microseconds. It is null if no key expired late.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from itertools import accumulate
from typing import NamedTuple

from capray.checkers.value_equality import canonical
from capray.measures.definition import Anomaly, Definition, definitions_from_docstring
from capray.measures.inputs.trial_data import TrialData
from capray.plain_data import Row
from capray.record.record import Operation

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "gone_early",
        "H",
        worse="higher",
        is_anomaly=True,
        kind=Anomaly.EXPIRY,
        how="us",
        line="maximum early expiry of a TTL",
    ),
    Definition(
        "there_late",
        "H",
        worse="higher",
        is_anomaly=True,
        kind=Anomaly.EXPIRY,
        how="us",
        line="maximum late expiry of a TTL",
    ),
    since="2026-12-20",
)


class TtlWrites(NamedTuple):
    """The acknowledged TTL writes of one key, in order of acknowledgement.

    `answered` holds the times of acknowledgement, and `begun` the latest invocation up to each
    write. `shortest` is the shortest TTL. `ends` gives, for each value, the time by which it must
    have expired.
    """

    answered: list[int]
    begun: list[int]
    shortest: int
    ends: dict[object, int]


def measure(seen: TrialData) -> Row:
    """Return the TTL columns, or no columns if no key was written with a TTL."""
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
    """Return how many microseconds too early or too late a key expired, according to one read.

    A result of 0 or less means that the read proves no early or late expiry.
    """
    if read.result is not None:
        return read.invoke - writes.ends.get(canonical(read.result), read.invoke)
    before = bisect_left(writes.answered, read.invoke)
    lasts_until = writes.begun[before - 1] + writes.shortest if before else 0
    return lasts_until - (read.complete or 0)
