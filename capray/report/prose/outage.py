"""Describe how the sides of a fault served requests: their outages, and writes on several sides.

The length of an outage is the metric `gap`, which looks only at the largest side. The outage is
attributed to the whole cluster only if all other nodes had about the same outage.
"""

from __future__ import annotations

from collections.abc import Collection
from itertools import combinations
from typing import NamedTuple

import numpy as np

from capray.measures.inputs.history_columns import HistoryColumns, with_columns
from capray.measures.inputs.leadership_spans import leadership_spans
from capray.measures.inputs.phases import FaultTimeline, span_of
from capray.record.record import FaultWindow, Record
from capray.report.prose.story_formatting import is_partial
from capray.theme import format_duration, join_names

SAME_US = 1_000_000  # Outages whose starts and ends differ by less than this are the same outage.
MOST_SIDES = 3  # Further sides that acknowledged writes are only counted.


class Outage(NamedTuple):
    """The longest time without a successful response. `ended` is false if the trial ended first."""

    since: int
    until: int
    ended: bool

    def describe(self, where: str) -> str:
        length = format_duration(self.until - self.since)
        return (
            f"{length} on {where}" if self.ended else f"at least {length} on {where} (never ended)"
        )


def describe_outage(record: Record, kind: str, gap_us: int) -> str:
    """Return a phrase such as `32 s on the majority side, ended by a failover`, followed by the
    outage of another side of a partition if that outage was longer. `gap_us` is the trial's `gap`
    for this kind of request."""
    calendar, ops = FaultTimeline(record.faults, record.nodes), with_columns(record.history)
    side, first = calendar.serving_side(), min(record.faults, key=lambda fault: fault.at)
    main = _longest_outage(ops, kind, side, first.at)
    assert main is not None, "the metric has a value only if the side received requests"
    main = main._replace(until=main.since + gap_us)
    rest = [group for group in first.groups if side.isdisjoint(group)]
    others = {
        nodes: outage
        for nodes in rest or [tuple(frozenset(range(record.nodes)) - side)]
        if (outage := _longest_outage(ops, kind, nodes, first.at))
    }
    is_shared = all(
        abs(other.since - main.since) < SAME_US and abs(other.until - main.until) < SAME_US
        for other in others.values()
    )
    is_everywhere = is_shared and len(side) + sum(map(len, others)) == record.nodes
    text = main.describe("every node" if is_everywhere else _name_side(record, first, side))
    if main.ended and _led_anew(record, (main.since + main.until) // 2, main.until):
        text += ", ended by a failover"
    nodes = max(others, key=lambda it: others[it].until - others[it].since, default=None)
    if rest and nodes and others[nodes].until - others[nodes].since >= gap_us + SAME_US:
        text += f"; {others[nodes].describe(_name_side(record, first, nodes))}"
    return text


def _longest_outage(
    ops: HistoryColumns, kind: str, nodes: Collection[int], begins: int
) -> Outage | None:
    """Return the longest outage of `nodes` after `begins`, or None if they received no request."""
    asked = ops.of[kind] & np.isin(ops.node, list(nodes))
    if not (asked & (ops.invoke >= begins)).any():
        return None
    ends = np.sort(ops.complete[asked & ops.ok & (ops.complete >= begins)])
    times = np.concatenate(([begins], ends, [ops.due[asked].max()]))
    at = int(np.diff(times).argmax())
    return Outage(int(times[at]), int(times[at + 1]), at < len(ends))


def _name_side(record: Record, fault: FaultWindow, side: Collection[int]) -> str:
    """Name the nodes on one side of a fault, for example as `the majority side`."""
    sizes = [len(group) for group in fault.groups]
    if not sizes:
        return "the unaffected nodes" if len(side) > 1 else "the unaffected node"
    if sizes.count(len(side)) == 1 and set(side) in map(set, fault.groups):
        if len(side) == max(sizes):
            return "the majority side" if 2 * len(side) > record.nodes else "the largest side"
        if len(sizes) == 2:
            return "the minority side"
    return f"{'nodes' if len(side) > 1 else 'node'} {','.join(map(str, sorted(side)))}"


def _led_anew(record: Record, since: int, until: int) -> bool:
    """Return whether a node other than the first leader became leader between `since` and
    `until`.
    """
    first, *others = sorted(leadership_spans(record)) or [(0, 0, 0)]
    return any(node != first[2] and since <= begins <= until for begins, _, node in others)


def describe_writes_on_both_sides(record: Record) -> str:
    """Count the writes that each side acknowledged in the first partition with more than one such
    side, as in `acknowledged writes: 517 on the minority side and 220 on the majority side`.

    The result is "" if there is no such partition. A write counts only if it began and ended while
    the links were blocked. The phrase names a split brain if two sides had a leader at once.
    """
    ops = with_columns(record.history)
    for number, fault in enumerate(record.faults):
        if len(fault.groups) < 2:
            continue
        since, until = span_of(fault)
        during = ops.of["write"] & ops.said_ok & (ops.invoke >= since) & (ops.complete < until)
        for index, begins, ends in record.whole:
            if index == number:
                during &= (ops.complete < begins) | (ops.invoke >= ends)
        counts = {side: int((during & np.isin(ops.node, side)).sum()) for side in fault.groups}
        sides = sorted((side for side in counts if counts[side]), key=len)
        if len(sides) > 1:
            return _describe_counts(record, fault, {side: counts[side] for side in sides})
    return ""


def _describe_counts(record: Record, fault: FaultWindow, counts: dict[tuple[int, ...], int]) -> str:
    parts = [f"{count:,} on {_name_side(record, fault, side)}" for side, count in counts.items()]
    if len(parts) > MOST_SIDES:
        parts = [f"{sum(counts.values()):,} on {len(parts)} sides"]
    when = "" if len(record.faults) == 1 else f" in the partition at {format_duration(fault.at)}"
    remarks = ["split brain"] if _had_two_leaders(record, fault) else []
    remarks += ["partial partition"] if fault.blocked and is_partial(fault) else []
    remark = f" ({', '.join(remarks)})" if remarks else ""
    return f"acknowledged writes{when}{remark}: {join_names(parts)}"


def _had_two_leaders(record: Record, fault: FaultWindow) -> bool:
    since, until = span_of(fault)
    spans = [span for span in leadership_spans(record) if span[0] < until and span[1] > since]
    return any(
        max(one[0], other[0]) < min(one[1], other[1])
        and not any({one[2], other[2]} <= set(side) for side in fault.groups)
        for one, other in combinations(spans, 2)
    )
