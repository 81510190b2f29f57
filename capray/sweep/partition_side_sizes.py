"""Properties of a partition topology that follow from its name and the cluster size.

Reports use these functions to describe the sides of a partition from a result row alone.
"""

from __future__ import annotations

from itertools import combinations

from capray.replica.sites import Layout, site_order
from capray.scenario.faults import placed_by_leader
from capray.scenario.partition_shapes import ResolvedPartition, resolve
from capray.scenario.partition_shapes import needs_zones as needs_zones  # noqa: PLC0414
from capray.scenario.zones import ZONE_NAMES


def _resolve_with_first_leader(shape: str, nodes: int, zones: Layout) -> ResolvedPartition:
    """Compute the sides and blocked links of a partition topology, assuming that node 0 leads.

    The result is empty if the topology `shape` refers to availability zones and `zones` is 0.
    """
    if needs_zones(shape) and not zones:
        return ResolvedPartition((), ())
    return resolve(shape, nodes, 0, regions=tuple(ZONE_NAMES[zone] for zone in site_order(zones)))


def describe_zones(zones: Layout) -> str:
    """Return a phrase such as `3 zones` or `2 zones (4+2 nodes)`."""
    if isinstance(zones, int):
        return f"{zones} zones"
    return f"{len(zones)} zones ({'+'.join(map(str, zones))} nodes)"


def side_sizes(shape: str, nodes: int, zones: Layout = 0) -> tuple[int, ...]:
    """Return the number of nodes on each side of a partition, smallest side first.

    The result is empty for a partial partition, in which nodes of different sides are still
    connected.

    >>> side_sizes("majority", 5), side_sizes("0,1|2,3|4,5", 6), side_sizes("bridge", 5)
    ((2, 3), (2, 2, 2), ())
    """
    cut = _resolve_with_first_leader(shape, nodes, zones)
    blocked = {frozenset(link) for link in cut.blocked}
    apart = all(
        frozenset((a, b)) in blocked
        for group, other in combinations(cut.groups, 2)
        for a in group
        for b in other
    )
    return tuple(sorted(map(len, cut.groups))) if apart else ()


def puts_leader_in_minority(shape: str, nodes: int, zones: Layout = 0) -> bool:
    """Return whether a partition topology always leaves the leader on a minority side.

    >>> puts_leader_in_minority("leader,2|rest", 5), puts_leader_in_minority("0|rest", 5)
    (True, False)
    """
    sides = (
        _resolve_with_first_leader(shape, nodes, zones).groups if placed_by_leader(shape) else ()
    )
    return any(0 in side and 2 * len(side) < nodes for side in sides)
