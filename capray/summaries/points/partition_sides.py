"""Find the sides of a partition for which a trial's row has metrics, and name them for a reader.

Each side has a stored name, which ends its columns, as in `availability_during_minority`. If one
group has most of the nodes, the stored names are `minority` and `majority`. Otherwise they list the
nodes, as in `n0n1`. `capray.measures.side_names` defines the order and the names that a reader
sees.
"""

import re
from collections.abc import Sequence

from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.measures.side_names import name_side_by_nodes, side_order
from capray.policies.profiles import registered_profile
from capray.summaries.points.plot_series import ZONES
from capray.sweep.running.trial_conditions import Split, read_splits
from capray.sweep.specification.partition_side_sizes import certain_group_names, certain_group_order

SIDES = ("minority", "majority")
AVAILABILITY_OF = "availability_during_"  # A side's name completes this column.
MEMBERS = re.compile(AVAILABILITY_OF + r"((?:n\d+)+)$")  # a side that is named after its nodes
HALVES = ("with node 0", "without node 0")  # for even splits whose nodes differ between trials


def measured_sides(row: Row) -> tuple[str, ...]:
    """Return the stored names of a trial's sides, in the order in which they are shown.

    >>> measured_sides({"availability_during_n2n3": 0.0, "availability_during_n0n1": 1.0})
    ('n0n1', 'n2n3')
    """
    if any(row.get(AVAILABILITY_OF + side) is not None for side in SIDES):
        return SIDES
    columns = filter(None, map(MEMBERS.match, row))
    sides = (it[1] for it in columns if row[it[0]] is not None)
    return tuple(sorted(sides, key=lambda side: side_order(nodes_of_side(side))))


def nodes_of_side(side: str) -> tuple[int, ...]:
    """Return the node numbers in a side's stored name, such as (0, 1) for `n0n1`."""
    return tuple(map(int, side.split("n")[1:]))


def name_measured_sides(trials: Sequence[Row]) -> tuple[str, ...]:
    """Return a display name for each side that fits all of these trials.

    The names are in the order of `measured_sides`. The result is empty if the trials were split so
    differently that no names fit all of them.
    """
    names = {own for row in trials if (own := _name_own_sides(row))}
    if len(names) == 1:
        return names.pop()
    sides = {own for row in trials if (own := measured_sides(row))}
    if SIDES in sides:
        return SIDES if sides == {SIDES} else ()
    splits = {tuple(len(nodes_of_side(side)) for side in own) for own in sides}
    if {len(split) for split in splits} == {2}:
        return HALVES
    if len(splits) != 1:
        return ()
    return tuple(f"side {at} ({format_count(n, 'node')})" for at, n in enumerate(splits.pop(), 1))


def _name_own_sides(row: Row) -> tuple[str, ...]:
    sides = measured_sides(row)
    usual = sides if sides == SIDES else [name_side_by_nodes(nodes_of_side(it)) for it in sides]
    given = list_given_names(row)
    if len(given) != len(sides):  # The minority can consist of several groups.
        return tuple(usual)
    return tuple(name or fallback for name, fallback in zip(given, usual))


def list_given_names(row: Row) -> tuple[str, ...]:
    """Return the names that the user gave to the groups of a trial's partition, in display order.

    A group without a name gets "". The result is empty if no group has a name, or if the row does
    not reveal the order of the groups.
    """
    return certain_group_names(str(row.get("shape")), row.get("nodes") or 0, row.get(ZONES, 0))


def locate_numbered_sides(row: Row, lowest_nodes: Sequence[int] = ()) -> list[int]:
    """Match the sides that a trial calls `side 1`, `side 2` and so on with those in its result row.

    A trial's request counts over time number the sides, whereas its result columns name them by
    their nodes. Return each numbered side's index in `measured_sides(row)`. For example, if the row
    has the sides `n0n1` and `n2n3`, and `side 1` holds nodes 2 and 3, the result is [1, 0].

    `lowest_nodes` has the lowest node of each numbered side, if that was stored with the counts.
    The result is empty if the sides cannot be matched.
    """
    sides = measured_sides(row)
    if sides in ((), SIDES):
        return []
    groups = tuple(map(nodes_of_side, sides))
    if not lowest_nodes:
        has_leader = bool(registered_profile(str(row.get("policy", ""))).leader)
        shape, zones = str(row.get("shape")), row.get(ZONES, 0)
        lowest_nodes = certain_group_order(shape, row["nodes"], zones, has_leader, groups)
    lowest = list(map(min, groups))
    return list(map(lowest.index, lowest_nodes)) if sorted(lowest) == sorted(lowest_nodes) else []


def split_of(row: Row) -> Split:
    """Return the number of nodes on each side of a trial's partition, smallest side first.

    The result is empty unless the trial had exactly one partition. It is also empty if that
    partition was partial, or if its sides are unknown.
    """
    splits = splits_of(row) or []
    return splits[0] if len(splits) == 1 else ()


def splits_of(row: Row) -> list[Split] | None:
    """Return the node counts of the sides for each partition of a trial, or None if unknown."""
    return read_splits(row, row.get(ZONES, 0))
