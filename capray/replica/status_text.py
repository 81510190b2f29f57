"""A replica's own sentence on what it is doing, for people.

Decides: the form of such a sentence, and of the numbers in it.
May not know: who reads it. A replica says what its own state holds: whether an answer can still
come, it finds out by silence, as always; who shows the sentence may know more.
"""

from __future__ import annotations

import msgspec


class Doing(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """`says`: a sentence without its subject and its full stop; `{2}` in it stands for node 2's
    name. `awaits`: the peers whose answers would help now. `alive`: the nodes that it takes for
    alive, itself among them; null: it keeps no such list.

    The others let a page say why a client is answered or not; without them it shows the sentence
    alone. They count nodes that must agree, the replica itself among them:

    needs: to end what is under way, a request or an election
    more: in place of `needs`, how many others must still answer
    reads, writes: to answer a read or a write that comes now. `reads` alone: `awaits` has the node
        that is asked for writes.
    copies: that there are of each key, where not every node has one

    `lacks`: what the election under way is to end ("has no leader").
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
    """A node as `says` writes it."""
    return f"{{{node}}}"


def nodes_not_in_mask(nodes: int, bits: int) -> tuple[int, ...]:
    """The nodes of a cluster whose bits are not set."""
    return tuple(node for node in range(nodes) if not bits >> node & 1)
