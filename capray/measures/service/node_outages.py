"""Find the write outage of the slowest node, which the successes of other nodes can hide.

A node's own client cannot change its server. If ZooKeeper's observers reconnect 20 s after the
voters have elected a leader, the serving side has a short outage, but their clients have a long one.

One node gets few requests, so its gaps between successes are mostly idle time. This module therefore
measures only what the requests prove: a run of failed writes, or the wait for a successful one.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING

import numpy as np

from capray.measures.inputs.history_columns import Flags, Times
from capray.measures.inputs.leadership_spans import leadership_spans
from capray.measures.inputs.phases import span_of
from capray.measures.inputs.request_waits import request_ends
from capray.measures.service.request_gaps import Outage
from capray.scenario.fault_kinds import KindsWith, kind_named

if TYPE_CHECKING:
    from capray.measures.service.outages import OutageFinder

STOPS = KindsWith("can_stop_node")
MEMBERSHIP_CHANGES = KindsWith("changes_members")
LEAST_FAILURES = 3  # Two failures can belong to separate events, such as a fault's start and end.
# A run of failures counts if scattered failures would produce it in less than this fraction of trials.
CHANCE = 0.01


def find_slowest_node_outage(finder: OutageFinder) -> Outage | None:
    """Return the longest write outage of a node's own client on the serving side.

    No node can write while its whole side cannot, so the result is the side's outage unless a node
    had a longer one. It is None if the side has no outage, or if only named clients wrote there.
    """
    ops, side = finder.ops, finder.write_outage
    if side is None:
        return None
    own = ops.of["write"] & ~finder.units.is_named & (ops.node >= 0)
    counted = own & finder.on_side[1] & (ops.invoke >= (finder.calendar.begins or 0))
    if not counted.any():
        return None
    ordered = np.flatnonzero(own)
    ordered = ordered[np.lexsort((ops.due[ordered], ops.node[ordered]))]
    ends = np.cumsum(np.bincount(ops.node[ordered])).tolist()
    by_node = [ordered[start:end] for start, end in pairwise([0, *ends]) if start < end]
    for positions in by_node:
        counted[positions] &= _is_expected_to_write(finder, positions)
    outages = [
        Outage(0, 0, True) if side.group else side,  # A named client's outage is no node's.
        *_runs_of_failures(finder, by_node, counted),
        *_longest_wait(finder, counted),
    ]
    worst = max(outages, key=lambda outage: outage.length_us)
    return worst._replace(ended=all(outage.ended for outage in outages))


def _is_expected_to_write(finder: OutageFinder, positions: Times) -> Flags:
    """Flag those of one node's writes whose failure would be an outage of that node.

    After a fault has stopped, added or removed the node, it counts again from its next success. A
    node that never accepted a write as a follower is a read-only replica whenever it does not lead.
    """
    ops = finder.ops
    node, due, ok = int(ops.node[positions[0]]), ops.due[positions], ops.ok[positions]
    leads = np.zeros(len(positions), bool)
    if finder.seen.has_record:
        ends = request_ends(ops, positions)
        for since, until, _ in leadership_spans(finder.seen.record, node):
            leads |= (ends >= since) & (due < until)
    expected: Flags = leads | (ok & ~leads).any()
    for fault in finder.calendar.faults:
        if node in fault.nodes and (fault.kind in STOPS or fault.kind in MEMBERSHIP_CHANGES):
            # A new member also fails before its fault, and a leaving one still works for a while.
            since = fault.at if (ok & (due < fault.at)).any() else 0
            is_gone = fault.until is None or fault.kind in MEMBERSHIP_CHANGES and not ok[-1]
            recovered = ok & (due >= (fault.until or 0)) & (not is_gone)
            expected &= (due < since) | (due > due[recovered].min(initial=due[-1]))
    return expected


def _find_runs(flags: Flags) -> list[tuple[int, int]]:
    """Return the first index of each run of true flags, and the index after that run."""
    padded = np.concatenate(([False], flags, [False]))
    edges = np.flatnonzero(padded[1:] != padded[:-1]).tolist()
    return list(zip(edges[::2], edges[1::2]))


def _runs_of_failures(
    finder: OutageFinder, by_node: Sequence[Times], counted: Flags
) -> Iterator[Outage]:
    """Yield each significant run of failures, from the start of its first write to that of its last."""
    ops, failed = finder.ops, counted & finder.outcomes[1]
    segments = np.searchsorted(np.array(finder.calendar.edges, np.int64), ops.due, "right")
    # Each node's longest run in a time segment may be an outage, so it is left out of the rate of
    # scattered failures. Under packet loss, even that run is usually a part of them.
    is_background = counted.copy()
    runs = []
    for positions in by_node:
        longest: dict[int, Times] = {}
        for first, after in _find_runs(failed[positions]):
            run = positions[first:after]
            runs.append((run, after < len(positions)))
            segment = int(segments[run[0]])
            longest[segment] = max(longest.get(segment, run), run, key=len)
        for run in longest.values():
            is_background[run] = False
    for fault in finder.calendar.faults:
        if "loss" in kind_named(fault.kind).takes:
            since, until = span_of(fault)
            is_background |= counted & (ops.due >= since) & (ops.due < until)
    count = len(finder.calendar.cells)
    writes = np.bincount(segments[is_background], minlength=count).tolist()
    failures = np.bincount(segments[is_background & failed], minlength=count).tolist()
    least = np.array(list(map(_least_significant_run, writes, failures)), np.int64)
    for run, has_ended in runs:
        if len(run) >= least[segments[run]].min():
            since, until = int(ops.due[run[0]]), int(ops.due[run[-1]])
            yield Outage(since, until, has_ended, nodes=frozenset([int(ops.node[run[0]])]))


def _least_significant_run(writes: int, failures: int) -> int:
    """Return how many consecutive failures are too many for scattered `failures` among `writes`.

    Under packet loss, a node with few requests can fail several times in a row by chance.

    >>> _least_significant_run(400, 0), _least_significant_run(400, 40)
    (3, 5)
    """
    length, expected_runs = 0, float(writes)
    while length < LEAST_FAILURES or expected_runs >= CHANCE:
        length += 1
        expected_runs *= failures / (writes + 1)  # A logarithm could differ between platforms.
    return length


def _longest_wait(finder: OutageFinder, counted: Flags) -> Iterator[Outage]:
    """Yield the wait of the slowest successful write, if there was any."""
    ops = finder.ops
    writes = np.flatnonzero(counted & finder.outcomes[0])
    if len(writes):
        due, ends = ops.due[writes], request_ends(ops, writes)
        slowest = int((ends - due).argmax())
        nodes = frozenset([int(ops.node[writes[slowest]])])
        yield Outage(int(due[slowest]), int(ends[slowest]), True, nodes=nodes)
