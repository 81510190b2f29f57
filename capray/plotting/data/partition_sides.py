"""Find the sides of a partition for which a trial's row has metrics.

A side is named as in those columns. If one group has most of the nodes, the sides are `minority` and
`majority`. Otherwise each group is named after its nodes, as in `n0n1`.
"""

from __future__ import annotations

import re

from capray.common.plain_data import Row

SIDES = ("minority", "majority")
AVAILABILITY_OF = "availability_during_"  # A side's name completes this column.
MEMBERS = re.compile(AVAILABILITY_OF + r"((?:n\d+)+)$")  # a side that is named after its nodes


def measured_sides(row: Row) -> tuple[str, ...]:
    """Return the sides of a trial, beginning with the minority or with the group of node 0.

    >>> measured_sides({"availability_during_n2n3": 0.0, "availability_during_n0n1": 1.0})
    ('n0n1', 'n2n3')
    """
    if any(row.get(AVAILABILITY_OF + side) is not None for side in SIDES):
        return SIDES
    groups = filter(None, map(MEMBERS.match, row))
    return tuple(sorted(it[1] for it in groups if row[it[0]] is not None))
