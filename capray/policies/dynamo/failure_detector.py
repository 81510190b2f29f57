"""Dynamo's membership gossip and failure detector (DeCandia et al. 2007, sections 4.8.1 and 4.8.3).

Failure detection is purely local. A node suspects a peer if the peer leaves a message unanswered
for `response_timeout`, or if the connection closes. The node retries a suspected peer every
`retry_interval`. Only a response clears the suspicion, and a message that the peer sends by itself
does not.

The ring is fixed, because in Dynamo only an administrator adds or removes nodes. The gossip
therefore exchanges only how often each member has started. An unanswered gossip message detects a
failure when there are no client requests.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.dynamo.messages import Gossip, Ping

if TYPE_CHECKING:
    from capray.policies.dynamo.shared_node_state import Server


class Membership:
    """One Dynamo node's view of which ring members are reachable."""

    def __init__(self, host: Server) -> None:
        self.host = host
        self.changes = [1] * host.nodes
        self.suspected = [False] * host.nodes
        self.connected = [True] * host.nodes
        # whether a gossip response from the peer is outstanding
        self.probing = [False] * host.nodes

    def start(self, change: int) -> None:
        """Record this node's start number `change`, and begin to gossip at a random offset."""
        self.changes[self.host.node] = change
        if self.host.nodes > 1:
            interval = self.host.settings.gossip_interval_us
            self.host.later(1 + self.host.stream.below(interval), self.round)

    def restart(self) -> None:
        """Suspect all peers after a crash, because no connection is open yet."""
        for peer in range(self.host.nodes):
            if peer != self.host.node:
                self.suspect(peer)

    def round(self) -> None:
        """Gossip with one random peer, and schedule the next round."""
        self.host.later(self.host.settings.gossip_interval_us, self.round)
        peer = self.host.stream.below(self.host.nodes - 1)
        peer += peer >= self.host.node
        self.probe(peer)

    def probe(self, peer: int) -> None:
        """Send `peer` a gossip message now, and suspect the peer if it does not respond in time.

        Nothing is sent if the peer is already suspected or being probed. A node also probes a peer
        after forwarding a write to it, to detect a failure early.
        """
        if self.suspected[peer] or self.probing[peer]:
            return
        self.probing[peer] = True
        self.host.send(peer, Gossip(tuple(self.changes), True))
        self.host.later(self.host.settings.response_timeout_us, self.unanswered, peer)

    def unanswered(self, peer: int) -> None:
        """Suspect `peer`, because a gossip message to the peer has timed out."""
        self.probing[peer] = False
        self.suspect(peer)

    def on_gossip(self, src: int, message: Gossip) -> None:
        """Merge a peer's membership history into the local history, and respond if the peer
        asks.
        """
        self.changes = [
            max(local, remote) for local, remote in zip(self.changes, message.changes, strict=True)
        ]
        if message.reply:
            self.host.send(src, Gossip(tuple(self.changes), False))
        else:
            if self.probing[src]:
                self.probing[src] = False
                self.host.cancel_later(self.unanswered, src)
            self.answered(src)

    def suspect(self, peer: int, ended: bool = False) -> None:
        """Stop using `peer`, and open a new connection to it.

        `ended` says that the connection closed by itself. Otherwise the old connection is closed,
        because data in that connection would arrive late or never.
        """
        if self.suspected[peer] or peer == self.host.node:
            return
        self.suspected[peer] = True
        self._dial(peer, ended)
        self.host.lost(peer)

    def _dial(self, peer: int, ended: bool = False) -> None:
        """Open a new connection to `peer`, and schedule a retry.

        A connection that has already `ended` is not closed again. Closing it could end a new
        connection from the peer, and the two nodes would then close each other's connections
        forever.
        """
        self.connected[peer] = False
        if not ended:
            self.host.close(peer)
        self.host.connect(peer)
        self.host.later(self.host.settings.retry_interval_us, self.retry, peer)

    def retry(self, peer: int) -> None:
        """Ping a peer that is still suspected, or reconnect if there is no connection."""
        if not self.suspected[peer]:
            return
        if self.connected[peer]:
            # The response to this ping, or a new connection, sets the flag again.
            self.connected[peer] = False
            self.host.send(peer, Ping())
            self.host.later(self.host.settings.retry_interval_us, self.retry, peer)
        else:
            self._dial(peer)

    def on_connected(self, peer: int) -> None:
        """Note a new connection, and ping a suspected peer to learn whether it responds."""
        self.connected[peer] = True
        if self.suspected[peer]:
            self.host.send(peer, Ping())

    def on_disconnected(self, peer: int) -> None:
        """Suspect `peer`, because requests on the closed connection will get no response."""
        self.connected[peer] = False
        self.suspect(peer, ended=True)

    def answered(self, peer: int) -> None:
        """Clear the suspicion of `peer`, because the peer has responded."""
        self.connected[peer] = True
        if self.suspected[peer]:
            self.suspected[peer] = False
            self.host.cancel_later(self.retry, peer)
            self.host.recovered(peer)
