"""Refute a long history of reads and writes by checking only a short excerpt of it.

To explain a violation, capray changes the history in many small ways and checks each result. Most of
these histories still fail at the same place, which an excerpt shows at a fraction of the cost.

A linearizable history stays linearizable if reads are removed, and then any writes whose values no
remaining read returned. If such an excerpt is not linearizable, neither is the whole history.
"""

from collections.abc import Sequence

from capray.measures.checkers.linearizability.zones import build_value_clusters, check_zones
from capray.measures.checkers.value_equality import canonical
from capray.record.record import Operation

NEIGHBOURS = 200


def fails_near(ops: Sequence[Operation], position: int, initial: object) -> bool:
    """Return whether the operations around `position` prove a register's history not linearizable.

    False proves nothing. `initial` is the value that each key holds before its first write.
    """
    if len(ops) <= 2 * NEIGHBOURS or not {op.f for op in ops} <= {"read", "write"}:
        return False
    start = max(0, position - NEIGHBOURS)
    near = ops[start : position + NEIGHBOURS]
    read = {canonical(op.result) for op in near if op.f == "read"}
    far = (*ops[:start], *ops[position + NEIGHBOURS :])
    excerpt = [*(op for op in far if op.f == "write" and canonical(op.value) in read), *near]
    clusters = build_value_clusters(excerpt, initial)
    return clusters is not None and check_zones(excerpt, clusters).status == "invalid"
