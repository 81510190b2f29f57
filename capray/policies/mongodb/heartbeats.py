"""What a member knows of each other one, and the heartbeats by which it finds out.

Decides: when a heartbeat is sent, who counts as up, and who as alive.
May not know: what follows from that: elections, sync sources.
Source: topology_coordinator.cpp of 8.0 (prepareHeartbeatRequestV1, processHeartbeatResponse,
checkMemberTimeouts), member_data.cpp.

- An attempt has heartbeat_timeout in all. Within it a heartbeat that fails is sent again at once,
  twice. So a refusal marks a member down at once, and silence only after that time.
- *Up* goes by one's own heartbeats alone. *Alive* is whoever was heard of within the election
  time-out, also at second hand.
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

TRIES = 3  # kMaxHeartbeatRetries, and the first


class Peer:
    """Another member, as this one sees it."""

    def __init__(self, me: MongoDB, node: int) -> None:
        self.me = me
        self.node = node
        self.line = me.lines.to(node, "heartbeats")
        self.state, self.term, self.last = UNKNOWN, 0, FIRST  # by its last answer
        self.ping_us = 0
        self.progress = Progress(node)  # the furthest that anybody has told
        self.heard = LONG_AGO_US
        self.has_answered = False  # or failed to, since the heartbeats were begun anew
        self.began, self.tries = LONG_AGO_US, 0  # of the attempt under way; 0: none is

    @property
    def is_up(self) -> bool:
        return self.state != UNKNOWN

    @property
    def is_alive(self) -> bool:
        return self.me.elapsed - self.heard < self.me.settings.election_timeout_us

    def start(self, primary: int) -> None:
        """The set has been running for a while: when the last heartbeat was is chance."""
        me = self.me
        role = ARBITER if self.node in me.settings.arbiters else SECONDARY
        self.state, self.term = PRIMARY if self.node == primary else role, 1
        self.heard = me.elapsed
        me.later(me.stream.below(me.settings.heartbeat_interval_us), self.beat)

    def tell(self, progress: Progress) -> bool:
        """Somebody says how far this member is, which is a sign of its life. Whether it is news."""
        self.heard, known = self.me.elapsed, self.progress
        if progress != known:
            self.progress = Progress(
                self.node,
                max(known.applied, progress.applied),
                max(known.written, progress.written),
                max(known.durable, progress.durable),
            )
        return self.progress != known

    def beat(self) -> None:
        """Send a heartbeat, in place of the one that is planned."""
        me = self.me
        me.never(self.beat)
        if not self.tries:
            self.began, self.tries = me.elapsed, TRIES
        left = self.began + me.settings.heartbeat_timeout_us - me.elapsed
        self.line.ask(self._take, left, Heartbeat, me.term, me.state == PRIMARY)

    def beat_early(self) -> None:
        """Send the planned heartbeat now; one that is under way stays so."""
        if self.line.then is None:
            self.beat()

    def _take(self, status: Status | str) -> None:
        me = self.me
        if isinstance(status, Status):
            took = me.elapsed - self.line.since
            self.ping_us = (4 * self.ping_us + took) // 5 if self.ping_us else took
            self.state, self.term, self.last = status.state, status.term, status.last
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
        """Who has nobody to copy from asks four times as often."""
        me, usual = self.me, self.me.settings.heartbeat_interval_us
        half = me.settings.election_timeout_us // 2
        if me.state == ARBITER:
            return min(half, usual)
        return min(half, usual // 4) if me.state != PRIMARY and me.fetcher.source is None else usual
