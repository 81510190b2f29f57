"""The outgoing connections of a MongoDB member or driver, with their timeouts.

A connection carries one request at a time. If a request times out or is replaced, its connection is
closed, because MongoDB never reuses a connection on which a response is outstanding.

Sources: the server's executor/connection_pool.cpp and the drivers' specification "Connection
Monitoring and Pooling".
"""

from collections.abc import Callable
from typing import Any

from capray.policies.mongodb.messages import Answer, Question
from capray.replica import NEVER_US, Replica

Then = Callable[[Any], None]  # a callback for each response, or for the reason of a failure
CLOSED, SILENT, UNREACHED = "connection closed", "network timeout", "connection timeout"


class Alarm:
    """A timeout that is cheap to postpone, for timeouts that are reset often and rarely expire.

    Postponing only changes `due`. The underlying timer fires at its original time `wakes`, and is
    then set again for the remaining time.
    """

    __slots__ = ("due", "owner", "ring", "wakes")

    def __init__(self, owner: Replica, ring: Callable[[], None]) -> None:
        self.owner = owner
        self.ring = ring
        self.due = self.wakes = NEVER_US

    def set(self, delay_us: int) -> None:
        """Call `ring` after `delay_us`, instead of at any time that was set before."""
        owner = self.owner
        self.due = due = owner.now - owner.clock_set_us + delay_us  # `elapsed`, without a call
        if due < self.wakes:
            self.wakes = due
            owner.later(delay_us, self.wake)

    def stop(self) -> None:
        self.due = NEVER_US

    def is_set(self) -> bool:
        return self.due != NEVER_US

    def wake(self) -> None:
        self.wakes = NEVER_US
        if self.due == NEVER_US:
            return
        if (left := self.due - self.owner.elapsed) > 0:
            self.set(left)
        else:
            self.due = NEVER_US
            self.ring()


class PeerConnection:
    """A named connection to one peer, which the first request opens."""

    __slots__ = ("alarm", "is_open", "name", "number", "owner", "peer", "since", "then", "wait_us")

    def __init__(self, owner: Replica, peer: int, name: str) -> None:
        self.owner = owner
        self.peer = peer
        self.name = name
        self.is_open = peer == owner.node
        # Request numbers start at a random value, so that a late response to an earlier process on
        # this node is not mistaken for a response to this process.
        self.number = owner.stream.below(1 << 30) << 24
        self.then: Then | None = None
        self.since = 0  # when the request was sent, or when the connection opened
        self.wait_us = 0
        self.alarm = Alarm(owner, self.give_up)

    def ask(
        self, then: Then, wait_us: int, kind: type[Question], *about: Any, dial_us: int = 0
    ) -> None:
        """Send a request of type `kind`, and call `then` with its response or its error.

        If another request is pending, the connection is closed and opened again. The response may
        take `wait_us`, where 0 means no limit. If `dial_us` is given, opening the connection may
        take that long, and `wait_us` starts only once the connection is open.
        """
        if self.then is not None:
            self.close()
        self.number += 1
        self.then, self.since, self.wait_us = then, self.owner.elapsed, wait_us if dial_us else -1
        self.wait(dial_us if dial_us and not self.is_open else wait_us)
        self.owner.send_named(self.peer, self.name, kind(self.name, self.number, *about))

    def wait(self, wait_us: int) -> None:
        """Set the timeout for the next response to `wait_us`, where 0 means no limit."""
        if wait_us:
            self.alarm.set(wait_us)
        else:
            self.alarm.stop()

    def listen(self, then: Then, wait_us: int) -> None:
        """Wait up to `wait_us` for a further response to the last request, and pass it to
        `then`.
        """
        self.then = then
        self.wait(wait_us)

    def tell(self, answer: Answer | str) -> None:
        """Pass a response, or the reason for a failure, to the callback of the pending request."""
        then, self.then = self.then, None
        self.alarm.stop()
        if then is not None:
            then(answer)

    def close(self) -> None:
        """Close the connection, and drop the pending request without calling its callback."""
        self.then = None
        self.alarm.stop()
        if self.peer != self.owner.node:
            self.is_open = False
            self.owner.close_named(self.peer, self.name)

    def give_up(self) -> None:
        """Close the connection after a timeout, and report the timeout to the request's
        callback.
        """
        then, why = self.then, SILENT if self.is_open else UNREACHED
        self.close()
        if then is not None:
            then(why)


class PeerConnections:
    """All outgoing connections of one MongoDB member or driver, by peer and name."""

    def __init__(self, owner: Replica) -> None:
        self.owner = owner
        self.known: dict[tuple[int, str], PeerConnection] = {}

    def to(self, peer: int, purpose: str) -> PeerConnection:
        """Return the connection to `peer` for `purpose`, and create it on first use."""
        name = f"{purpose} of {self.owner.node}"
        if (peer, name) not in self.known:
            self.known[peer, name] = PeerConnection(self.owner, peer, name)
        return self.known[peer, name]

    def answered(self, peer: int, answer: Answer) -> None:
        line = self.known.get((peer, answer.line))
        if line is not None and line.number == answer.number:
            line.tell(answer)

    def connected(self, peer: int, name: str) -> None:
        if (line := self.known.get((peer, name))) is not None:
            line.is_open, line.since = True, self.owner.elapsed
            if line.then is not None and line.wait_us >= 0:
                line.wait(line.wait_us)

    def disconnected(self, peer: int, name: str) -> None:
        if (line := self.known.get((peer, name))) is not None:
            line.is_open = False
            line.tell(CLOSED)
