"""Determine which nodes are expected to serve requests at each moment of a trial.

- During a network partition, the largest side that has a running node serves. Overlapping
  partitions divide the cluster together.
- If the largest sides of a complete partition are equal, the sides without the leader serve,
  because their clients are the ones who wait for a failover. If no side or every side has a leader,
  all of them serve. Their clients cannot use each other's servers, so each is also examined alone.
- A side remains the serving side after its partition heals, until the next fault begins. Its
  connections may take seconds to recover, and the clients of the other side must not hide that.
- A node that is down does not serve. If every node is down, all of them are expected to.
"""

from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from capray.measures.inputs.phases import FaultTimeline, active_spans_at, span_of
from capray.record.record import FaultWindow

Nodes = frozenset[int]
LeadersAt = Callable[[int], Collection[int]]


class ServingSide(NamedTuple):
    """The serving nodes of one time segment.

    `side` includes the nodes that are down, whose remote clients can still move to another server.
    `partition` is the network partition that chose the side, if any. `groups` divides `side` into
    the equal sides of a complete partition, and otherwise has a single entry.
    """

    side: Nodes
    running: Nodes
    partition: FaultWindow | None = None
    groups: tuple[Nodes, ...] = ()

    def parts(self, datacenters: Sequence[Collection[int]]) -> list[Nodes]:
        """Split the serving side into sets of nodes whose outages must be measured separately.

        If a partition has several equally large sides that all serve, each is one set. If
        `datacenters` lists the nodes of each data centre, the sets are also split by data centre. A
        set without a running node is omitted.
        """
        parts = (group.intersection(it) for group in self.groups for it in datacenters or [group])
        return [part for part in parts if part & self.running]


def serving_sides(calendar: FaultTimeline, leaders_at: LeadersAt) -> list[ServingSide]:
    """Return the nodes that are expected to serve in each time interval of a trial.

    The intervals lie between the starts and ends of faults, as in `calendar.cells`. The interval
    before the first fault gets the serving side of that fault, so that the requests in flight at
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
        groups = _largest_sides(cuts, up, leaders_at) if cuts else [everyone]
        side = frozenset().union(*groups)
        sides.append(ServingSide(side, side & up, cuts[-1] if cuts else None, tuple(groups)))
    return sides[:1] + sides


def _largest_sides(cuts: Sequence[FaultWindow], up: Nodes, leaders_at: LeadersAt) -> list[Nodes]:
    groups = [frozenset(group) for group in cuts[0].groups]
    for cut in cuts[1:]:
        groups = [both for own in groups for other in cut.groups if (both := own & {*other})]
    groups = [group for group in groups if group & up]
    size = max(map(len, groups), default=0)
    largest = [group for group in groups if len(group) == size]
    if len(largest) > 1 and all(map(_is_complete, cuts)):
        leaders = leaders_at(cuts[-1].at - 1)
        return [group for group in largest if group.isdisjoint(leaders)] or largest
    return [frozenset().union(*largest) or up]


def _is_complete(cut: FaultWindow) -> bool:
    """Return whether a partition blocks all links between its sides.

    The partition of an imported history lists no links, and counts as complete.
    """
    sizes = [len(group) for group in cut.groups]
    return not cut.blocked or len(cut.blocked) >= sum(sizes) ** 2 - sum(n * n for n in sizes)
