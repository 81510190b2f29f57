"""Determine which nodes are expected to serve requests at each moment of a trial.

- During a network partition, the largest side that has a running node serves. Overlapping
  partitions divide the cluster together.
- If the largest sides of a complete partition are equal, the sides without the leader serve,
  because their clients are the ones who wait for a failover.
- A side keeps this part after its partition heals, until the next fault begins. Its connections may
  take seconds to recover, and the clients of the other side must not hide that.
- A node that is down does not serve. If every node is down, all of them are expected to.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from capray.measures.inputs.phases import FaultTimeline, active_spans_at, span_of
from capray.record.record import FaultWindow

Nodes = frozenset[int]
LeadersAt = Callable[[int], Collection[int]]


class ServingSide(NamedTuple):
    """The serving nodes of one time segment.

    `side` includes the nodes that are down, whose remote clients can still move to another server.
    `partition` is the network partition that chose the side, if any.
    """

    side: Nodes
    running: Nodes
    partition: FaultWindow | None = None


def serving_sides(calendar: FaultTimeline, leaders_at: LeadersAt) -> list[ServingSide]:
    """Return the serving side for each time segment in `calendar.cells`.

    The time before the first fault gets the side of that fault, so that the requests in flight at
    its start are judged like those that follow.
    """
    everyone = frozenset(range(calendar.nodes))
    starts = {fault.at for fault in calendar.faults}
    active = active_spans_at([span_of(cut) for cut in calendar.cuts], calendar.edges)
    cuts: list[FaultWindow] = []
    sides = []
    for at, numbers in zip(calendar.edges, active):
        if numbers or at in starts:
            cuts = [calendar.cuts[number] for number in numbers]
        up = calendar.up_at(at) or everyone
        side = _largest_side(cuts, up, leaders_at) if cuts else everyone
        sides.append(ServingSide(side, side & up, cuts[-1] if cuts else None))
    return sides[:1] + sides


def _largest_side(cuts: Sequence[FaultWindow], up: Nodes, leaders_at: LeadersAt) -> Nodes:
    groups = [frozenset(group) for group in cuts[0].groups]
    for cut in cuts[1:]:
        groups = [both for own in groups for other in cut.groups if (both := own & {*other})]
    groups = [group for group in groups if group & up]
    size = max(map(len, groups), default=0)
    largest = [group for group in groups if len(group) == size]
    if len(largest) > 1 and all(map(_is_complete, cuts)):
        leaders = leaders_at(cuts[-1].at - 1)
        largest = [group for group in largest if group.isdisjoint(leaders)] or largest
    return frozenset().union(*largest) or up


def _is_complete(cut: FaultWindow) -> bool:
    """Return whether a partition blocks all links between its sides. Imported ones list no links."""
    sizes = [len(group) for group in cut.groups]
    return not cut.blocked or len(cut.blocked) >= sum(sizes) ** 2 - sum(n * n for n in sizes)
