"""The state of a Dynamo node that its coordinator, hinted handoff and anti-entropy share.

The state consists of the node's versions of each key, its key ranges and its failure detector.
Versions with concurrent vector clocks are kept side by side as siblings.
"""

from collections.abc import Iterable

from capray.policies.common import ring, vector_clock
from capray.policies.common.vector_clock import Version
from capray.policies.dynamo.failure_detector import Membership
from capray.policies.dynamo.settings import DynamoSettings
from capray.replica import Replica, Stream


class Server(Replica):
    """The base class of a Dynamo node, which stores versions and owns the failure detector."""

    settings: DynamoSettings

    def __init__(self, node: int, nodes: int, settings: DynamoSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        self.count = settings.replicas(nodes)
        self.data: dict[str, tuple[Version, ...]] = {}
        self.number = 0
        self.membership = Membership(self)

    def recovered(self, peer: int) -> None:
        """Handle the recovery of a suspected peer. The subclass overrides this hook."""

    def lost(self, peer: int) -> None:
        """Handle a new suspicion of `peer`. The subclass overrides this hook."""

    @classmethod
    def placement(cls, key: str, nodes: int, settings: DynamoSettings) -> tuple[int, ...]:
        """Return the replicas of `key`, which are its owner and the next n - 1 nodes on the
        ring.
        """
        place = ring.owner(key, nodes, settings.partitioner)
        return settings.clockwise(place, nodes, settings.replicas(nodes))

    def hosted(self, node: int) -> tuple[int, ...]:
        """Return the key ranges that `node` replicates, each identified by its place on the ring."""
        place = self.settings.place_of(node, self.nodes)
        return tuple(sorted((place - i) % self.nodes for i in range(self.count)))

    def new_id(self) -> int:
        """Return a message id that is unique on this node."""
        self.number += 1
        return self.number

    def apply(self, key: str, version: Version) -> None:
        """Store a version of a key that this node replicates. It becomes readable after the
        sync.
        """
        if vector_clock.has(self.data.get(key, ()), version):
            self._add(self.data, key, version)
        else:
            self.persist(("put", key, version), sync=True)
            self.when_synced(self._add, self.data, key, version)

    def _add(self, held: dict[str, tuple[Version, ...]], key: str, version: Version) -> None:
        """Add a version to a key's siblings unless a sibling already descends from it.

        The trial's record is also told about a superseded version, but not about a duplicate.
        """
        siblings = held.get(key, ())
        kept, replaced = vector_clock.add(siblings, version)
        if kept is siblings:
            if version not in siblings:
                self.report(key, version, late=True)
            return
        held[key] = kept
        if self.settings.client == "merging" or not siblings:
            self.report(key, version, replaced)
            return
        # A last-write-wins client never reads the other siblings, so they count as overwritten.
        old_winner, winner = vector_clock.last_write(siblings), vector_clock.last_write(kept)
        if winner is not version:
            self.report(key, version, late=True)
        if winner is not old_winner:
            self.report(key, winner, (old_winner,))

    def report(
        self, key: str, version: Version, replaced: Iterable[Version] = (), late: bool = False
    ) -> None:
        """Tell the trial's record that this node has stored a version."""
        self.applied(key, version[1], self.order_of(version), [it[1] for it in replaced], late)

    def order_of(self, version: Version) -> tuple[int, ...]:
        """Return a version's position in the order of writes, for the trial's record."""
        order = vector_clock.version_sort_key(version)
        if self.settings.client == "last-write-wins":
            # Timestamps order siblings. A write from a slow clock still replaces its ancestors, so
            # the latest timestamp in its vector clock takes the place of its own. A sibling with a
            # timestamp between those two wins, but is ordered earlier: no order fits such a cycle.
            order = (max([stamp for _, _, stamp in version[0]]), *order)
        return order
