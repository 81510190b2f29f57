"""Work out the sizes and names of a partition's sides from its topology and the cluster size.

For example, the topology "majority" splits 5 nodes into sides of 2 and 3 nodes.

A result row stores the sizes of the sides that its trial really had (see trial_conditions.py). This
module is for older rows and for partitions that have not run. The leader is unknown there, so the
functions give only answers that hold for every possible leader.
"""

import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import combinations

from capray.measures.side_names import side_order
from capray.replica.sites import Layout, site_order
from capray.scenario.faults import placed_by_leader
from capray.scenario.partition_shapes import (
    ZONE,
    Groups,
    Pairs,
    ResolvedPartition,
    named_shape,
    needs_zones,
    resolve,
    shape_problems,
)
from capray.scenario.zones import ZONE_NAMES


def _possible_partitions(
    shape: str, nodes: int, zones: Layout, has_leader: bool = True, leaders: Iterable[int] = ()
) -> Iterator[tuple[int, ResolvedPartition]]:
    """Yield (leader, partition) pairs that show every way in which a topology can split a cluster.

    The split of the topology `shape` can depend on which node leads. Only those leaders are tried
    that can give different splits, and also the nodes in `leaders`. Nothing is yielded if the
    topology is unknown, or names a site that the zone layout `zones` lacks.
    """
    regions = tuple(ZONE_NAMES[zone] for zone in site_order(zones))
    is_named = named_shape(shape) is not None
    has_other_sites = not is_named and ":" in shape.replace(ZONE, "")
    if (
        has_other_sites
        or (needs_zones(shape) and not zones)
        or shape_problems(shape, nodes, regions)
    ):
        return
    tried = {0, *leaders}
    if has_leader and needs_zones(shape):
        tried.update(map(regions.index, regions))
    if has_leader and not is_named and placed_by_leader(shape):
        # The leader leaves its own group, so each group and each gap between groups needs a case.
        tried.update(int(it) + step for it in re.findall("[0-9]+", shape) for step in (0, 1))
    for leader in sorted(tried.intersection(range(nodes))):
        yield leader, resolve(shape, nodes, leader, regions=regions)


def sizes_of_separated_sides(groups: Groups, blocked: Pairs) -> tuple[int, ...]:
    """Return the number of nodes on each side of a partition, smallest first, such as `(2, 3)`.

    `groups` lists the nodes of each side, and `blocked` the links that are cut. The result is empty
    if two sides are still connected, as in a partial partition.
    """
    links = set(blocked)
    are_apart = all(
        (a, b) in links or (b, a) in links
        for group, other in combinations(groups, 2)
        for a in group
        for b in other
    )
    return tuple(sorted(map(len, groups))) if are_apart else ()


@lru_cache(maxsize=1024)
def certain_side_sizes(
    shape: str, nodes: int, zones: Layout = 0, has_leader: bool = True
) -> tuple[int, ...] | None:
    """Return the number of nodes on each side of a partition, smallest first, if that is certain.

    The result is None if the sizes are unknown or depend on which node leads. It is empty for a
    partial partition.

    >>> certain_side_sizes("leader-zone", 6, 3), certain_side_sizes("leader-zone", 5, 3)
    ((2, 4), None)
    """
    splits = {
        sizes_of_separated_sides(partition.groups, partition.blocked)
        for _, partition in _possible_partitions(shape, nodes, zones, has_leader)
    }
    return splits.pop() if len(splits) == 1 else None


@lru_cache(maxsize=1024)
def certain_group_names(shape: str, nodes: int, zones: Layout = 0) -> tuple[str, ...]:
    """Return the names that the topology `shape` gives a partition's sides, in display order.

    The result is empty if no side has a name, or if the order depends on which node leads.

    >>> certain_group_names("west=0,1|east=2", 3)
    ('east', 'west')
    """
    if named_shape(shape) is not None:
        return ()
    orders = set()
    for _, partition in _possible_partitions(shape, nodes, zones):
        named = sorted(zip(map(side_order, partition.groups), partition.names))
        orders.add(tuple(name for _, name in named))
    return orders.pop() if len(orders) == 1 else ()


@lru_cache(maxsize=1024)
def certain_group_order(
    shape: str, nodes: int, zones: Layout, has_leader: bool, groups: Groups
) -> tuple[int, ...]:
    """Return the lowest node of each side of a partition, in the order that a trial's record uses.

    `groups` lists the nodes of each side in any order, and `shape` is the partition's topology. The
    result is empty if the record's order depends on the leader or on the seed.

    >>> certain_group_order("2,3|0,1", 4, 0, True, ((0, 1), (2, 3)))
    (2, 0)
    """
    topology = named_shape(shape)
    if topology and topology.select is not None and not topology.by_zone:
        return ()  # The seed has chosen the nodes.
    leaders = range(nodes) if has_leader else ()
    orders = {
        tuple(map(min, partition.groups))
        for _, partition in _possible_partitions(shape, nodes, zones, has_leader, leaders)
        if set(map(frozenset, partition.groups)) == set(map(frozenset, groups))
    }
    return orders.pop() if len(orders) == 1 else ()


def describe_zones(zones: Layout) -> str:
    """Return a phrase such as `3 zones` or `2 zones (4+2 nodes)`."""
    if isinstance(zones, int):
        return f"{zones} zones"
    return f"{len(zones)} zones ({'+'.join(map(str, zones))} nodes)"


def side_sizes(shape: str, nodes: int, zones: Layout = 0) -> tuple[int, ...]:
    """Return the number of nodes on each side of a partition, smallest side first.

    The result is empty for a partial partition, in which nodes of different sides are still
    connected, and if the sizes depend on which node leads.

    >>> side_sizes("majority", 5), side_sizes("0,1|2,3|4,5", 6), side_sizes("bridge", 5)
    ((2, 3), (2, 2, 2), ())
    """
    return certain_side_sizes(shape, nodes, zones) or ()


@lru_cache(maxsize=1024)
def puts_leader_in_minority(shape: str, nodes: int, zones: Layout = 0) -> bool:
    """Return whether a partition topology always leaves the leader on a minority side.

    >>> puts_leader_in_minority("leader,2|rest", 5), puts_leader_in_minority("0|rest", 5)
    (True, False)
    """
    outcomes = {
        any(leader in side and 2 * len(side) < nodes for side in partition.groups)
        for leader, partition in _possible_partitions(shape, nodes, zones)
    }
    return placed_by_leader(shape) and outcomes == {True}
