"""The description of a replica's current activity that `capray play` shows.

A replica describes only its own state. For example, it says which peers it is waiting for, but it
cannot know whether a network partition will prevent their responses.
"""

import msgspec


class Activity(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A description of a replica's current activity, as `Replica.describe_activity` returns it.

    Only the field `says`, which describes the activity in words, is required. The numeric fields
    let `capray play` explain why a request succeeds or fails. The node counts in the fields
    `needs`, `reads` and `writes` include the replica itself.

    Attributes:
        says: The replica's activity, as a sentence without its subject and full stop. A placeholder
            such as `{2}` is replaced by the name of that node.
        awaits: The peers from which the replica is waiting for a response.
        alive: The nodes that the replica considers alive, including itself, or None if the replica
            keeps no such list.
        needs: How many nodes must agree to finish the current request or election.
        more: How many other nodes must still respond. Set this field as an alternative to the total
            count in the field `needs`.
        reads: How many nodes must agree to serve a new read.
        writes: How many nodes must agree to serve a new write. A replica that serves reads but
            forwards writes leaves this field at 0, and lists the node that handles writes in
            `awaits`.
        copies: The number of replicas of each key, if not every node stores every key.
        lacks: Why the replica holds an election, as a phrase without its subject, such as "has no
            leader".

    Example:
        >>> Activity("waits for a vote from {2}", awaits=(2,), needs=2).awaits
        (2,)
    """

    says: str
    awaits: tuple[int, ...] = ()
    alive: tuple[int, ...] | None = None
    needs: int = 0
    more: int = 0
    reads: int = 0
    writes: int = 0
    copies: int = 0
    lacks: str = ""


def node_placeholder(node: int) -> str:
    """Return the placeholder for a node's name in `Activity.says`, such as `{2}`."""
    return f"{{{node}}}"


def nodes_not_in_mask(nodes: int, bits: int) -> tuple[int, ...]:
    """Return the node numbers below `nodes` whose bits are not set in the mask `bits`."""
    return tuple(node for node in range(nodes) if not bits >> node & 1)
