"""The assignment of nodes to sites, which are availability zones, racks or data centres.

A layout is either the number of sites or the number of nodes in each site. The nodes take the sites
in turn, and skip a site that is full. The first nodes are therefore always in different sites, and
the layouts `2` and `(3, 3)` place six nodes in the same way.
"""

from collections.abc import Hashable, Iterable, Sequence
from functools import lru_cache

type Layout = int | tuple[int, ...]
type Sites = tuple[tuple[int, ...], ...]  # the nodes of each site
ZONE, RACK, DATACENTER = "zone", "rack", "data centre"


def site_count(layout: int | Sequence[int]) -> int:
    """Return the number of sites in a layout."""
    return layout if isinstance(layout, int) else len(layout)


@lru_cache(maxsize=64)
def site_order(layout: Layout) -> tuple[int, ...]:
    """Return the sites of nodes 0, 1 and so on, up to the node at which the order repeats.

    >>> site_order(3), site_order((4, 2))
    ((0, 1, 2), (0, 1, 0, 1, 0, 0))
    """
    if isinstance(layout, int):
        return tuple(range(layout))
    turns = range(max(layout, default=0))
    return tuple(site for turn in turns for site, size in enumerate(layout) if turn < size)


def site_of(node: int, layout: Layout) -> int:
    """Return the number of a node's site."""
    if isinstance(layout, int):
        return node % layout
    order = site_order(layout)
    return order[node % len(order)]


def site_members(layout: Layout, nodes: int) -> Sites:
    """Return the nodes of each site that has any, in a cluster of `nodes` nodes."""
    return group_by_site(site_of(node, layout) for node in range(nodes))


def group_by_site(site_of_each_node: Iterable[Hashable]) -> Sites:
    """Return the nodes of each site, in the order of the sites' first nodes."""
    members: dict[Hashable, list[int]] = {}
    for node, site in enumerate(site_of_each_node):
        members.setdefault(site, []).append(node)
    return tuple(map(tuple, members.values()))


def last_node_outside(site: int, site_of_each_node: Sequence[int]) -> int:
    """Return the last node that is not in a site, as -1 if it is the last node of all.

    >>> last_node_outside(0, (0, 1, 2, 0)), last_node_outside(0, (0, 1, 2))
    (2, -1)
    """
    outside = [node for node, own in enumerate(site_of_each_node) if own != site]
    return outside[-1] if outside and site_of_each_node[-1] == site else -1


def simplify_layout(layout: int | Sequence[int]) -> Layout:
    """Replace a list of sizes with the number of sites if both place the nodes in the same way.

    >>> simplify_layout([3, 2]), simplify_layout([2, 3])
    (2, (2, 3))
    """
    if isinstance(layout, int):
        return layout
    is_descending = list(layout) == sorted(layout, reverse=True)
    is_even = not layout or (is_descending and layout[0] - layout[-1] <= 1)
    return len(layout) if is_even else tuple(layout)


def format_layout(layout: Layout) -> str:
    """Return a layout as the command line takes it, such as `3` or `4,2`."""
    return str(layout) if isinstance(layout, int) else ",".join(map(str, layout))
