"""The TCP timeouts with which a Linux kernel drops a session's connection, on either end.

These timeouts decide how long a partitioned client keeps its row locks.

- Unacknowledged data ends the connection after TCP_USER_TIMEOUT, or otherwise after 15
  retransmissions.
- The retransmission timeout is 0.2 s plus the smoothed round-trip time (RFC 6298), which includes
  delayed acknowledgements. Linux 6.18 showed 204 ms on a client, and 208 ms on a server whose
  client had paused once.
- Keepalive probes are sent only while all data is acknowledged. By default, an end that waits with
  nothing to send therefore notices nothing for two hours.
- A kernel that drops a connection sends one reset and never retransmits it. During a partition, the
  other end finds out only when one of its own packets gets through.

The simulated network retransmits every message, so it cannot carry a packet that is simply lost. An
acknowledgement, a keepalive probe or a reset is therefore modelled as a single connection attempt,
which the other kernel answers regardless of its process, and which a partition drops. Ordinary
messages are retransmitted with the link's own timeout.

Sources: Linux tcp(7) and net/ipv4/tcp_timer.c.
"""

from collections.abc import Callable
from typing import NamedTuple

from capray.replica import NEVER_US, Message, Replica
from capray.replica.tcp import (
    DIAL_FIRST_US,
    GIVE_UP_US,
    JIFFY_US,
    RTO_FIRST_US,
    abandoned_at,
    retransmission_at,
    timer_expires_at,
    whole_jiffies,
)

KEEPALIVE_IDLE_US, KEEPALIVE_INTERVAL_US, KEEPALIVE_COUNT = 7_200_000_000, 75_000_000, 9
DELAYED_ACK_US = 40_000  # TCP_DELACK_MIN: how long an acknowledgement waits for data to carry it
RTO_US = RTO_FIRST_US + JIFFY_US  # the minimum plus a round trip, rounded up to a jiffy
ONE_TRY_US = DIAL_FIRST_US * 9 // 10  # ends a connection attempt before its SYN is resent
PROBE, RESET = "probe", "reset"
TIMED_OUT = "could not receive data from server: Connection timed out"
CLOSED = "server closed the connection unexpectedly"


class TcpTimeouts(NamedTuple):
    """The socket options TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT and TCP_USER_TIMEOUT
    (0: unset).
    """

    idle_us: int
    interval_us: int
    count: int  # type: ignore[assignment]
    user_timeout_us: int


