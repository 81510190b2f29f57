"""DeCandia et al., "Dynamo" (SOSP 2007), sections 4.8.1 (gossiped membership) and 4.8.3 (failure
detection): which peers a node takes for reachable.

Decides: which peers are suspected, and until when.
May not know: links, faults, keys.

- "A purely local notion of failure detection is entirely sufficient": a node suspects a peer that
  leaves a message unanswered for `response_timeout`, or whose connection ends, whatever others
  think.
- A suspected peer is tried again each `retry_interval` until it answers. A message that it answers
  clears it; one that merely arrives from it does not.
- An unanswered gossip is what detects failure where there are no requests.
- The ring is fixed: joins and leaves are an administrator's explicit acts (section 4.8.1). What
  gossip reconciles each second with a random peer is each member's newest change, a start of its
  process.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.dynamo.messages import Gossip, Ping

if TYPE_CHECKING:
    from capray.policies.dynamo.shared_node_state import Server


class Membership:
    """One node's view of the ring."""

    def __init__(self, host: Server) -> None:
        self.host = host
        self.changes = [1] * host.nodes
        self.suspected = [False] * host.nodes
        self.connected = [True] * host.nodes
        self.probing = [False] * host.nodes  # whose answer to a gossip is awaited

    def start(self, change: int) -> None:
        """The process is up: its own newest change."""
        self.changes[self.host.node] = change
        if self.host.nodes > 1:
            interval = self.host.settings.gossip_interval_us
            self.host.later(1 + self.host.stream.below(interval), self.round)

    def restart(self) -> None:
        """Back after a crash: no peer is connected."""
        for peer in range(self.host.nodes):
            if peer != self.host.node:
                self.suspect(peer)

    def round(self) -> None:
        """ "Each node contacts a peer chosen at random every second"."""
        self.host.later(self.host.settings.gossip_interval_us, self.round)
        peer = self.host.stream.below(self.host.nodes - 1)
        peer += peer >= self.host.node
        self.probe(peer)

    def probe(self, peer: int) -> None:
        """Gossip with a peer now: also where a request goes there whose answer may take long, so
        that silence is found out soon."""
        if self.suspected[peer] or self.probing[peer]:
            return
        self.probing[peer] = True
        self.host.send(peer, Gossip(tuple(self.changes), True))
        self.host.later(self.host.settings.response_timeout_us, self.unanswered, peer)

    def unanswered(self, peer: int) -> None:
        """The gossip's time is up."""
        self.probing[peer] = False
        self.suspect(peer)

    def on_gossip(self, src: int, message: Gossip) -> None:
        """ "The two nodes efficiently reconcile their persisted membership change histories"."""
        self.changes = [
            max(one, other) for one, other in zip(self.changes, message.changes, strict=True)
        ]
        if message.reply:
            self.host.send(src, Gossip(tuple(self.changes), False))
        else:
            if self.probing[src]:
                self.probing[src] = False
                self.host.never(self.unanswered, src)
            self.answered(src)

    def suspect(self, peer: int, ended: bool = False) -> None:
        """Silence, or a connection that `ended`: use others from now on, and dial afresh (what an
        old connection still holds would come late, if ever)."""
        if self.suspected[peer] or peer == self.host.node:
            return
        self.suspected[peer] = True
        self._dial(peer, ended)
        self.host.lost(peer)

    def _dial(self, peer: int, ended: bool = False) -> None:
        """Afresh; where the connection has `ended` by itself it is not closed again: that could end
        the one which the peer has dialled since, and two nodes that answer each closing with one of
        their own never come to rest."""
        self.connected[peer] = False
        if not ended:
            self.host.close(peer)
        self.host.connect(peer)
        self.host.later(self.host.settings.retry_interval_us, self.retry, peer)

    def retry(self, peer: int) -> None:
        """Still suspected: ask once more, or dial once more."""
        if not self.suspected[peer]:
            return
        if self.connected[peer]:
            # the answer to this ping, or a new connection, will set it again
            self.connected[peer] = False
            self.host.send(peer, Ping())
            self.host.later(self.host.settings.retry_interval_us, self.retry, peer)
        else:
            self._dial(peer)

    def on_connected(self, peer: int) -> None:
        """A connection stands; that the peer answers it must still show."""
        self.connected[peer] = True
        if self.suspected[peer]:
            self.host.send(peer, Ping())

    def on_disconnected(self, peer: int) -> None:
        """Reset: what was asked on it will not be answered."""
        self.connected[peer] = False
        self.suspect(peer, ended=True)

    def answered(self, peer: int) -> None:
        """The peer has responded."""
        self.connected[peer] = True
        if self.suspected[peer]:
            self.suspected[peer] = False
            self.host.never(self.retry, peer)
            self.host.recovered(peer)
