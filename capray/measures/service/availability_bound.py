"""The highest availability that a cut allows any protocol with so many replicas to reach.

May not know: policies, what was answered.
Source: Gilbert and Lynch 2002 (a node cannot answer for replicas that it cannot reach); the
consistency levels of Apache Cassandra 5.0, db.ConsistencyLevel.blockFor.

allowed_availability: the most that any protocol could answer in the cut: requests whose node
    reaches enough replicas for the level, both ways, or whose deadline came after heal [after
    Gilbert & Lynch 2002]
allowed_worst_node: that share at the node where it is least
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any

import numpy as np

from capray.checkers.verdict import NEVER_US
from capray.errors import invalid_value
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.history_columns import HistoryColumns, with_columns
from capray.measures.inputs.phases import Groups, span_of
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import FaultWindow, Operation

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("allowed_availability", "C"),
    Definition("allowed_worst_node", "C"),
)
LEVELS = ("ANY", "ONE", "LOCAL_ONE", "TWO", "THREE", "QUORUM", "LOCAL_QUORUM", "ALL", "SERIAL")
Cut = tuple[FaultWindow, tuple[tuple[int, int], ...]]  # and the directed links that it blocks
Placement = Mapping[str, Sequence[int]]
# Cuts that are not all in force from their beginning to their end: what they allow is not known.
IN_PARTS = ("flapping", "constrained-election")


def measure(seen: TrialData) -> dict[str, float | None]:
    """`availability_bound_columns`; none where nobody says how many replicas an operation needs."""
    if seen.needs is None:
        return {}
    record = seen.record
    return availability_bound_columns(
        seen.history, record.placement, record.nodes, record.faults, *seen.needs
    )


def needed_replicas(level: str, replicas: int) -> int:
    """How many of a key's replicas must answer at a consistency level (one data centre). ANY needs
    none: a hint will do.

    Raises InputError for an unknown level.
    """
    if level not in LEVELS:
        raise invalid_value("consistency level", level, "one of " + ", ".join(LEVELS))
    counts = {"ANY": 0, "ONE": 1, "LOCAL_ONE": 1, "TWO": 2, "THREE": 3, "ALL": replicas}
    return counts.get(level, replicas // 2 + 1)


def blocked_links(groups: Groups) -> tuple[tuple[int, int], ...]:
    """The directed links that a complete cut into these groups blocks."""
    return tuple(
        (a, b) for one in groups for other in groups if one is not other for a in one for b in other
    )


def reachable_nodes(node: int, nodes: int, blocked: Collection[tuple[int, int]]) -> frozenset[int]:
    """The nodes that `node` reaches both ways, itself among them."""
    return frozenset(
        peer
        for peer in range(nodes)
        if peer == node or ((node, peer) not in blocked and (peer, node) not in blocked)
    )


def has_enough_replicas(
    replicas: Sequence[int], within: Collection[int], needed: int | str
) -> bool:
    """Whether as many of a key's replicas as an operation needs (a number, or a consistency level)
    are among the nodes `within` reach."""
    count = needed_replicas(needed, len(replicas)) if isinstance(needed, str) else needed
    return sum(replica in within for replica in replicas) >= count


def availability_bound_columns(
    history: Sequence[Operation],
    placement: Placement,
    nodes: int,
    faults: Sequence[FaultWindow],
    read: int | str,
    write: int | str,
) -> dict[str, float | None]:
    """The columns of DEFINITIONS. Operations still open at heal count as allowed, so no measured
    share can be higher. Null without a cut, and under one that comes or goes in parts."""
    row: dict[str, float | None] = {
        f"allowed_{what}_{kind}": None
        for what in ("availability", "worst_node")
        for kind in ("read", "write")
    }
    cuts = [
        (fault, fault.blocked or blocked_links(fault.groups))
        for fault in faults
        if fault.blocked or fault.groups
    ]
    if not cuts or any(fault.shape in IN_PARTS for fault, _ in cuts):
        return row
    due, allowed = Counter[tuple[str, int]](), Counter[tuple[str, int]]()
    for (node, key, kind, *covering), count in _cases(with_columns(history), cuts, faults).items():
        blocked = {link for (_, links), over in zip(cuts, covering) if over for link in links}
        within, needed = reachable_nodes(node, nodes, blocked), read if kind == "read" else write
        due[kind, node] += count
        allowed[kind, node] += count * has_enough_replicas(placement[key], within, needed)
    for kind in {kind for kind, _ in due}:
        asked = [place for place in due if place[0] == kind]
        total = sum(due[place] for place in asked)
        row[f"allowed_availability_{kind}"] = sum(allowed[place] for place in asked) / total
        row[f"allowed_worst_node_{kind}"] = min(allowed[place] / due[place] for place in asked)
    return row


def _cases(ops: HistoryColumns, cuts: Sequence[Cut], faults: Sequence[FaultWindow]) -> Counter[Any]:
    """How many operations were due during a fault by node, key, kind, and whether each cut lasted
    for all the time in which it could have been answered."""
    during = np.zeros(len(ops), bool)
    for begins, ends in map(span_of, faults):
        during |= (begins <= ops.due) & (ops.due < ends)
    mine = np.flatnonzero(during & ops.of[""] & (ops.node >= 0))
    mine = mine[[ops[i].key is not None for i in mine.tolist()]]
    invoke, complete, deadline = ops.invoke[mine], ops.complete[mine], ops.deadline[mine]
    end = np.where(deadline < NEVER_US, deadline, np.where(complete < NEVER_US, complete, invoke))
    spans = [span_of(fault) for fault, _ in cuts]
    covering = [((begins <= invoke) & (ends > end)).tolist() for begins, ends in spans]
    keys = [ops[i].key for i in mine.tolist()]
    kinds = [("write", "read")[read] for read in ops.of["read"][mine].tolist()]
    return Counter(zip(ops.node[mine].tolist(), keys, kinds, *covering))
