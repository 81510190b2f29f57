"""Dynamo's anti-entropy with Merkle trees (DeCandia et al. 2007, section 4.7).

A node has one Merkle tree for each key range that it replicates. Two nodes first exchange the roots
of their common ranges. If a root differs, they compare the trees and exchange the rows of the
leaves that differ. Unlike in the paper, a whole tree travels in one message instead of level by
level.
"""

import zlib
from collections import defaultdict

import msgspec

from capray.policies.common import merkle, ring
from capray.policies.common.vector_clock import Version
from capray.policies.dynamo.messages import SyncRoots, SyncRows, SyncTrees
from capray.policies.dynamo.shared_node_state import Server

DEPTH = 5  # Each key range has 32 leaves.


def clock_hash(version: Version) -> int:
    """Return a 31-bit hash of a version's vector clock and timestamp."""
    return zlib.crc32(msgspec.msgpack.encode((version[0], version[2]))) >> 1


class HashedKey(msgspec.Struct):
    """A key's place in the Merkle trees, and the hash of the versions that the key last had."""

    owner: int
    leaf: int
    versions: tuple[Version, ...] = ()
    hash: int = 0


def _empty_leaves() -> list[int]:
    return [0] * (1 << DEPTH)


class Sync:
    """The anti-entropy process of one Dynamo node."""

    def __init__(self, host: Server) -> None:
        self.host = host
        self.hashed: dict[str, HashedKey] = {}
        self.leaves: dict[int, list[int]] = defaultdict(_empty_leaves)  # by the range's owner

    def start(self) -> None:
        """Schedule the first round of anti-entropy at a random offset, unless anti-entropy is off
        or the cluster has only one node.
        """
        interval = self.host.settings.anti_entropy_interval_us
        if interval and self.host.nodes > 1:
            self.host.later(1 + self.host.stream.below(interval), self.begin)

    def begin(self) -> None:
        """Send the Merkle roots to a random reachable node that shares a key range with this
        node.
        """
        host = self.host
        host.later(host.settings.anti_entropy_interval_us, self.begin)
        mine = host.hosted(host.node)
        sharing = {
            node
            for place in mine
            for node in host.settings.clockwise(place, host.nodes, host.count)
        }
        partners = [n for n in sorted(sharing - {host.node}) if not host.membership.suspected[n]]
        if partners:
            peer = partners[host.stream.below(len(partners))]
            trees = self._trees(self._common(peer))
            host.send(peer, SyncRoots(tuple((owner, tree[0]) for owner, tree in trees)))

    def _common(self, peer: int) -> tuple[int, ...]:
        theirs = self.host.hosted(peer)
        return tuple(owner for owner in self.host.hosted(self.host.node) if owner in theirs)

    def _update_hashes(self) -> None:
        """Update the Merkle leaves for each key whose versions have changed since the last call."""
        host = self.host
        for key, versions in host.data.items():
            hashed = self.hashed.get(key)
            if hashed is None:
                owner = ring.owner(key, host.nodes, host.settings.partitioner)
                hashed = self.hashed[key] = HashedKey(owner, merkle.leaf(key, DEPTH))
            if hashed.versions is not versions:
                combined = 0
                for version in versions:
                    combined ^= merkle.row_hash(key, (clock_hash(version), version[1], 0))
                self.leaves[hashed.owner][hashed.leaf] ^= hashed.hash ^ combined
                hashed.versions = versions
                hashed.hash = combined

    def _trees(self, owners: tuple[int, ...]) -> list[tuple[int, tuple[int, ...]]]:
        self._update_hashes()
        return [(owner, merkle.build_from_leaves(self.leaves[owner])) for owner in owners]

    def on_roots(self, src: int, message: SyncRoots) -> None:
        """Respond with the Merkle trees of the key ranges whose roots differ."""
        roots = dict(message.roots)
        owners = tuple(owner for owner in self._common(src) if owner in roots)
        differing = tuple(
            (owner, tree) for owner, tree in self._trees(owners) if tree[0] != roots[owner]
        )
        if differing:
            self.host.send(src, SyncTrees(differing))

    def on_trees(self, src: int, message: SyncTrees) -> None:
        """Send the rows of the Merkle leaves that differ, and ask for the peer's rows of those
        leaves.
        """
        theirs = dict(message.trees)
        leaves = [
            (owner, merkle.difference(tree, theirs[owner]))
            for owner, tree in self._trees(tuple(theirs))
        ]
        wanted = tuple((owner, differing) for owner, differing in leaves if differing)
        if wanted:
            self.host.send(src, SyncRows(self._of_leaves(wanted), wanted))

    def _of_leaves(
        self, wanted: tuple[tuple[int, tuple[int, ...]], ...]
    ) -> tuple[tuple[str, Version], ...]:
        self._update_hashes()
        leaves = dict(wanted)
        rows: dict[int, list[tuple[str, Version]]] = {owner: [] for owner in leaves}
        for key, hashed in self.hashed.items():
            if hashed.leaf in leaves.get(hashed.owner, ()):
                rows[hashed.owner] += [(key, version) for version in hashed.versions]
        return tuple(row for of_owner in rows.values() for row in of_owner)

    def on_rows(self, src: int, message: SyncRows) -> None:
        """Store the peer's rows, and send this node's rows if the peer asked for them."""
        for key, version in message.rows:
            self.host.apply(key, version)
        if message.leaves:
            self.host.send(src, SyncRows(self._of_leaves(message.leaves), ()))
