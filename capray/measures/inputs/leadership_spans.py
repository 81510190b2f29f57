"""The times in which each node announced that it led.

Decides: when a node's reign begins and ends. Others may not follow it
(capray.measures.service.leaders).
May not know: policies, measures.
"""

from __future__ import annotations

from collections.abc import Iterator

from capray.measures.inputs.phases import CRASHES, fault_spans_by_node
from capray.record.record import Record

LEADER = "leader"


def leadership_spans(record: Record, node: int | None = None) -> Iterator[tuple[int, int, int]]:
    """When a node took itself for the leader: from, until, the node. Null: all nodes, one after
    another."""
    if node is None:
        for each in range(record.nodes):
            yield from leadership_spans(record, each)
        return
    told = [(at, role) for at, who, role in record.roles or () if who == node]
    told += [(at, "") for at, _ in fault_spans_by_node(record.faults, CRASHES).get(node, ())]
    since = -1
    for at, role in sorted(told, key=lambda each: each[0]):
        if role == LEADER and since < 0:
            since = at
        elif role != LEADER and since >= 0:
            yield since, at, node
            since = -1
    if since >= 0:
        yield since, record.end, node


def leaders_at(record: Record, at_us: int) -> list[int]:
    """The nodes that take themselves for the leader: several where a cut has left each side one."""
    return [node for begins, ends, node in leadership_spans(record) if begins <= at_us < ends]
