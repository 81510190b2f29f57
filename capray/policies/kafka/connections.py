"""The connections of one Kafka network thread, with their timeouts and reconnect backoff.

Brokers, controllers and clients all use this module. The sources are NetworkClient (poll,
handleTimedOutRequests, handleTimedOutConnections), ClusterConnectionStates and InFlightRequests.

- The thread sleeps until an event arrives, for at most request.timeout.ms. It then closes each
  connection whose request has waited *longer* than the timeout, in whole milliseconds.
- A thread that wakes exactly on time can therefore sleep for a second timeout. That happens four
  times in five to a follower's thread, which sleeps 0.2 ms after reading the clock, and rarely to a
  producer's thread.
- A connection attempt times out after socket.connection.setup.timeout.ms, and the next attempt
  after twice as long, up to 30 s. A follower's thread does not lengthen this timeout. A
  connection is ready once the peer has responded to ApiVersions, which a follower's thread skips.
"""

from collections.abc import Callable, Iterator
from functools import cache
from itertools import islice
from typing import Any

import msgspec

from capray.policies.kafka.messages import Answer, AskVersions, Question
from capray.replica import LONG_AGO_US, MS, Replica
from capray.replica.tcp import JIFFY_US

SLACK_US = 100_000  # Linux's timer slack is 0.1% of a sleep, up to this limit (select.c, MAX_SLACK)
DIAL_US = (10_000_000, 30_000_000)  # socket.connection.setup.timeout.ms, and its .max
RECONNECT_US = (50_000, 1_000_000)  # reconnect.backoff.ms, and its .max
CLOSED, DIALLED, GREETED, OPEN = range(4)
Then = Callable[[Any], None]  # receives the response, or None if the request failed


