"""A thread of Kafka's with its connections to other nodes: clients, NetworkClient (poll,
handleTimedOutRequests, handleTimedOutConnections), ClusterConnectionStates and InFlightRequests.

Decides: when a node is dialled, and when a connection is given up with all that was asked on it.
May not know: what is asked.

- The thread sleeps until something comes, for request.timeout.ms at most. Then it closes connections
  on which an answer is overdue: for *more* than that time, in whole milliseconds. So one that woke
  just in time can sleep as long again: four times in five where a follower's thread asks, which is
  asleep 0.2 ms after it has looked at the clock, and seldom where a producer's does.
- What dials goes on for socket.connection.setup.timeout.ms, the next time for twice as long. A
  connection is ready when the other side has answered ApiVersions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from itertools import islice
from typing import Any

import msgspec

from capray.policies.kafka.messages import Answer, AskVersions, Question
from capray.replica import LONG_AGO_US, Replica
from capray.replica.tcp import JIFFY_US

MS = 1_000
SLACK_US = 100_000  # select.c, MAX_SLACK; below it, a thousandth
DIAL_US = (10_000_000, 30_000_000)  # socket.connection.setup.timeout.ms, and its .max
RECONNECT_US = (50_000, 1_000_000)  # reconnect.backoff.ms, and its .max
CLOSED, DIALLED, GREETED, OPEN = range(4)
Then = Callable[[Any], None]  # is told the answer; None: there will be none


def backoff(owner: Replica, bounds: tuple[int, int], failures: int) -> int:
    """A pause that doubles with each failure, more or less by a fifth (ExponentialBackoff)."""
    least, most = bounds
    pause = min(least << min(failures, 20), most)
    return pause * (800 + owner.stream.below(401)) // 1000


def sample_wakeup_delay_us(owner: Replica) -> int:
    """How much later than meant a thread's sleep ends, for it does other things before."""
    return owner.stream.below(MS) + owner.stream.below(JIFFY_US)


@cache
def connection_name(channel: str, node: int) -> str:
    """The connections that a process on `node` has dialled for this channel."""
    return f"{channel} of {node}"


class Asked(msgspec.Struct, frozen=True):
    """A question under way."""

    at: int
    then: Then


class Link:
    """What a thread knows of its connection with one node."""

    __slots__ = ("asked", "dials", "failures", "not_before", "patience", "state", "tried")

    def __init__(self) -> None:
        self.state = CLOSED
        self.tried = LONG_AGO_US  # when it was last dialled, or lost
        self.patience = 0  # for how long it is dialled
        self.not_before = LONG_AGO_US
        self.failures = 0  # since it last stood
        self.dials = 0  # that were given up, one after another
        self.asked: dict[int, Asked] = {}


