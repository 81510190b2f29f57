"""The state of a Dynamo node that its coordinator, hinted handoff and anti-entropy share.

The state consists of the node's versions of each key, its key ranges and its failure detector.
Versions with concurrent vector clocks are kept side by side as siblings.
"""

from __future__ import annotations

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
        return ring.simple_strategy(
            ring.owner(key, nodes, settings.partitioner), nodes, settings.replicas(nodes)
        )

    def hosted(self, node: int) -> tuple[int, ...]:
        """Return the key ranges that `node` replicates, each identified by the range's owner."""
        return tuple(sorted((node - i) % self.nodes for i in range(self.count)))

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
        order = vector_clock.version_sort_key(version)
        if kept is not siblings:
            held[key] = kept
            self.applied(key, version[1], order, tuple([sibling[1] for sibling in replaced]))
        elif version not in siblings:
            self.applied(key, version[1], order, (), True)
