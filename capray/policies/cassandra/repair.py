"""Apache Cassandra 5.0's anti-entropy repair (package repair): `nodetool repair -pr` on every node,
at an interval.

Decides: when replicas of a range compare Merkle trees, and which rows they then exchange.
May not know: which writes were missed, or why.

- All replicas of the range hash it, trees are compared pair by pair, and each pair that differs
  exchanges rows (repair.RepairJob), both ways (repair.SymmetricRemoteSyncTask).
- It does not begin while a neighbour is dead (repair.RepairSession).

Simplified: one tree depth for all ranges; no snapshots, no incremental repair. A session that hears
nothing more is abandoned when the node's next one begins; a real one waits for the participant's
conviction.
"""

from __future__ import annotations

from capray.policies.cassandra.messages import (
    Row,
    StreamedRows,
    SyncRequest,
    ValidationRequest,
    ValidationResponse,
)
from capray.policies.cassandra.shared_node_state import Server
from capray.policies.common import merkle

# 256 leaves to a tree of the whole ring; the real repair goes to 2**20 in all, by memory
# (repair_session_space)
DEPTH = 8


class Repair:
    """One node's part in repairs: it leads those of its own range, and takes part in others'."""

    def __init__(self, host: Server, interval_us: int) -> None:
        self.host = host
        self.interval_us = interval_us
        self.session = 0
        self.trees: dict[int, tuple[int, ...]] = {}
        self.participants: tuple[int, ...] = ()

    def start(self) -> None:
        """Schedule this node's repairs, at a phase of its own."""
        if self.interval_us:
            self.host.later(1 + self.host.stream.below(self.interval_us), self.begin)

    def begin(self) -> None:
        """Ask all replicas of the own range for their trees, if all of them are alive."""
        host = self.host
        host.later(self.interval_us, self.begin)
        if host.node >= host.settings.ring_nodes(host.nodes):
            return
        self.participants = host.topology.natural(host.node)
        if not all(host.gossiper.alive[n] for n in self.participants):
            return
        self.session += 1
        self.trees = {}
        for node in self.participants:
            host.send(node, ValidationRequest(self.session, host.node))

    def on_validation(self, src: int, message: ValidationRequest) -> None:
        """Hash what is held."""
        tree = merkle.build(self._rows(message.owner), DEPTH)
        self.host.send(src, ValidationResponse(message.session, tree))

    def _rows(self, owner: int) -> list[Row]:
        return self.host.rows((owner,))

    def on_tree(self, src: int, message: ValidationResponse) -> None:
        """With all trees here, have each pair that differs exchange what differs."""
        if message.session != self.session or src in self.trees:
            return
        self.trees[src] = message.tree
        if len(self.trees) < len(self.participants):
            return
        for index, one in enumerate(self.participants):
            for other in self.participants[index + 1 :]:
                leaves = merkle.difference(self.trees[one], self.trees[other])
                if leaves:
                    self.host.send(one, SyncRequest(self.host.node, leaves, other))

    def on_sync(self, src: int, message: SyncRequest) -> None:
        """Stream to the peer what is held in those leaves, and ask for the peer's."""
        self._stream(message.peer, message.owner, message.leaves, True)

    def _stream(self, peer: int, owner: int, leaves: tuple[int, ...], answer: bool) -> None:
        rows = tuple(row for row in self._rows(owner) if merkle.leaf(row[0], DEPTH) in leaves)
        self.host.send(peer, StreamedRows(rows, owner, leaves, answer))

    def on_rows(self, src: int, message: StreamedRows) -> None:
        """Stream back what is held, if asked, and take in what came."""
        if message.answer:
            self._stream(src, message.owner, message.leaves, False)
        for key, cell in message.rows:
            self.host.apply(key, cell)
