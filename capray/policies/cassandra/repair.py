"""Cassandra's anti-entropy repair, as if every node ran `nodetool repair -pr` at an interval.

All replicas of a token range build a Merkle tree. The range's owner compares the trees in pairs
(repair.RepairJob), and each pair that differs exchanges rows in both directions
(repair.SymmetricRemoteSyncTask). A repair does not start while one of the replicas is marked down
(repair.RepairSession). The class names are those of Cassandra 5.0.
"""

from capray.policies.cassandra.messages import (
    Row,
    StreamedRows,
    SyncRequest,
    ValidationRequest,
    ValidationResponse,
)
from capray.policies.cassandra.shared_node_state import Server
from capray.policies.common import merkle

# A tree has 256 leaves for the whole ring. A real repair has up to 2**20 leaves, depending on
# repair_session_space.
DEPTH = 8


class Repair:
    """One node's anti-entropy repair service.

    It coordinates the repairs of the node's own token ranges, and takes part in those of other
    nodes.
    """

    def __init__(self, host: Server, interval_us: int) -> None:
        self.host = host
        self.interval_us = interval_us
        self.session = 0
        self.trees: dict[int, tuple[int, ...]] = {}
        self.participants: tuple[int, ...] = ()
        self.place = -1  # the range of the current session
        self.remaining: list[int] = []  # the ranges that follow in this repair

    def start(self) -> None:
        """Schedule this node's first repair after a random delay, if repairs are enabled."""
        if self.interval_us:
            self.host.later(1 + self.host.stream.below(self.interval_us), self.begin)

    def begin(self) -> None:
        """Begin to repair this node's token ranges one by one, and schedule the next repair."""
        host = self.host
        host.later(self.interval_us, self.begin)
        self.remaining = host.topology.ring.ranges_of(host.node)
        self._begin_next_session()

    def _begin_next_session(self) -> None:
        """Request the Merkle trees of the next range whose replicas are all marked as up."""
        host = self.host
        while self.remaining:
            place = self.remaining.pop()
            replicas = host.topology.natural(place)
            if all(host.gossiper.alive[node] for node in replicas):
                self.place = place
                self.participants = replicas
                self.session += 1
                self.trees = {}
                for node in replicas:
                    host.send(node, ValidationRequest(self.session, place))
                return

    def on_validation(self, src: int, message: ValidationRequest) -> None:
        """Respond with the Merkle tree of this node's rows in the requested range."""
        tree = merkle.build(self._rows(message.owner), DEPTH)
        self.host.send(src, ValidationResponse(message.session, tree))

    def _rows(self, owner: int) -> list[Row]:
        return self.host.rows((owner,))

    def on_tree(self, src: int, message: ValidationResponse) -> None:
        """Store a replica's Merkle tree, and compare the trees once all have arrived.

        Each pair of replicas whose trees differ is told to exchange rows.
        """
        if message.session != self.session or src in self.trees:
            return
        self.trees[src] = message.tree
        if len(self.trees) < len(self.participants):
            return
        for index, first in enumerate(self.participants):
            for second in self.participants[index + 1 :]:
                leaves = merkle.difference(self.trees[first], self.trees[second])
                if leaves:
                    self.host.send(first, SyncRequest(self.place, leaves, second))
        self._begin_next_session()

    def on_sync(self, src: int, message: SyncRequest) -> None:
        """Exchange with another replica the rows in which their Merkle trees differ.

        This node streams its own rows, and asks the other replica to stream its rows back.
        """
        self._stream(message.peer, message.owner, message.leaves, True)

    def _stream(self, peer: int, owner: int, leaves: tuple[int, ...], answer: bool) -> None:
        rows = tuple(row for row in self._rows(owner) if merkle.leaf(row[0], DEPTH) in leaves)
        self.host.send(peer, StreamedRows(rows, owner, leaves, answer))

    def on_rows(self, src: int, message: StreamedRows) -> None:
        """Apply the rows that a repair streamed here, and send this node's rows if requested."""
        if message.answer:
            self._stream(src, message.owner, message.leaves, False)
        for key, cell in message.rows:
            self.host.apply(key, cell)
