"""Manage the connections between Omni-Paxos servers.

The library leaves connections to the application (its documentation, "Communication"). It requires
ordered sessions and a notification when a session restarts. Heartbeats flow both ways on every
connection, so a silent connection indicates a network partition. The server then closes the
connection, which discards unsent data, and reconnects.
"""

from capray.policies.omnipaxos.settings import OmniPaxosSettings
from capray.replica import Message, Replica


class Sessions(Replica):
    """The base class of an Omni-Paxos server, which keeps a connection to each peer."""

    settings: OmniPaxosSettings

    def start_sessions(self, connected: bool) -> None:
        """Initialize the connections. They are open at the first start and closed after a
        restart.
        """
        self.peers = tuple(peer for peer in range(self.nodes) if peer != self.node)
        self.connected = [connected] * self.nodes
        # the time of the last message or connection attempt
        self.since = [self.elapsed] * self.nodes
        if not connected:
            for peer in self.peers:
                self.connect(peer)

    def post(self, peer: int, message: Message) -> None:
        """Send a message to `peer`, or drop the message if no connection is open."""
        if self.connected[peer]:
            self.send(peer, message)

    def heard(self, peer: int) -> None:
        """Note that a message from `peer` has just arrived."""
        self.since[peer] = self.elapsed

    def look_after_sessions(self) -> None:
        """Reconnect to each peer whose connection or connection attempt has timed out."""
        settings = self.settings
        for peer in self.peers:
            patience = settings.silence_us if self.connected[peer] else settings.dial_timeout_us
            if self.elapsed - self.since[peer] >= patience:
                self.connected[peer] = False
                self.since[peer] = self.elapsed
                self.close(peer)
                self.connect(peer)

    def session_begins(self, peer: int) -> None:
        """Mark the connection to `peer` as open, whichever side initiated it."""
        self.connected[peer] = True
        self.since[peer] = self.elapsed

    def session_ends(self, peer: int) -> None:
        """Mark the connection to `peer` as closed. The server reconnects after `dial_timeout`."""
        self.connected[peer] = False
        self.since[peer] = self.elapsed
