"""The heartbeats between MongoDB members, and what each member knows about the others.

A heartbeat attempt may take `heartbeat_timeout` in total. Within that time, a failed heartbeat is
retried at once, up to twice. So a member that refuses connections is marked down immediately, and
an unreachable member only after the timeout.

MongoDB has two notions of a working member. A member is *up* if it responded to this member's last
heartbeat. A member is *alive* if any news of it has arrived within `election_timeout`, including
progress reports that another member forwarded. Elections and the choice of a sync source
consider the members that are up. A primary checks whether to step down when a member stops being
alive.

Sources: topology_coordinator.cpp of MongoDB 8.0 (prepareHeartbeatRequestV1,
processHeartbeatResponse, checkMemberTimeouts) and member_data.cpp.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.mongodb.messages import (
    ARBITER,
    FIRST,
    PRIMARY,
    SECONDARY,
    UNKNOWN,
    Heartbeat,
    Progress,
    Status,
)
from capray.replica import LONG_AGO_US

if TYPE_CHECKING:
    from capray.policies.mongodb.replica import MongoDB

TRIES = 3  # the first try plus kMaxHeartbeatRetries


class Peer:
    """One member's view of another member of the replica set, and its heartbeats to that member."""

    def __init__(self, me: MongoDB, node: int) -> None:
        self.me = me
        self.node = node
        self.line = me.lines.to(node, "heartbeats")
        self.state, self.term, self.last = UNKNOWN, 0, FIRST  # from its last heartbeat response
        self.is_frozen = False
        self.ping_us = 0
        self.progress = Progress(node)  # the highest positions reported for it
        self.heard = LONG_AGO_US
        self.has_answered = False  # whether a heartbeat has ended since this member won an election
        # The start of the current heartbeat attempt and its remaining tries, which are 0 between
        # attempts.
        self.began, self.tries = LONG_AGO_US, 0

    @property
    def is_up(self) -> bool:
        return self.state != UNKNOWN

    @property
    def is_alive(self) -> bool:
        return self.me.elapsed - self.heard < self.me.settings.election_timeout_us

    def start(self, primary: int) -> None:
        """Treat the peer as up at the start of a trial, and send the first heartbeat at random.

        The random delay is at most one heartbeat interval, as if the set had been running for a
        while.
        """
        me = self.me
        role = ARBITER if self.node in me.settings.arbiters else SECONDARY
        self.state, self.term = PRIMARY if self.node == primary else role, 1
        self.heard = me.elapsed
        me.later(me.stream.below(me.settings.heartbeat_interval_us), self.beat)

    def tell(self, progress: Progress, now: int | None = None) -> bool:
        """Record a report of the peer's oplog positions, and return whether any position advanced.

        Every report also counts as a sign that the peer is alive. A caller with many reports passes
        the monotonic time `now`, because reading the clock would cost as much as the rest.
        """
        self.heard, known = self.me.elapsed if now is None else now, self.progress
        # A forwarded report can be older than what a heartbeat has already shown.
        if (
            progress.applied <= known.applied
            and progress.written <= known.written
            and progress.durable <= known.durable
        ):
            return False
        if (
            progress.applied < known.applied
            or progress.written < known.written
            or progress.durable < known.durable
        ):
            progress = Progress(
                self.node,
                max(known.applied, progress.applied),
                max(known.written, progress.written),
                max(known.durable, progress.durable),
            )
        self.progress = progress
        return True

    def beat(self) -> None:
        """Send a heartbeat now, and cancel the scheduled heartbeat."""
        me = self.me
        me.cancel_later(self.beat)
        if not self.tries:
            self.began, self.tries = me.elapsed, TRIES
        left = self.began + me.settings.heartbeat_timeout_us - me.elapsed
        self.line.ask(self._take, left, Heartbeat, me.term, me.state == PRIMARY)

    def beat_early(self) -> None:
        """Send the next heartbeat now, unless a heartbeat is already waiting for its response."""
        if self.line.then is None:
            self.beat()

    def _take(self, status: Status | str) -> None:
        """Handle a heartbeat's response, or retry or mark the peer down if the heartbeat failed."""
        me = self.me
        if isinstance(status, Status):
            took = me.elapsed - self.line.since
            self.ping_us = (4 * self.ping_us + took) // 5 if self.ping_us else took
            self.state, self.term, self.last = status.state, status.term, status.last
            self.is_frozen = status.is_frozen
            self.tell(status.progress)
        elif self.tries > 1 and me.elapsed - self.began < me.settings.heartbeat_timeout_us:
            self.tries -= 1
            self.beat()
            return
        else:
            self.state = UNKNOWN
        self.tries, self.has_answered = 0, True
        me.later(self._interval_us(), self.beat)
        me.heartbeat_ended(self, status if isinstance(status, Status) else None)

    def _interval_us(self) -> int:
        """Return the time until the next heartbeat.

        A secondary without a sync source sends heartbeats four times as often as usual. Such a
        secondary and an arbiter wait at most half of the election timeout.
        """
        me, usual = self.me, self.me.settings.heartbeat_interval_us
        half = me.settings.election_timeout_us // 2
        if me.state == ARBITER:
            return min(half, usual)
        return min(half, usual // 4) if me.state != PRIMARY and me.fetcher.source is None else usual
