"""Compute when a member's connection to a crashed peer works again, and can carry a snapshot.

Each member sends to a peer only on a connection that it has opened itself. That connection closes at
once if the peer's process crashes. After a host crash, it stays open until a retransmission reaches
the restarted host, or until XCom closes it because it is idle or its buffer is full (thread.py).

Two tasks then repeat their work with the same growing pauses, of 0.1 s, 1.1 s, 2.1 s and so on:

- The sender tries to connect, which succeeds once the group has added the restarted peer. The sender
  notices a closed connection only when it has a message, and it has none for an expelled peer.
- The reader looks for a new connection, and then completes the handshake.

If both tasks begin together, the reader is always just ahead of the sender, so the peer waits for the
next attempt and then for another whole pause.

The model's members share one connection for both directions, which the restarted peer reopens. This
module therefore only computes when the handshake would complete.

These rules were written with six real trials of MySQL 8.4.2 in view, so those trials are no
independent test. Each of three nodes received 6 requests per second, or 4 in the crash of 74 s, of
which a quarter were reads. The times to converge count from the command that restarts the server:

    Crash                    What closes the connection                  Real    8 simulated trials
    Primary's process, 32 s  The crash itself                            14.8 s  14.5 to 15.2 s
    Primary's host, 15 s     A retransmission to the restarted host      13.8 s  12.6 to 14.0 s
    Primary's host, 28 s     XCom, 10 s after the send buffer is full    17.0 s   6.0 to 18.3 s
    Primary's host, 42 s     XCom, 10 s after the expulsion               6.3 s   6.1 to 7.4 s
    Primary's host, 74 s     XCom, 10 s after the expulsion               4.6 s   4.5 to 14.8 s
    Secondary's host, 45 s   XCom, beginning with the busy primary's      7.3 s   7.0 to 8.9 s

Sources: sender_task and tcp_reaper_task in xcom_transport.cc, and reply_handler_task in xcom_base.cc.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from capray.replica import Replica
from capray.replica.tcp import RTO_FIRST_US, WHEEL_US, retransmission_at, whole_jiffies

# INITIAL_CONNECT_WAIT, CONNECT_WAIT_INCREASE and MAX_CONNECT_WAIT
FIRST_PAUSE_US, PAUSE_STEP_US, LONGEST_PAUSE_US = 100_000, 1_000_000, 10_000_000


class Retry(NamedTuple):
    """The time of one attempt, and the pause that follows if the attempt fails."""

    at: int
    pause_us: int = FIRST_PAUSE_US

    def following(self) -> Retry:
        """Return the next attempt."""
        return Retry(self.at + self.pause_us, min(self.pause_us + PAUSE_STEP_US, LONGEST_PAUSE_US))

    def first_from(self, earliest: int) -> int:
        """Return the time of the first attempt at or after `earliest`.

        >>> Retry(0).first_from(30_000_000)
        36900000
        """
        retry = self
        while retry.at < earliest:
            retry = retry.following()
        return retry.at


@dataclass
class ClosedConnection:
    """The two tasks that reopen a connection. `sender` is None while the sender has no message."""

    reader: Retry
    sender: Retry | None

    def connects_at(self, added_at: int) -> int:
        """Return when the sender connects to a peer that the group added at `added_at`."""
        return added_at if self.sender is None else self.sender.first_from(added_at)


class OutgoingConnections:
    """One member's connections to its peers. `is_member` says whether a peer is in its view."""

    def __init__(self, owner: Replica, is_member: Callable[[int], bool]) -> None:
        self.owner, self.is_member = owner, is_member
        self.unanswered_since: dict[int, int] = {}  # the first send since each peer was last heard
        self.half_open: set[int] = set()  # the restarted peers that have yet to send a reset
        self.closed: dict[int, ClosedConnection] = {}
        self.added_at: dict[int, int] = {}  # when the group added each peer that is still silent

    def note_sent(self, peer: int) -> None:
        """Record that a message to `peer` awaits a response."""
        if peer not in self.unanswered_since:
            self.unanswered_since[peer] = self.owner.elapsed

    def forget(self, peer: int) -> None:
        """Drop all state of the connection to `peer`, because it works or is no longer needed."""
        self.unanswered_since.pop(peer, None)
        self.half_open.discard(peer)
        self.closed.pop(peer, None)
        self.added_at.pop(peer, None)

    def note_added(self, peer: int) -> None:
        """Record that the group has added a new incarnation of `peer`."""
        self.added_at[peer] = self.owner.elapsed

    def note_closed(self, peer: int, has_message: bool) -> None:
        """Start the reader's pauses, and also the sender's if it has a message for `peer`."""
        self.half_open.discard(peer)
        if peer not in self.closed:
            retry = Retry(self.owner.elapsed)
            self.closed[peer] = ClosedConnection(retry, retry if has_message else None)

    def note_reset(self, peer: int) -> None:
        """Handle the end of a connection that `peer` has closed or reset."""
        closed, added_at = self.closed.get(peer), self.added_at.get(peer)
        if closed and added_at is not None and closed.connects_at(added_at) <= self.owner.elapsed:
            self.forget(peer)  # The peer has crashed again, after the sender had reconnected.
        self.note_closed(peer, self.is_member(peer))

    def note_failed_attempt(self, peer: int, following: Retry) -> None:
        """Postpone the sender's attempts, because an attempt has waited for its timeout."""
        if closed := self.closed.get(peer):
            closed.sender = following

    def note_restarted(self, peer: int) -> None:
        """Schedule the reset of a connection to a restarted peer, if the connection is still open."""
        sent_at, now = self.unanswered_since.get(peer), self.owner.elapsed
        if sent_at is None or peer in self.closed or peer in self.half_open:
            return
        self.half_open.add(peer)
        uptime_us = self.owner.stream.below(WHEEL_US)
        reset_at = retransmission_at(sent_at, now, whole_jiffies(RTO_FIRST_US + 1), uptime_us)
        self.owner.later(reset_at - now, self._retransmit, peer)

    def _retransmit(self, peer: int) -> None:
        if peer in self.half_open:
            self.note_reset(peer)

    def handshake_us(self, peer: int) -> int | None:
        """Return the time until the handshake with a restarted member completes.

        The result is None as long as the connection to the member's previous process is open.
        """
        if peer in self.half_open:
            return None
        closed, added_at = self.closed.get(peer), self.added_at.get(peer)
        if closed is None or added_at is None:
            return 0
        return max(
            0, closed.reader.first_from(closed.connects_at(added_at) + 1) - self.owner.elapsed
        )
