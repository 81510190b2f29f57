"""Find the write outage of the slowest node, which the successes of other nodes can hide.

A node's own client cannot change its server. If ZooKeeper's observers reconnect 20 s after the
voters have elected a leader, the serving side has a short outage, but their clients have a long one.

One node gets few requests, so the gaps between its successes are mostly idle time, and give only an
upper bound. A node's outage is therefore its longest run of failed writes or its longest wait for a
success. capray.measures.service.request_gaps measures those, as it does for every unit. This
module chooses the writes that count.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import TYPE_CHECKING

import numpy as np

from capray.measures.inputs.history_columns import Flags, Times
from capray.measures.inputs.leadership_spans import leadership_spans
from capray.measures.inputs.phases import span_of
from capray.measures.inputs.request_waits import request_ends
from capray.measures.service.request_gaps import Outage, UnitRequests
from capray.scenario.fault_kinds import KindsWith, kind_named

if TYPE_CHECKING:
    from capray.measures.service.outages import OutageFinder

STOPS = KindsWith("can_stop_node")
MEMBERSHIP_CHANGES = KindsWith("changes_members")
LEAST_FAILURES = 3  # Two failures can belong to separate events, such as a fault's start and end.
# A run of failures counts if scattered failures would produce it in less than this fraction of trials.
CHANCE = 0.01
STRICT_CHANCE = 1e-6


def find_slowest_node_outage(finder: OutageFinder) -> Outage | None:
    """Return the longest write outage of a node's own client on the serving side.

    No node can write while its whole side is unavailable, so the result is at least as long as the
    side's outage, unless that outage was only a named client's. The result is None if the side's
    outage is None, or if only named clients sent writes on that side.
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
    requests = UnitRequests(
        finder.units,
        good=counted & ~finder.outcomes[1],
        sent=counted,
        failed=_significant_failures(finder, by_node, counted),
        unverified=finder.unverified,
        last_request_us=int(ops.due[own].max()),
    )
    of_side = Outage(0, 0, True) if side.group else side  # A named client's outage is no node's.
    of_nodes = [_outage_of_node(finder, requests, it, of_side.length_us) for it in by_node]
    worst = max([of_side, *of_nodes], key=lambda outage: outage.length_us)
    ended = of_side.ended and all(outage.ended for outage in of_nodes)
    gaps = [outage.at_most_us for outage in of_nodes if outage.at_most_us is not None]
    is_bounded = ended and len(gaps) == len(of_nodes)
    return worst._replace(
        ended=ended, at_most_us=max(worst.length_us, *gaps) if is_bounded else None
    )


def _outage_of_node(
    finder: OutageFinder, requests: UnitRequests, positions: Times, side_us: int
) -> Outage:
    """Return the longest outage that the failed and waiting writes of one node prove.

    `positions` holds the positions of the node's writes in the history, and `side_us` is the length
    of the serving side's outage. The node's failures are ignored unless some run of consecutive
    failed writes was sent over a longer time than `side_us`. The reason is that a write sent just
    before the side recovered can still time out afterwards.

    If the node's last write failed, the outage has no upper bound (`at_most_us`). It is marked as
    never ended only if the failures went on until about the end of the trial.
    """
    ops = finder.ops
    is_counted, is_failed = requests.sent[positions], requests.failed[positions]
    # A write that does not count interrupts a run, as a success does.
    exempt = [int(ops.due[positions[first]]) for first, _ in _find_runs(~is_counted)]
    runs = [positions[first:after] for first, after in _find_runs(is_failed)]
    sent_over_us = [int(ops.due[run[-1]] - ops.due[run[0]]) for run in runs]
    good = positions[requests.good[positions]]
    failed = positions[is_failed & (max(sent_over_us, default=0) > side_us)]
    since, until = requests.longest_proven(positions, good, failed, [(at, at) for at in exempt])
    outage = Outage(since, until, True, nodes=frozenset([int(ops.node[positions[0]])]))
    if not is_failed[-1]:
        return outage._replace(at_most_us=_longest_gap_us(finder, requests, positions))
    return outage._replace(ended=requests.stopped_trying(runs[-1], sent_over_us[-1]))


