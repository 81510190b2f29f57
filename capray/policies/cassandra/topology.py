"""One Cassandra node's view of the token ring while nodes join and leave (5.0, TokenMetadata).

The ring has evenly spaced positions, which the code calls places. Node i takes place i unless
another node already has that place.

- A joining node is not a replica until it has joined. Until then it is a pending replica of its
  future ranges (TokenMetadata.calculatePendingRanges).
- A leaving node stays a replica until it has left, and the nodes that take over its ranges are
  pending replicas.
- A node that replaces another node takes that node's place.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Any

from capray.policies.common import ring

NORMAL, JOINING, LEAVING, LEFT = range(4)
# A node's status: (state, place on the ring, the node that removes it or -1 if it leaves by
# itself).
Status = tuple[int, int, int]


class Topology:
    """One node's view of which node owns each place on the token ring."""

    def __init__(self, settings: Any, nodes: int, members: Iterable[int]) -> None:
        self.settings = settings
        self.nodes = nodes
        self.places = settings.ring_nodes(nodes)
        self.normal = {node: node for node in members if node < self.places}  # place -> node
        self.joining: dict[int, int] = {}  # node -> place
        self.leaving: set[int] = set()

    def place(self, key: str) -> int:
        """Return the place on the ring at which the token range of `key` ends."""
        return ring.owner(key, self.places, self.settings.partitioner)

    def place_of(self, node: int) -> int:
        """Return a node's place on the ring, or -1 if the node is not a member."""
        return next((place for place, owner in self.normal.items() if owner == node), -1)

    def place_for(self, newcomer: int) -> int:
        """Return the place for a joining node, which is its own place or else the first free
        place.
        """
        free = [place for place in range(self.places) if place not in self.normal]
        return newcomer if newcomer in free or not free else free[0]

    def learn(self, node: int, status: Status) -> None:
        """Update the ring with a node's new status from gossip."""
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
        """Return the replicas of the token range that ends at `place`, with the range's owner
        first.
        """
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
        """Return the nodes that become replicas of the range at `place` because other nodes
        leave.
        """
        now = self.natural(place)
        return tuple(node for node in self.natural(place, self._staying()) if node not in now)

    def later(self, place: int) -> tuple[int, ...]:
        """Return the replicas that the range at `place` will have after all joins and
        departures.
        """
        owners = self._staying()
        owners.update((at, node) for node, at in self.joining.items())
        return self.natural(place, owners)

    def pending(self, place: int) -> tuple[int, ...]:
        """Return the future replicas of the range at `place`, which already receive its writes."""
        if not self.joining and not self.leaving:
            return ()
        now = self.natural(place)
        return tuple(node for node in self.later(place) if node not in now)
