"""Validate the faults that change a cluster's membership, and find the initial members.

- `add` starts a new node with an empty disk, and asks the cluster to accept it.
- `remove` asks the cluster to remove a node.
- `replace` does both, in the order that the database's own procedure prescribes.
- `wipe` erases a node's disk, and the node restarts under its old identity.
- `force-new-cluster` tells a node to continue alone with the data that it has.

The policy carries out a change in `Replica.on_change` and `Replica.on_join`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from capray.errors import describe_failed_checks

if TYPE_CHECKING:
    from capray.scenario.faults import Fault

CHANGES = ("add", "remove", "replace", "wipe", "force-new-cluster")
NOBODY = -1


def initial_non_members(faults: Iterable[Fault], members: int, nodes: int) -> tuple[int, ...]:
    """Return the nodes that are not members at the start of a trial.

    If `members` is not 0, these are the nodes from number `members` on. Otherwise they are the
    nodes whose first membership fault adds them, unless a `force-new-cluster` comes earlier.

    >>> from capray.scenario.faults import Fault
    >>> faults = [Fault(kind="remove", nodes=(1,)), Fault(kind="add", nodes=(3,), at_us=1)]
    >>> initial_non_members(faults, 0, 4)
    (3,)
    """
    if members:
        return tuple(range(members, nodes))
    first: dict[int, bool] = {}
    for fault in sorted(faults, key=lambda fault: fault.at_us):
        if fault.kind in CHANGES:
            for node in fault.numbers:
                first.setdefault(node, fault.kind == "add")
            first.setdefault(fault.by, fault.kind == "replace")
            if fault.kind == "force-new-cluster":
                first = dict.fromkeys(range(nodes), False) | first
    return tuple(sorted(node for node, added in first.items() if added and node != NOBODY))


def change_problems(fault: Fault, count: int) -> list[str]:
    """Return an error message for each invalid field of a membership fault."""
    whom = len(fault.nodes) == 1 or not (fault.nodes or fault.kind == "add")
    newcomer = 0 <= fault.by < count and fault.by not in fault.nodes
    another = f"the replacement, which is a different node from 0 to {count - 1}"
    lasting = f"no duration, because {fault.kind} is permanent"
    checks = [
        ("nodes", list(fault.nodes), whom, f"the node to {fault.kind}"),
        ("by", fault.by, newcomer or fault.kind != "replace", another),
        ("for", fault.for_us, fault.kind == "wipe" or not fault.for_us, lasting),
    ]
    return describe_failed_checks(checks, "fault.")


def unsupported_change_problems(
    faults: Sequence[Fault], policy: str, changes: tuple[str, ...]
) -> list[str]:
    """Return an error message for each membership fault that the policy does not support."""
    known = f"a membership change that {policy} supports: {', '.join(changes) or 'none'}"
    unknown = {*CHANGES} - {*changes}
    checks = [("kind", fault.kind, fault.kind not in unknown, known) for fault in faults]
    return describe_failed_checks(checks, "fault.")
