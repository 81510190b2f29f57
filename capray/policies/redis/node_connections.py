"""The names of the connections between Redis nodes, and a Sentinel's outgoing connections.

Two nodes have several TCP connections, each named after its purpose and the node that opened it.
`Link` tracks the state of one connection of a Sentinel. It corresponds to the field `cc` or `pc` of
instanceLink in sentinel.c of Redis 7.0.
"""

from functools import cache

from capray.replica import LONG_AGO_US, Message, Replica

MIN_RECONNECT_US = 15_000_000  # sentinel_min_link_reconnect_period
# The purposes of a connection. A Redis receives a Sentinel's commands, a Sentinel's subscription to
# hellos, and a replica's replication link. The last purpose connects two Sentinels.
COMMANDS, HELLOS, REPLICATION, SENTINEL = "commands", "hellos", "replication", "sentinel"


@cache
def connection_name(what: str, node: int) -> str:
    """Return the name of the connection that `node` opens for the purpose `what`."""
    return f"{what} of {node}"


class Link:
    """One connection from a Sentinel to a process on `node`.

    A connection to the Redis on the Sentinel's own node opens immediately and bypasses the network.
    """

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
        """Whether the connection is neither open nor being opened."""
        return not (self.open or self.dialling)

    def connect(self, now: int) -> None:
        """Start a connection attempt. A remote connection opens when `connected` is called."""
        self.conn_time = now
        self.open = self.node == self.owner.node
        self.dialling = not self.open
        if self.dialling:
            self.owner.connect_named(self.node, self.name)

    def connected(self) -> bool:
        """Mark a connection attempt as successful, and return whether an attempt was pending."""
        was_dialling, self.dialling = self.dialling, False
        self.open = self.open or was_dialling
        return was_dialling

    def close(self) -> None:
        """Close the connection, or cancel the connection attempt."""
        if not self.closed and self.node != self.owner.node:
            self.owner.close_named(self.node, self.name)
        self.open = self.dialling = False

    def send(self, message: Message) -> None:
        """Send a message if the connection is open, and otherwise drop the message."""
        if self.open and self.node == self.owner.node:
            self.owner.send(self.node, message)
        elif self.open:
            self.owner.send_named(self.node, self.name, message)

    def stale(self, now: int) -> bool:
        """Return whether the connection is over 15 s old, so that inactivity may close it."""
        return not self.closed and now - self.conn_time > MIN_RECONNECT_US
