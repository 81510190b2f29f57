"""What the network knows of a connection, and of a closed one that still sends.

Decides: nothing; sockets.py does.
"""

from __future__ import annotations

from capray.simulation.events import Delivery
from capray.simulation.net.lane import Lane

Key = tuple[int, int, str]  # of a connection: the lower node, the higher one, its name


class Connection:
    """The connections that two nodes have under one name ("": the one that is open from the start),
    one after another; `epoch` numbers them. Side 0 is the lower node. Of side s:

    up[s]  dialing[s]  learns[s]  it is
    yes    -1          past       open; half-open where the other side is not up
    no     -1          to come    dead, and taken for open until then: what is sent is lost
    no     -1          past       closed: the next message dials
    no     since when  past       being dialled; `pending[s]` is sent when that succeeds
    yes    -1          to come    dialled anew by the peer; until then the old one is taken for open

    `ready[s]`: when side s may first send. `died[s]`: its process is gone since. `hung_up[s]`: how
    often it closed one. `lanes[s]`: from it to the other side.
    """

    __slots__ = (
        *("dialing", "died", "epoch", "high", "hung_up", "key", "lanes", "learns", "low", "name"),
        *("pending", "ready", "up"),
    )

    def __init__(self, key: Key, lanes: list[Lane]) -> None:
        self.key = key
        self.low, self.high, self.name = key
        self.lanes = lanes
        self.up = [not self.name, not self.name]
        self.learns = [0, 0]
        self.dialing = [-1, -1]
        self.pending: list[list[Delivery]] = [[], []]
        self.ready = [0, 0]
        self.died = [False, False]
        self.hung_up = [0, 0]
        self.epoch = 0

    def ends(self, side: int) -> tuple[int, int]:
        """The node on this side, and its peer."""
        return (self.low, self.high) if side == 0 else (self.high, self.low)

    def ordinary(self, now: int) -> bool:
        """True where nothing distinguishes it from an open connection."""
        return (
            self.up[0]
            and self.up[1]
            and now >= self.ready[0]
            and now >= self.ready[1]
            and now >= self.learns[0]
            and now >= self.learns[1]
        )


class OrphanedSocket:
    """The data in a client's closed socket, which its system goes on sending."""

    __slots__ = ("dst", "message", "src")

    def __init__(self, src: int, dst: int, message: Delivery) -> None:
        self.src = src
        self.dst = dst
        self.message = message
