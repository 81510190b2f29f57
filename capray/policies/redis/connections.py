"""The connections of a Redis node, each by its name; and one of a Sentinel's to a process that it
watches: sentinel.c 7.0, instanceLink's `cc` and `pc`.

Decides: which connection a message goes on, when a Sentinel may close one for silence.
May not know: whether a peer is reachable, what is said there.
"""

from __future__ import annotations

from functools import cache

from capray.replica import LONG_AGO_US, Message, Replica

MIN_RECONNECT_US = 15_000_000  # sentinel_min_link_reconnect_period
# to a Redis: a Sentinel's commands, its SUBSCRIBE, a replica's stream; and to another Sentinel
COMMANDS, HELLOS, REPLICATION, SENTINEL = "commands", "hellos", "replication", "sentinel"


@cache
def connection_name(what: str, node: int) -> str:
    """The name of the connection that a process on `node` has dialled."""
    return f"{what} of {node}"


class Link:
    """One connection of a Sentinel to `node`. The Redis beside it is always in reach."""

    __slots__ = ("conn_time", "dialling", "name", "node", "open", "owner")

    def __init__(self, owner: Replica, node: int, what: str, is_open: bool) -> None:
        self.owner = owner
        self.node = node
        self.name = connection_name(what, owner.node)
        self.open = is_open
        self.dialling = False
        self.conn_time = LONG_AGO_US

    @property
    def closed(self) -> bool:
        """Whether it must be dialled first."""
        return not (self.open or self.dialling)

    def connect(self, now: int) -> None:
        """connect(2): it is open once the other side has answered."""
        self.conn_time = now
        self.open = self.node == self.owner.node
        self.dialling = not self.open
        if self.dialling:
            self.owner.connect_named(self.node, self.name)

    def connected(self) -> bool:
        """The other side has answered.  False where nothing was dialled."""
        was_dialling, self.dialling = self.dialling, False
        self.open = self.open or was_dialling
        return was_dialling

    def close(self) -> None:
        """Close it, or stop dialling."""
        if not self.closed and self.node != self.owner.node:
            self.owner.close_named(self.node, self.name)
        self.open = self.dialling = False

    def send(self, message: Message) -> None:
        """Send a message; on a closed connection it is lost."""
        if self.open and self.node == self.owner.node:
            self.owner.send(self.node, message)
        elif self.open:
            self.owner.send_named(self.node, self.name, message)

    def stale(self, now: int) -> bool:
        """Old enough to be closed for silence."""
        return not self.closed and now - self.conn_time > MIN_RECONNECT_US