class Socket:
    """One end of a session's connection.

    Timeouts are simulated only while the socket is `watched`, which its owner sets while losing the
    connection would have an effect.
    """

    def __init__(self, kernel: Kernel, peer: int, name: str, lost: Callable[[str], None]) -> None:
        """`lost` is called with the error text when the kernel ends the connection."""
        self.kernel, self.owner = kernel, kernel.owner
        self.peer, self.name, self.lost = peer, name, lost
        self.watched = False
        self.forgotten = False  # the peer has dropped the connection, unknown to this end
        self.heard_at = self.owner.elapsed
        self.unconfirmed_since = -1
        self.probed_at = -1
        self.round_trip_us = 0  # smoothed
        self.keepalives = 0  # probes sent since the last packet arrived
        self.keepalive_at = 0  # when the next probe is due, after the first probe
        self.looks_at = NEVER_US

    def send(self, message: Message) -> None:
        """Send `message`, and start the retransmission timer if the socket is watched.

        The message is lost if the peer has already dropped the connection.
        """
        if not self.forgotten:
            self.owner.send_named(self.peer, self.name, message)
        if self.unconfirmed_since < 0:
            self.unconfirmed_since = self.owner.elapsed
        if self.watched:
            self._look_at(self.unconfirmed_since + DELAYED_ACK_US)

    def heard(self) -> None:
        """Record that a packet has arrived, which acknowledges all data sent so far.

        A round-trip sample is capped at the delayed-ACK time, because a slower response would have
        been preceded by a bare acknowledgement.
        """
        if self.unconfirmed_since >= 0:
            took = min(self.owner.elapsed - self.unconfirmed_since, DELAYED_ACK_US)
            self.round_trip_us += (took - self.round_trip_us) // 8
        self.heard_at, self.unconfirmed_since, self.keepalives = self.owner.elapsed, -1, 0

    def close(self) -> None:
        """Close the connection, which also stops the retransmission of its messages."""
        self.forget()
        self.owner.close_named(self.peer, self.name)

    def forget(self) -> None:
        """Remove the socket from its kernel without closing the network connection."""
        self.watched = False
        self.kernel.sockets.pop(self.name, None)

    def is_overdue(self) -> bool:
        """Return whether sent data has been unacknowledged for almost all of TCP's retry period.

        The simulated network stops retransmitting at that point, shortly before this socket times
        out.
        """
        return 0 <= self.unconfirmed_since <= self.owner.elapsed - GIVE_UP_US + RTO_US

    def _look_at(self, at: int) -> None:
        if at < self.looks_at:
            self.looks_at = at
            self.owner.later(at - self.owner.elapsed, self._look)

    def _look(self) -> None:
        self.looks_at = NEVER_US
        if self.watched:
            now = self.owner.elapsed
            again = self._keep_alive(now) if self.unconfirmed_since < 0 else self._send_again(now)
            if again is None:
                self._give_up()
            else:
                self._look_at(again)

    def _send_again(self, now: int) -> int | None:
        """Probe for an acknowledgement. Return the time of the next check, or None to give up."""
        since, boot = self.unconfirmed_since, self.owner.kernel_phase
        if now < since + DELAYED_ACK_US:
            return since + DELAYED_ACK_US
        rto_us = max(RTO_US, whole_jiffies(RTO_FIRST_US + self.round_trip_us))
        if limit := self.kernel.patience.user_timeout_us:
            # The limit counts from the first retransmission timeout, which follows the tail loss
            # probe. Real connections ended after 2.4 s and 10.4 s.
            ends = abandoned_at(timer_expires_at(since, rto_us, boot), limit, rto_us, boot)
        else:
            ends = retransmission_at(since, since + GIVE_UP_US, rto_us, boot, alone=True)
        if now >= ends:
            return None
        self._probe(now)
        return min(ends, retransmission_at(since, now + 1, rto_us, boot, alone=True))

    def _keep_alive(self, now: int) -> int | None:
        """Run tcp_keepalive_timer. Return the time of the next check, or None to give up."""
        patience, boot = self.kernel.patience, self.owner.kernel_phase
        first = timer_expires_at(self.heard_at, patience.idle_us, boot)
        due = self.keepalive_at if self.keepalives else first
        if now < due:
            return due
        if patience.user_timeout_us:
            if self.keepalives and now - self.heard_at >= patience.user_timeout_us:
                return None
        elif self.keepalives >= patience.count:
            return None
        self.keepalives += 1
        self.keepalive_at = timer_expires_at(now, patience.interval_us, boot)
        self._probe(now)
        return min(self.keepalive_at, now + patience.idle_us)

    def _probe(self, now: int) -> None:
        self.probed_at = now
        self.kernel.dial(self.peer, PROBE, self.name)

    def _give_up(self) -> None:
        if self.unconfirmed_since >= 0:
            self.close()  # otherwise the network would keep retransmitting the data
        else:
            self.forget()
            self.kernel.reset(self.peer, self.name)
        self.lost(TIMED_OUT)


class Kernel:
    """The session sockets of one host."""

    def __init__(self, owner: Replica, patience: TcpTimeouts) -> None:
        self.owner, self.patience = owner, patience
        self.sockets: dict[str, Socket] = {}

    def open(self, peer: int, name: str, lost: Callable[[str], None]) -> Socket:
        """Create and register a socket. `name` must not contain spaces."""
        socket = self.sockets[name] = Socket(self, peer, name, lost)
        return socket

    def reset(self, peer: int, session: str) -> None:
        """Send the peer a single reset, which says that this host does not know the connection."""
        self.dial(peer, RESET, session)

    def dial(self, peer: int, what: str, session: str) -> None:
        """Send one probe or reset packet, modelled as a connection attempt that is not retried."""
        name = f"{what} {self.owner.node} {session}"
        self.owner.close_named(peer, name)
        self.owner.connect_named(peer, name)
        self.owner.later(ONE_TRY_US, self.owner.close_named, peer, name)

    def connected(self, name: str) -> None:
        """Handle a completed connection attempt, which may be a packet that `dial` sent."""
        if not name.startswith((PROBE, RESET)):
            return
        what, sender, session = name.split()
        socket, own = self.sockets.get(session), int(sender) == self.owner.node
        if socket is None:
            if what == PROBE and not own:
                self.reset(int(sender), session)
        elif what == RESET or socket.forgotten:
            socket.close()
            socket.lost(CLOSED)
        elif not own or socket.unconfirmed_since <= socket.probed_at:
            socket.heard()  # only if no data was sent after the probe
