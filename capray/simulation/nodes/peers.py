"""What a node knows of its connections.

Decides: which news of a connection is news to a replica, and which messages it still takes.
May not know: what a connection is like right now. The network knows that
(simulation/net/sockets.py), and a node learns it later, by a `Notice` that travels as messages do.
So both count a pair's connections (its epoch) and how often a node hung up: news that bears another
count is of an earlier connection.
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
    connection_name_code,
    connections_ended_in_pause,
)

Which = tuple[int, int]  # a connection: the peer, and the number of its name


class ConnectionEnd:
    """A node's end of the connections that it has with a peer under one name."""

    __slots__ = ("epoch", "hung_up", "number")

    def __init__(self, number: int, epoch: int) -> None:
        self.number = number  # of the name
        self.epoch = epoch  # of the one that is open; -1: none is
        self.hung_up = 0  # how often this node closed one


# one each for all peers, since most never have any
NO_ENDS: Final[dict[str, ConnectionEnd]] = {}
NONE_NAMED: Final[set[int]] = set()


class Peers:
    """One node's ends of its TCP connections."""

    __slots__ = ("closed", "ended", "ends", "named")

    def __init__(self, hosts: int, closed: set[int]) -> None:
        self.ends = [NO_ENDS] * hosts  # by peer and name, once anything has happened to one
        # what a message needs to know of them
        self.closed = closed  # the peers with which the connection without a name is not open
        self.named = [NONE_NAMED] * hosts  # by peer, the numbers of the open ones with a name
        # those that ended during a pause: until the process hears of it, what it sends there is lost
        self.ended: set[Which] = set()

    def _new_end(self, peer: int, name: str) -> ConnectionEnd:
        if self.ends[peer] is NO_ENDS:
            self.ends[peer], self.named[peer] = {}, set()
        is_open = not name and peer not in self.closed
        end = self.ends[peer][name] = ConnectionEnd(
            connection_name_code(name), 0 if is_open else -1
        )
        return end

    def takes(self, src: int, kind: int) -> bool:
        """Whether a message is handed over: its connection is open, or it needs none."""
        if kind < NAMED:
            return kind >= CLIENT_LANE or src not in self.closed
        return kind & SPECIAL in self.named[src] or bool(kind & (CLIENT_LANE | ORPHANED))

    def hear(self, peer: int, kind: int, news: Notice) -> tuple[bool, bool]:
        """Take news of a connection. Returns whether one has ended, and whether a new one stands: both
        where the old one was half-open."""
        end = self.ends[peer].get(news.name) or self._new_end(peer, news.name)
        if self.ended:
            self.ended.discard((peer, end.number))
        hung_up, known = news.hung_up, end.epoch
        if hung_up >= 0 and hung_up != end.hung_up:
            return False, False  # the answer to a dial that this node has given up since
        if kind == CONNECTED:
            end.epoch = news.epoch
            if end.number:
                self.named[peer].add(end.number)
            else:
                self.closed.discard(peer)
            return known >= 0, True
        ends = known == news.epoch or (kind == REFUSED and known < news.epoch)
        if ends:
            self._forget(peer, end)
        return ends, False

    def close(self, peer: int, name: str) -> bool:
        """This node closes its end. False where a new connection stands in its place, of which the
        process does not know yet."""
        end = self.ends[peer].get(name) or self._new_end(peer, name)
        if end.epoch >= 0:
            self._forget(peer, end)
        if self.ended and (peer, end.number) in self.ended:
            return False
        end.hung_up += 1
        return True

    def _forget(self, peer: int, end: ConnectionEnd) -> None:
        end.epoch = -1
        if end.number:
            self.named[peer].discard(end.number)
        else:
            self.closed.add(peer)

    def lose(self, peers: set[int]) -> None:
        """The process is gone: the next one takes no connection for open."""
        self.closed, self.ended = peers, set()
        for peer in peers:
            for end in self.ends[peer].values():
                self._forget(peer, end)

    def wake(self, waiting: list[Entry]) -> None:
        """A pause ends: note the open connections that have ended meanwhile."""
        self.ended = {
            (peer, number)
            for peer, number in connections_ended_in_pause(waiting)
            if (number in self.named[peer] if number else peer not in self.closed)
        }
