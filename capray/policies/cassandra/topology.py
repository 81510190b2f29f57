"""Apache Cassandra 5.0, locator.TokenMetadata: which node owns which place on the ring while
members come and go, as one node has heard of it.

Decides: the replicas of a place now, and those that it will have once all moves are done (pending).
May not know: messages, time, which nodes are alive.

- A newcomer is no replica until it has joined. Until then it is pending where it will be one
  (TokenMetadata.calculatePendingRanges).
- A node that leaves stays a replica until it has left. Those that take over from it are pending.
- A node that replaces another takes its place.

Simplified: node i's place is the i-th of an even ring, also before it joins, unless another has
taken it.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Any

from capray.policies.common import ring

NORMAL, JOINING, LEAVING, LEFT = range(4)
# what a node does, its place, and who removes it (-1: it does so itself)
Status = tuple[int, int, int]


class Topology:
    """One node's view of the ring."""

    def __init__(self, settings: Any, nodes: int, members: Iterable[int]) -> None:
        self.settings = settings
        self.nodes = nodes
        self.places = settings.ring_nodes(nodes)
        self.normal = {node: node for node in members if node < self.places}  # place -> node
        self.joining: dict[int, int] = {}  # node -> place
        self.leaving: set[int] = set()

    def place(self, key: str) -> int:
        """The end of the range that a key falls into."""
        return ring.owner(key, self.places, self.settings.partitioner)

    def place_of(self, node: int) -> int:
        """A member's place on the ring; -1: it is no member."""
        return next((place for place, owner in self.normal.items() if owner == node), -1)

    def place_for(self, newcomer: int) -> int:
        """Its own place, or where that is another's by now, the first that is free."""
        free = [place for place in range(self.places) if place not in self.normal]
        return newcomer if newcomer in free or not free else free[0]

    def learn(self, node: int, status: Status) -> None:
        """Take in a node's status."""
        what, place, _ = status
        self.joining.pop(node, None)
        self.leaving.discard(node)
        if what == JOINING:
            self.joining[node] = place
        elif what == LEAVING:
            self.leaving.add(node)
        elif what == NORMAL:
            self.normal[place] = node
        else:
            self.normal = {at: owner for at, owner in self.normal.items() if owner != node}

    def natural(self, place: int, owners: dict[int, int] | None = None) -> tuple[int, ...]:
        """The replicas of the range that ends at a place, its owner first."""
        owners = self.normal if owners is None else owners
        settings, places = self.settings, self.places
        clockwise = (
            owners[at % places] for at in range(place, place + places) if at % places in owners
        )
        factor = settings.factors(self.nodes)[0]
        if settings.strategy == "simple":
            return tuple(islice(clockwise, factor))
        return ring.pick_replicas_across_racks(
            list(clockwise), factor, settings.centres, settings.racks
        )

    def _staying(self) -> dict[int, int]:
        return {at: owner for at, owner in self.normal.items() if owner not in self.leaving}

    def heirs(self, place: int) -> tuple[int, ...]:
        """The members that take over what those who leave hold of it."""
        now = self.natural(place)
        return tuple(node for node in self.natural(place, self._staying()) if node not in now)

    def later(self, place: int) -> tuple[int, ...]:
        """Its replicas once all that is under way is done."""
        owners = self._staying()
        owners.update((at, node) for node, at in self.joining.items())
        return self.natural(place, owners)

    def pending(self, place: int) -> tuple[int, ...]:
        """The nodes that will be replicas and are none yet: writes go there too."""
        if not self.joining and not self.leaving:
            return ()
        now = self.natural(place)
        return tuple(node for node in self.later(place) if node not in now)