def _longest_gap_us(finder: OutageFinder, requests: UnitRequests, positions: Times) -> int | None:
    """Return the longest time after the first fault in which one node had no durable write.

    `positions` holds the positions of the node's writes in the history. Some writes are not
    expected to succeed, for example because the node was stopped or was not on the serving side.
    The time between two such writes counts only if a fault began or ended in it, and the node was
    on the serving side for a part of it.

    The result is None if the gap has no known end. That is the case if the node's last write
    failed, and none had succeeded since a fault last began or ended.
    """
    ops, edges = finder.ops, np.array(finder.calendar.edges, np.int64)
    begins = finder.calendar.begins or 0
    is_exempt = ~requests.sent[positions]
    is_mark = is_exempt | finder.outcomes[0][positions]
    times = np.where(is_exempt, ops.due[positions], request_ends(ops, positions))[is_mark]
    order = np.argsort(times, kind="stable")
    times = np.maximum(np.concatenate(([begins], times[order], [requests.last_request_us])), begins)
    segments = np.searchsorted(edges, times, "right")
    if finder.outcomes[1][positions[-1]] and not is_exempt[-1] and segments[-2] != segments[-1]:
        return None
    exempt = np.concatenate(([False], is_exempt[is_mark][order], [True]))
    node = int(ops.node[positions[0]])
    served = np.cumsum([0, *(node in serving.side for serving in finder.sides)])
    is_off_side = served[segments[1:] + 1] == served[segments[:-1]]
    is_left_out = exempt[:-1] & exempt[1:] & ((segments[:-1] == segments[1:]) | is_off_side)
    return int(np.diff(times)[~is_left_out].max(initial=0))


def _is_expected_to_write(finder: OutageFinder, positions: Times) -> Flags:
    """Return, for each write of one node, whether its failure would show an outage of that node.

    If a fault stops, adds or removes the node, its writes are exempt until it has served one again.
    A node that never accepted a write as a follower is taken to be a read-only replica, so its
    writes count only while it is the leader.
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
    """Return each run of consecutive true flags as (first index, index after the last)."""
    padded = np.concatenate(([False], flags, [False]))
    edges = np.flatnonzero(padded[1:] != padded[:-1]).tolist()
    return list(zip(edges[::2], edges[1::2]))


def _significant_failures(finder: OutageFinder, by_node: Sequence[Times], counted: Flags) -> Flags:
    """Return a Boolean array that marks the failed writes that indicate an outage of their node.

    A few writes can fail at random, for example under packet loss. A failed write is therefore
    marked only if it is part of a long run of consecutive failures of one node. `by_node` holds
    each node's writes as positions in the history, and `counted` marks the writes to consider.

    A run must have at least three failures. It must also pass one of two tests, which use the
    failure rate in its time interval between starts and ends of faults:

    - Random failures would produce such a run in under 1% of trials. The rate for this test leaves
      out each node's longest run, except under a fault that can lose packets.
    - Random failures would produce such a run in under one of a million trials. This test uses the
      same rate, except that under packet loss each node's longest run counts as one failure.
    """
    ops, failed = finder.ops, counted & finder.outcomes[1]
    segments = np.searchsorted(np.array(finder.calendar.edges, np.int64), ops.due, "right")
    # Each node's longest run in a time segment may be an outage, so it is left out of the rate of
    # scattered failures. Under packet loss, even that run is usually a part of them.
    is_background = counted.copy()
    is_continued = np.zeros(len(ops), bool)
    runs = []
    for positions in by_node:
        longest: dict[int, Times] = {}
        for first, after in _find_runs(failed[positions]):
            run = positions[first:after]
            runs.append(run)
            segment = int(segments[run[0]])
            longest[segment] = max(longest.get(segment, run), run, key=len)
        for run in longest.values():
            is_background[run] = False
            is_continued[run[1:]] = True
    for fault in finder.calendar.faults:
        if "loss" in kind_named(fault.kind).takes:
            since, until = span_of(fault)
            is_background |= counted & (ops.due >= since) & (ops.due < until)

    def least_by_segment(sample: Flags, chance: float) -> list[int]:
        count = len(finder.calendar.cells)
        writes = np.bincount(segments[sample], minlength=count).tolist()
        failures = np.bincount(segments[sample & failed], minlength=count).tolist()
        return [_least_significant_run(*counts, chance) for counts in zip(writes, failures)]

    # Long outages of many nodes would hide each other in that rate, so a second rate has only the
    # first failure of each longest run. It is too low under real loss, and needs a stricter test.
    least = np.minimum(
        least_by_segment(is_background, CHANCE),
        least_by_segment(is_background & ~is_continued, STRICT_CHANCE),
    )
    significant = np.zeros(len(ops), bool)
    for run in runs:
        significant[run] = len(run) >= least[segments[run]].min()
    return significant


def _least_significant_run(writes: int, failures: int, chance: float = CHANCE) -> int:
    """Return the length from which a run of failed writes is unlikely to be due to chance.

    Under packet loss, a node with few requests can fail several times in a row without an outage.
    Suppose that `failures` out of `writes` requests fail at random. The result is the shortest run
    whose expected number of occurrences is below `chance`, and is at least `LEAST_FAILURES`.

    >>> _least_significant_run(400, 0), _least_significant_run(400, 40)
    (3, 5)
    """
    length, expected_runs = 0, float(writes)
    while length < LEAST_FAILURES or expected_runs >= chance:
        length += 1
        expected_runs *= failures / (writes + 1)  # A logarithm could differ between platforms.
    return length
