"""What a node knows of its connections.

Decides: which news of a connection is news to a replica, and which messages it still takes.
May not know: what a connection is like right now. The network knows that (sockets.py), and a node
learns it later, by a `Notice` that travels as messages do. So both count a pair's connections (its
epoch) and how often a node hung up: news that bears another count is of an earlier connection.
"""

from __future__ import annotations

from typing import Final

from capray.replica.messages import Notice
from capray.simulation.events import (
    CLIENT_LANE,
    CONNECTED,
    NAMED,
    ORPHANED,
    REFUSED,
    SPECIAL,
    Entry,
    ended_in,
    number_of,
)

Which = tuple[int, int]  # a connection: the peer, and the number of its name
NONE_NAMED: Final[dict[int, int]] = {}  # one for all peers, since most never have any


class Peers:
    """One node's ends of its TCP connections."""

    __slots__ = ("closed", "ended", "epochs", "hung_up", "named")

    def __init__(self, hosts: int, closed: set[int]) -> None:
        self.closed = closed  # the peers with which the connection without a name is not open
        self.epochs: dict[int, int] = {}  # of those without a name, by peer
        self.named = [NONE_NAMED] * hosts  # those of the open ones with a name, by peer and number
        self.hung_up: dict[Which, int] = {}  # how often this node closed each
        # those that ended during a pause: until the process hears of it, what it sends there is lost
        self.ended: set[Which] = set()

    def takes(self, src: int, kind: int) -> bool:
        """Whether a message is handed over: its connection is open, or it needs none."""
        if kind < NAMED:
            return kind >= CLIENT_LANE or src not in self.closed
        return kind & SPECIAL in self.named[src] or bool(kind & (CLIENT_LANE | ORPHANED))

    def hear(self, peer: int, kind: int, news: Notice) -> tuple[bool, bool]:
        """Take news of a connection. Returns whether one has ended, and whether a new one stands: both
        where the old one was half-open."""
        number, epoch, hung_up = number_of(news.name), news.epoch, news.hung_up
        which = peer, number
        if self.ended:
            self.ended.discard(which)
        if hung_up >= 0 and hung_up != self.hung_up.get(which, 0):
            return False, False  # the answer to a dial that this node has given up since
        if number:
            known = self.named[peer].get(number, -1)
        else:
            known = -1 if peer in self.closed else self.epochs.get(peer, 0)
        if kind == CONNECTED:
            if not number:
                self.closed.discard(peer)
                self.epochs[peer] = epoch
            elif self.named[peer] is NONE_NAMED:
                self.named[peer] = {number: epoch}
            else:
                self.named[peer][number] = epoch
            return known >= 0, True
        ends = known == epoch or (kind == REFUSED and known < epoch)
        if ends:
            self._forget(peer, number)
        return ends, False

    def close(self, peer: int, name: str) -> bool:
        """This node closes its end. False where a new connection stands in its place, of which the
        process does not know yet."""
        number = number_of(name)
        which = peer, number
        self._forget(peer, number)
        if which in self.ended:
            return False
        self.hung_up[which] = self.hung_up.get(which, 0) + 1
        return True

    def _forget(self, peer: int, number: int) -> None:
        if number:
            self.named[peer].pop(number, None)
        else:
            self.closed.add(peer)

    def lose(self, peers: set[int]) -> None:
        """The process is gone: the next one takes no connection for open."""
        self.closed, self.named, self.ended = peers, [NONE_NAMED] * len(self.named), set()

    def wake(self, waiting: list[Entry]) -> None:
        """A pause ends: note the open connections that have ended meanwhile."""
        self.ended = {
            (peer, number)
            for peer, number in ended_in(waiting)
            if (number in self.named[peer] if number else peer not in self.closed)
        }
