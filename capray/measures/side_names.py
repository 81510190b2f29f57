"""The order and the names in which every table, figure and caption shows the sides of a partition.

The smallest side comes first, and sides of equal size are in the order of their lowest nodes. A side
has the name that the user gave it. Otherwise it is the minority or the majority, or is named after
its nodes. The names in result columns, such as `n0n1`, are only for storage (see `inputs/phases.py`).
"""

from collections.abc import Collection
from itertools import groupby

from capray.common.theme import format_count
from capray.record.record import FaultWindow

MOST_RANGES = 12  # A longer list of nodes is only counted, and `capray run --all` prints it.
MOST_CHARACTERS = 16  # A longer name of a side would not fit above a column or a panel.


def side_order(nodes: Collection[int]) -> tuple[int, int]:
    """Return the key by which sides are sorted.

    >>> sorted([(2, 3), (0, 1), (4,)], key=side_order)
    [(4,), (0, 1), (2, 3)]
    """
    return len(nodes), min(nodes, default=0)


def name_side(nodes: Collection[int], partition: FaultWindow) -> str:
    """Return the name to show for the side of a `partition` that consists of `nodes`.

    Examples are `east`, `minority` and `nodes 0,1`.
    """
    return name_side_in_words(nodes, partition) or name_side_by_nodes(nodes)


def name_side_in_words(nodes: Collection[int], partition: FaultWindow) -> str:
    """Return a side's name if the user gave it one, and otherwise `majority`, `minority` or ""."""
    if name := partition.name_of(nodes):
        return name
    if set(nodes) not in map(set, partition.groups):
        return ""
    others = sum(map(len, partition.groups)) - len(nodes)
    if len(nodes) > others:
        return "majority"
    return "minority" if len(nodes) < others and len(partition.groups) == 2 else ""


def name_side_by_nodes(nodes: Collection[int]) -> str:
    """Return a name for a side of a partition that is made from its node numbers.

    If the list would be long, the name gives only the number of nodes and the lowest node.

    >>> name_side_by_nodes([2, 3]), name_side_by_nodes(range(1, 30, 2))
    ('nodes 2,3', '15 nodes with node 1')
    """
    ranges = _list_ranges(nodes)
    if len(f"nodes {','.join(ranges)}") > MOST_CHARACTERS:
        return f"{len(nodes)} nodes with node {min(nodes)}"
    return name_nodes(nodes)


def name_nodes(nodes: Collection[int]) -> str:
    """List node numbers, and abbreviate a run of more than three.

    >>> name_nodes([4]), name_nodes([7, 0, 1, 2, 3]), name_nodes(range(0, 99, 3))
    ('node 4', 'nodes 0-3,7', '33 nodes')
    """
    ranges = _list_ranges(nodes)
    if len(ranges) > MOST_RANGES:
        return format_count(len(nodes), "node")
    return f"{'node' if len(nodes) == 1 else 'nodes'} {','.join(ranges)}"


def _list_ranges(nodes: Collection[int]) -> list[str]:
    ranges = []
    for _, pairs in groupby(enumerate(sorted(nodes)), lambda pair: pair[1] - pair[0]):
        run = [str(node) for _, node in pairs]
        ranges += [f"{run[0]}-{run[-1]}"] if len(run) > 3 else run
    return ranges
