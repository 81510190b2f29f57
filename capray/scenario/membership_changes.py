"""Members that come, go, and return with an empty disk: what a schedule may ask.

    add              a node that was no member starts with an empty disk, and an administrator has
                     the members take it in
    remove           an administrator has the members go on without a node
    replace          both at once, in the order of the store's own procedure
    wipe             a node's disk is emptied, and it comes back under its old name
    force-new-cluster  a node is told to go on alone, with what it has

Decides: which fields such a fault takes, and which nodes are no members at first.
May not know: what the store makes of it. That is the policy's (`on_change`, `on_join`).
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
    """The nodes that are no members at first: all beyond the first `members`. Where that is 0,
    those of whom a schedule first says that they are added, unless a cluster was forced to forget
    them.

    >>> from capray.scenario.faults import Fault
    >>> initial_non_members([Fault(kind="remove", nodes=(1,)), Fault(kind="add", nodes=(3,), at_us=1)], 0, 4)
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
    """Complaints about a change of members in a cluster of `count` nodes."""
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
    """Complaints about changes that the policy has not."""
    known = f"a membership change that {policy} supports: {', '.join(changes) or 'none'}"
    unknown = {*CHANGES} - {*changes}
    checks = [("kind", fault.kind, fault.kind not in unknown, known) for fault in faults]
    return describe_failed_checks(checks, "fault.")
