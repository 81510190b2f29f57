"""The connections that a process of MongoDB's dials: each carries one question at a time.

Decides: when a question is given up, and that its connection is closed with it.
May not know: what is asked.
Source: the server's connection pool (executor/connection_pool.cpp) and the drivers' (specification
"Connection Monitoring and Pooling"): a connection with an answer outstanding is never used again.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from capray.policies.mongodb.messages import Answer, Question
from capray.replica import NEVER_US, Replica

Then = Callable[[Any], None]  # is told each answer; or, once, why there will be none
CLOSED, SILENT, UNREACHED = "connection closed", "network timeout", "connection timeout"


class Alarm:
    """A time-out that is put off far more often than it runs out: only then it costs a timer."""

    __slots__ = ("due", "owner", "ring", "wakes")

    def __init__(self, owner: Replica, ring: Callable[[], None]) -> None:
        self.owner = owner
        self.ring = ring
        self.due = self.wakes = NEVER_US

    def set(self, delay_us: int) -> None:
        """Ring after so long, and not before."""
        self.due = due = self.owner.elapsed + delay_us
        if due < self.wakes:
            self.wakes = due
            self.owner.later(delay_us, self.wake)

    def stop(self) -> None:
        self.due = NEVER_US

    def is_set(self) -> bool:
        return self.due != NEVER_US

    def wake(self) -> None:
        self.wakes, left = NEVER_US, self.due - self.owner.elapsed
        if left <= 0:
            self.stop()
            self.ring()
        elif self.is_set():
            self.set(left)


class PeerConnection:
    """One connection with one peer; the first question dials it."""

    __slots__ = ("alarm", "is_open", "name", "number", "owner", "peer", "since", "then", "wait_us")

    def __init__(self, owner: Replica, peer: int, name: str) -> None:
        self.owner = owner
        self.peer = peer
        self.name = name
        self.is_open = peer == owner.node
        # from anywhere: no late answer to an earlier process is taken for this one's
        self.number = owner.stream.below(1 << 30) << 24
        self.then: Then | None = None
        self.since = 0  # when the question went out
        self.wait_us = 0
        self.alarm = Alarm(owner, self.give_up)

    def ask(
        self, then: Then, wait_us: int, kind: type[Question], *about: Any, dial_us: int = 0
    ) -> None:
        """Ask, in place of a question that is under way. The answer may take `wait_us` (0: for
        ever); with `dial_us` that counts from when the connection stands."""
        if self.then is not None:
            self.close()
        self.number += 1
        self.then, self.since, self.wait_us = then, self.owner.elapsed, wait_us if dial_us else -1
        self.wait(dial_us if dial_us and not self.is_open else wait_us)
        self.owner.send_named(self.peer, self.name, kind(self.name, self.number, *about))

    def wait(self, wait_us: int) -> None:
        """Give the next answer so long."""
        if wait_us:
            self.alarm.set(wait_us)
        else:
            self.alarm.stop()

    def listen(self, then: Then, wait_us: int) -> None:
        """More answers to the last question are to come."""
        self.then = then
        self.wait(wait_us)

    def tell(self, answer: Answer | str) -> None:
        """The question has its answer, or has failed."""
        then, self.then = self.then, None
        self.alarm.stop()
        if then is not None:
            then(answer)

    def close(self) -> None:
        """Hang up; nobody is told."""
        self.then = None
        self.alarm.stop()
        if self.peer != self.owner.node:
            self.is_open = False
            self.owner.close_named(self.peer, self.name)

    def give_up(self) -> None:
        """Hang up, and tell who asked that the peer was silent."""
        then, why = self.then, SILENT if self.is_open else UNREACHED
        self.close()
        if then is not None:
            then(why)


class PeerConnections:
    """All connections that one process has dialled."""

    def __init__(self, owner: Replica) -> None:
        self.owner = owner
        self.known: dict[tuple[int, str], PeerConnection] = {}

    def to(self, peer: int, purpose: str) -> PeerConnection:
        """The connection with this peer for this purpose."""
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
