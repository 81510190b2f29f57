"""The request with which an administrator changes the members of a cluster.

The simulator passes a `Change` to `Replica.on_change` when a membership fault begins.
"""

import msgspec


class Change(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An administrator's request to change the cluster's membership, sent to one member.

    Attributes:
        fault: The index of this fault among the trial's faults, in the order in which they began.
        what: `add`, `remove`, `replace` or `force-new-cluster`. The value `force-new-cluster` tells
            the receiving node to continue as a cluster of one node.
        node: The node to add, remove or replace.
        by: The node that takes the place of the replaced node, or -1 if the change is not a
            replacement.

    Example:
        >>> Change(fault=0, what="replace", node=1, by=3).newcomer
        3
    """

    fault: int
    what: str
    node: int
    by: int = -1

    @property
    def newcomer(self) -> int:
        """The node that joins the cluster through this change, or -1 if no node joins."""
        return self.node if self.what == "add" else self.by