def backoff(owner: Replica, bounds: tuple[int, int], failures: int) -> int:
    """Return a pause that doubles with each failure, with 20% jitter (ExponentialBackoff).

    The upper bound applies after the jitter too. If the bounds leave no room, there is no jitter.
    """
    least, most = bounds
    if most <= least:
        return most
    pause = min(least << min(failures, 20), most)
    return min(pause * (800 + owner.stream.below(401)) // 1000, most)


def sample_wakeup_delay_us(owner: Replica) -> int:
    """Sample how many microseconds late a Kafka thread wakes from a sleep."""
    return owner.stream.below(MS) + owner.stream.below(JIFFY_US)


@cache
def connection_name(channel: str, node: int) -> str:
    """Return the name of the connections that the process on `node` opens for `channel`."""
    return f"{channel} of {node}"


class InFlightRequest(msgspec.Struct, frozen=True):
    """A request in flight, with the time at which it was sent and the callback for its response."""

    at: int
    then: Then


class Link:
    """The state of one Kafka thread's connection to one node."""

    __slots__ = (
        "dials",
        "failures",
        "not_before",
        "patience",
        "pending_requests",
        "state",
        "tried",
    )

    def __init__(self) -> None:
        self.state = CLOSED
        self.tried = LONG_AGO_US  # when the connection was last attempted or lost
        self.patience = 0  # the timeout of the current connection attempt
        self.not_before = LONG_AGO_US
        self.failures = 0  # failures since the connection was last open
        self.dials = 0  # consecutive connection attempts that failed
        self.pending_requests: dict[int, InFlightRequest] = {}


class Connections:
    """The connections of one Kafka network thread.

    The callback `act` runs whenever the thread may have work, and `lost` when a connection closes.
    """

    def __init__(
        self,
        owner: Replica,
        channel: str,
        act: Callable[[], None],
        timeout_us: int,
        in_flight: int = 1,
        reconnect_us: tuple[int, int] = RECONNECT_US,
        blocks: bool = False,
    ) -> None:
        """Create the thread's state.

        If `blocks` is set, the thread models BrokerBlockingSender, which skips ApiVersions and does
        not lengthen its connection timeout after failures.
        """
        self.owner = owner
        self.channel = channel
        self.name = connection_name(channel, owner.node)
        self.act = act
        self.lost: Callable[[], None] = lambda: None
        self.timeout_us = timeout_us
        self.in_flight = in_flight
        self.reconnect_us = reconnect_us
        self.blocks = blocks
        self.slack = owner.settings.timer_slack
        self.phase = owner.stream.below(MS)  # the offset of the thread's millisecond clock
        self.links: dict[int, Link] = {}
        self.number = 0
        self.awake = 0  # when the thread last went to sleep
        self.calm_until = LONG_AGO_US  # no timeout can expire before this time
        self.watched = False  # whether a wake-up to check timeouts is scheduled
        self.due = 0  # the time of the wake-up requested by `wake_in`, or 0
        self.closed = False

    # ---- sleeping --------------------------------------------------------------------------------
    def wake_in(self, us: int) -> None:
        """Wake the thread within `us` microseconds. The next `poll` cancels this wake-up."""
        us = us if us > 0 else 1
        due = self.owner.elapsed + us
        if not self.due or due < self.due:
            self.due = due
            self.owner.later(us, self._ring)

    def _ring(self) -> None:
        self.due = 0
        if not self.closed:
            self.act()

    def poll(self) -> None:
        """Record that the thread is awake, and close connections whose request or setup timed
        out.
        """
        self.awake = self.owner.elapsed
        if self.due:
            self.due = 0
            self.owner.cancel_later(self._ring)
        if self.awake >= self.calm_until:
            for node, link in list(self.links.items()):
                if self._overdue(link):
                    self.close(node)
            self.calm_until = min([self.awake + self.timeout_us, *self._ends()]) - MS

    def _ends(self) -> Iterator[int]:
        """Yield the deadline of each connection attempt and of each connection's oldest request."""
        for link in self.links.values():
            if link.state == DIALLED:
                yield link.tried + link.patience
            for request in islice(link.pending_requests.values(), 1):
                yield request.at + self.timeout_us

    def _overdue(self, link: Link) -> bool:
        if link.state == DIALLED:
            return self._ms_since(link.tried) > link.patience // MS
        request = next(iter(link.pending_requests.values()), None)
        if request is None:
            return False
        return self._ms_since(request.at) > self.timeout_us // MS

    def _ms_since(self, then: int) -> int:
        """Return the time since `then` as measured by a clock that counts whole milliseconds."""
        return (self.awake + self.phase) // MS - (then + self.phase) // MS

    def _sleeps_us(self) -> int:
        """Return the longest time for which the network thread may sleep, in microseconds."""
        dials = [link.patience for link in self.links.values() if link.state == DIALLED]
        return min([self.timeout_us, *dials])

    def _watch(self) -> None:
        """Schedule a timeout check for the end of the network thread's longest sleep."""
        if not self.watched:
            self.watched = True
            sleeps = self._sleeps_us()
            ends = self.awake + sleeps + self._late(sleeps) - self.owner.elapsed
            self.owner.later(ends, self._look)

    def _late(self, sleeps: int) -> int:
        """Sample how many microseconds late the thread wakes from a sleep of `sleeps` microseconds.

        In measurements of Kafka 4.1.1, a follower's thread went to sleep 0.13 to 0.28 ms after
        reading the clock, or 0.45 to 0.75 ms after if it was connecting.
        """
        slack = min(sleeps // 1000, SLACK_US) if self.slack else 0
        if not self.blocks:
            return slack + sample_wakeup_delay_us(self.owner)
        least, most = (450, 750) if self.is_dialling() else (130, 280)
        return slack + self.owner.stream.between(least, most)

    def _look(self) -> None:
        self.watched = False
        if self.closed:
            return
        if self.owner.elapsed >= self.awake + self._sleeps_us():
            self.poll()
            self.act()
        if any(link.pending_requests or link.state == DIALLED for link in self.links.values()):
            self._watch()

    # ---- sending requests ------------------------------------------------------------------------
    def link(self, node: int) -> Link:
        link = self.links.get(node)
        if link is None:
            link = self.links[node] = Link()
        return link

    def can_ask(self, node: int) -> bool:
        """Return whether the connection to `node` is open and has room for another request."""
        link = self.link(node)
        return link.state == OPEN and len(link.pending_requests) < self.in_flight

    def is_dialling(self) -> bool:
        return any(link.state in (DIALLED, GREETED) for link in self.links.values())

    def ready(self, node: int) -> bool:
        """Return whether a request can be sent to `node` now.

        If the connection is closed, start to connect, or schedule a wake-up for the end of the
        reconnect backoff.
        """
        link = self.link(node)
        if link.state == CLOSED:
            left = link.not_before - self.owner.elapsed
            if left > 0:
                self.wake_in(left)
            else:
                self._dial(node, link)
        return link.state == OPEN and len(link.pending_requests) < self.in_flight

    def _dial(self, node: int, link: Link) -> None:
        self.awake = link.tried = self.owner.elapsed
        link.state = DIALLED
        link.patience = backoff(self.owner, DIAL_US, link.dials)
        self.calm_until = min(self.calm_until, link.tried + link.patience - MS)
        if node == self.owner.node:
            self._greet(node, link)
        else:
            self.owner.connect_named(node, self.name)
            self._watch()

    def _greet(self, node: int, link: Link) -> None:
        link.state = GREETED
        self.ask(node, lambda answer: self._open(link) if answer else None, AskVersions)

    @staticmethod
    def _open(link: Link) -> None:
        link.state = OPEN
        link.failures = link.dials = 0

    def ask(self, node: int, then: Then, kind: type[Question], *about: Any) -> None:
        """Send a request of type `kind` with the fields `about`, and pass its response to
        `then`.
        """
        self.awake = self.owner.elapsed
        self.tell(node, kind, *about)
        (self.links.get(node) or self.link(node)).pending_requests[self.number] = InFlightRequest(
            self.awake, then
        )
        if not self.watched:
            self._watch()

    def tell(self, node: int, kind: type[Question], *about: Any) -> None:
        """Send a request without waiting for a response."""
        # Request numbers follow the clock, so that a late response to an earlier thread or process
        # cannot match a request of this thread.
        self.number = max(self.number + 1, self.awake)
        message = kind(self.channel, self.number, *about)
        if node == self.owner.node:
            self.owner.send(node, message)
        else:
            self.owner.send_named(node, self.name, message)

    # ---- responses and connection events ---------------------------------------------------------
    def answered(self, node: int, answer: Answer) -> None:
        request = self.link(node).pending_requests.pop(answer.number, None)
        if request is not None:
            request.then(answer)
            self.act()

    def connected(self, node: int) -> None:
        link = self.link(node)
        if link.state == DIALLED and not self.blocks:
            self._greet(node, link)
        elif link.state == DIALLED:
            self._open(link)
            self.act()

    def disconnected(self, node: int) -> None:
        """Handle a connection that the peer has closed or refused."""
        if self.link(node).state != CLOSED:
            self._lose(node)
            self.act()

    def close(self, node: int) -> None:
        """Close the connection to `node`, or abandon the attempt to connect."""
        if node != self.owner.node:
            self.owner.close_named(node, self.name)
        self._lose(node)

    def _lose(self, node: int) -> None:
        """Mark a connection as closed, start its reconnect backoff, and fail its pending
        requests.
        """
        link = self.link(node)
        link.dials += link.state == DIALLED and not self.blocks
        link.state = CLOSED
        link.tried = self.owner.elapsed
        link.not_before = link.tried + backoff(self.owner, self.reconnect_us, link.failures)
        link.failures += 1
        self.lost()
        failed, link.pending_requests = link.pending_requests, {}
        for request in failed.values():
            request.then(None)

    def forget(self, node: int) -> None:
        """Close the connection to `node` and discard its state, without calling any callback."""
        if self.links.pop(node).state != CLOSED and node != self.owner.node:
            self.owner.close_named(node, self.name)

    def end(self) -> None:
        """Stop the network thread and close all of its connections."""
        self.closed = True
        for node in list(self.links):
            self.forget(node)