class Connections:
    """One thread: `act` is called whenever it may have something to do, `lost` when a connection
    is gone."""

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
        """`blocks`: it does one thing at a time, and remembers nothing of a connection that failed
        (BrokerBlockingSender)."""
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
        self.phase = owner.stream.below(MS)  # of its clock's milliseconds
        self.links: dict[int, Link] = {}
        self.number = 0
        self.awake = 0  # when the thread last went to sleep
        self.calm_until = LONG_AGO_US  # nothing is overdue before
        self.watched = False  # whether it is to wake for what is overdue
        self.due = 0  # when it is to wake else; 0: it is not
        self.closed = False

    # ---- sleeping --------------------------------------------------------------------------------
    def wake_in(self, us: int) -> None:
        """Act after so long, or earlier; each `poll` forgets it."""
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
        """The thread is awake: connections on which an answer is overdue are closed, and dials that
        took too long are given up."""
        self.awake = self.owner.elapsed
        if self.due:
            self.due = 0
            self.owner.never(self._ring)
        if self.awake >= self.calm_until:
            for node, link in list(self.links.items()):
                if self._overdue(link):
                    self.close(node)
            self.calm_until = min([self.awake + self.timeout_us, *self._ends()]) - MS

    def _ends(self) -> Iterator[int]:
        """When each dial and each link's oldest question are overdue, within a millisecond."""
        for link in self.links.values():
            if link.state == DIALLED:
                yield link.tried + link.patience
            for asked in islice(link.asked.values(), 1):
                yield asked.at + self.timeout_us

    def _overdue(self, link: Link) -> bool:
        if link.state == DIALLED:
            return self._ms_since(link.tried) > link.patience // MS
        asked = next(iter(link.asked.values()), None)
        if asked is None:
            return False
        return self._ms_since(asked.at) > self.timeout_us // MS

    def _ms_since(self, then: int) -> int:
        """As the difference of two readings of a clock that has whole milliseconds."""
        return (self.awake + self.phase) // MS - (then + self.phase) // MS

    def _sleeps_us(self) -> int:
        """For how long at most."""
        dials = [link.patience for link in self.links.values() if link.state == DIALLED]
        return min([self.timeout_us, *dials])

    def _watch(self) -> None:
        """Wake when the thread has slept for its longest."""
        if not self.watched:
            self.watched = True
            sleeps = self._sleeps_us()
            ends = self.awake + sleeps + self._late(sleeps) - self.owner.elapsed
            self.owner.later(ends, self._look)

    def _late(self, sleeps: int) -> int:
        """How much later than meant such a sleep ends. Measured with 4.1.1: a follower's thread is
        asleep 0.13 to 0.28 ms after it has looked at the clock, or 0.45 to 0.75 where it dials."""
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
        if any(link.asked or link.state == DIALLED for link in self.links.values()):
            self._watch()

    # ---- asking ----------------------------------------------------------------------------------
    def link(self, node: int) -> Link:
        found = self.links.get(node)
        if found is None:
            found = self.links[node] = Link()
        return found

    def can_ask(self, node: int) -> bool:
        """Whether the connection stands, with room for a question."""
        link = self.link(node)
        return link.state == OPEN and len(link.asked) < self.in_flight

    def is_dialling(self) -> bool:
        return any(link.state in (DIALLED, GREETED) for link in self.links.values())

    def ready(self, node: int) -> bool:
        """`can_ask`; where there is no connection it is dialled, unless that just failed."""
        link = self.link(node)
        if link.state == CLOSED:
            left = link.not_before - self.owner.elapsed
            if left > 0:
                self.wake_in(left)
            else:
                self._dial(node, link)
        return link.state == OPEN and len(link.asked) < self.in_flight

    def _dial(self, node: int, link: Link) -> None:
        self.awake = link.tried = self.owner.elapsed
        link.state, self.calm_until = DIALLED, LONG_AGO_US
        link.patience = backoff(self.owner, DIAL_US, link.dials)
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
        """Ask what `kind` and its fields say, and tell `then` the answer."""
        self.awake = self.owner.elapsed
        self.tell(node, kind, *about)
        (self.links.get(node) or self.link(node)).asked[self.number] = Asked(self.awake, then)
        if not self.watched:
            self._watch()

    def tell(self, node: int, kind: type[Question], *about: Any) -> None:
        """Ask what nobody answers."""
        # by the clock: a late answer to an earlier thread or process is not taken for this one's
        self.number = max(self.number + 1, self.awake)
        message = kind(self.channel, self.number, *about)
        if node == self.owner.node:
            self.owner.send(node, message)
        else:
            self.owner.send_named(node, self.name, message)

    # ---- what comes ------------------------------------------------------------------------------
    def answered(self, node: int, answer: Answer) -> None:
        asked = self.link(node).asked.pop(answer.number, None)
        if asked is not None:
            asked.then(answer)
            self.act()

    def connected(self, node: int) -> None:
        link = self.link(node)
        if link.state == DIALLED and not self.blocks:
            self._greet(node, link)
        elif link.state == DIALLED:
            self._open(link)
            self.act()

    def disconnected(self, node: int) -> None:
        """The other side has closed the connection, or refuses."""
        if self.link(node).state != CLOSED:
            self._lose(node)
            self.act()

    def close(self, node: int) -> None:
        """Close the connection, or stop dialling."""
        if node != self.owner.node:
            self.owner.close_named(node, self.name)
        self._lose(node)

    def _lose(self, node: int) -> None:
        """The connection is gone, and what was asked on it has no answer."""
        link = self.link(node)
        link.dials += link.state == DIALLED and not self.blocks
        link.state = CLOSED
        link.tried = self.owner.elapsed
        link.not_before = link.tried + backoff(self.owner, self.reconnect_us, link.failures)
        link.failures += 1
        self.lost()
        asked, link.asked = link.asked, {}
        for one in asked.values():
            one.then(None)

    def forget(self, node: int) -> None:
        """This connection is not needed any more."""
        if self.links.pop(node).state != CLOSED and node != self.owner.node:
            self.owner.close_named(node, self.name)

    def end(self) -> None:
        """The thread ends, and its connections with it."""
        self.closed = True
        for node in list(self.links):
            self.forget(node)
