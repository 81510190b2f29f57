"""The state of one Dynamo node that its coordinator, its hints and its anti-entropy share: its
versions, its key ranges, its view of its peers.

Decides: which versions stand side by side here.
May not know: quorums, hints, Merkle trees.
"""

from __future__ import annotations

from typing import Any

from capray.policies.common import ring, vector_clock
from capray.policies.common.vector_clock import Version
from capray.policies.dynamo.failure_detector import Membership
from capray.policies.dynamo.settings import DynamoSettings
from capray.replica import Replica, Stream


class Server(Replica):
    """The part of a node that its coordinator, its hints and its anti-entropy share."""

    def __init__(self, node: int, nodes: int, settings: DynamoSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        self.count = settings.replicas(nodes)
        self.data: dict[str, tuple[Version, ...]] = {}
        self.number = 0
        self.membership = Membership(self)

    def recovered(self, peer: int) -> None:
        """A suspected peer has answered."""

    def lost(self, peer: int) -> None:
        """A peer is suspected."""

    @classmethod
    def placement(cls, key: str, nodes: int, settings: Any) -> tuple[int, ...]:
        """The key's coordinator and the next clockwise: the first n of its preference list."""
        return ring.simple_strategy(
            ring.owner(key, nodes, settings.partitioner), nodes, settings.replicas(nodes)
        )

    def hosted(self, node: int) -> tuple[int, ...]:
        """The key ranges (named by their owners) that a node hosts."""
        return tuple(sorted((node - i) % self.nodes for i in range(self.count)))

    def new_id(self) -> int:
        """A number for a message that is answered, unique on this node."""
        self.number += 1
        return self.number

    def apply(self, key: str, version: Version) -> None:
        """Keep a version of one's own. It can be read once the disk has it."""
        if vector_clock.has(self.data.get(key, ()), version):
            self._add(self.data, key, version)
        else:
            self.persist(("put", key, version), sync=True)
            self.when_synced(self._add, self.data, key, version)

    def _add(self, held: dict[str, tuple[Version, ...]], key: str, version: Version) -> None:
        """Put it among the siblings, unless it or one that descends from it is there; and tell the
        record."""
        siblings = held.get(key, ())
        kept, replaced = vector_clock.add(siblings, version)
        order = vector_clock.version_sort_key(version)
        if kept is not siblings:
            held[key] = kept
            self.applied(key, version[1], order, tuple([one[1] for one in replaced]))
        elif version not in siblings:
            self.applied(key, version[1], order, (), True)
