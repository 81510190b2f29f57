"""The network's state for a TCP connection and for a client's closed socket.

These classes only hold data. `sockets.py` has the state transitions.
"""

from capray.simulation.events import Delivery
from capray.simulation.net.lane import Lane

Key = tuple[int, int, str]  # (lower node, higher node, connection name)


class Connection:
    """The state of the successive TCP connections that two nodes have under one name.

    `epoch` numbers the connections, and side 0 is the node with the lower number. Side `s` is in
    one of these states:

        up[s]  connecting_since[s]  notified_at[s]  State
        yes    -1                   past            Open, or half-open if the other side is not up.
        no     -1                   future          Closed. The node loses its sends until it knows.
        no     -1                   past            Closed. The next message starts a connect.
        no     start time           past            Connecting. `pending[s]` follows the handshake.
        yes    -1                   future          Reopened, but the node still uses the old one.

    `ready_at[s]` is the time from which the side can send, and `crashed[s]` says whether its
    process has crashed. `close_count[s]` counts how often it has closed the connection, and
    `lanes[s]` is its outgoing lane.
    """

    __slots__ = (
        *("close_count", "connecting_since", "crashed", "epoch", "high", "key", "lanes", "low"),
        *("name", "notified_at", "pending", "ready_at", "up"),
    )

    def __init__(self, key: Key, lanes: list[Lane]) -> None:
        self.key = key
        self.low, self.high, self.name = key
        self.lanes = lanes
        self.up = [not self.name, not self.name]
        self.notified_at = [0, 0]
        self.connecting_since = [-1, -1]
        self.pending: list[list[Delivery]] = [[], []]
        self.ready_at = [0, 0]
        self.crashed = [False, False]
        self.close_count = [0, 0]
        self.epoch = 0

    def endpoints(self, side: int) -> tuple[int, int]:
        """Return the connection's two nodes, beginning with the node at the end `side` (0 or 1)."""
        return (self.low, self.high) if side == 0 else (self.high, self.low)

    def is_established(self, now: int) -> bool:
        """Return whether the connection is fully open at time `now`, and both nodes know so."""
        return (
            self.up[0]
            and self.up[1]
            and now >= self.ready_at[0]
            and now >= self.ready_at[1]
            and now >= self.notified_at[0]
            and now >= self.notified_at[1]
        )


class OrphanedSocket:
    """A message in a client's closed socket, which the kernel keeps retransmitting."""

    __slots__ = ("dst", "message", "src")

    def __init__(self, src: int, dst: int, message: Delivery) -> None:
        self.src = src
        self.dst = dst
        self.message = message
