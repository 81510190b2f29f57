"""When a kernel gives up a session's connection: Linux tcp(7), net/ipv4/tcp_timer.c; both ends.

Decides: whether what was sent is confirmed, when keepalives are sent, who learns of an end.
May not know: what is said on the connection.

- What was sent and is not confirmed is given up after TCP_USER_TIMEOUT, or else after 15 tries.
- The time-out is 0.2 s and the smoothed round trip (RFC 6298), in which a delayed acknowledgement
  counts: Linux 6.18 has 204 ms at a client, and 208 ms at a server whose client has paused once.
- Keepalives go out only while all is confirmed. So an end that waits with nothing to send learns
  nothing for two hours.
- A kernel that gives up forgets the connection. Its one reset is not sent again, so in a cut the
  other end is not told: it finds out when something of its own gets through.

The network retransmits messages, and has no packets that are simply lost. So an acknowledgement, a
keepalive and a reset are each one try of a dial: the other kernel answers it, whatever its process
does, and a cut swallows it. Messages themselves are sent again after the link's one time-out.
"""

from __future__ import annotations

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
DELAYED_ACK_US = 40_000  # TCP_DELACK_MIN: so long a kernel waits for an answer to send it with
RTO_US = RTO_FIRST_US + JIFFY_US  # the least, and a round trip that is rounded up
ONE_TRY_US = DIAL_FIRST_US * 9 // 10  # a dial is ended before its second try
PROBE, RESET = "probe", "reset"
TIMED_OUT = "could not receive data from server: Connection timed out"
CLOSED = "server closed the connection unexpectedly"


class TcpTimeouts(NamedTuple):
    """TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT and TCP_USER_TIMEOUT (0: none)."""

    idle_us: int
    interval_us: int
    count: int  # type: ignore[assignment]
    user_timeout_us: int


class Socket:
    """One end of a session's connection. It is `watched` while its end would matter to anybody."""

    def __init__(self, kernel: Kernel, peer: int, name: str, lost: Callable[[str], None]) -> None:
        """`lost(why)` is called when the kernel ends it."""
        self.kernel, self.owner = kernel, kernel.owner
        self.peer, self.name, self.lost = peer, name, lost
        self.watched = False
        self.forgotten = False  # by the other end, which this one cannot know yet
        self.heard_at = self.owner.elapsed
        self.unconfirmed_since = -1
        self.probed_at = -1
        self.round_trip_us = 0  # smoothed
        self.keepalives = 0  # sent since anything was heard
        self.keepalive_at = 0  # when the next is due, once one was sent
        self.looks_at = NEVER_US

    def send(self, message: Message) -> None:
        """Send on this connection."""
        if not self.forgotten:
            self.owner.send_named(self.peer, self.name, message)
        if self.unconfirmed_since < 0:
            self.unconfirmed_since = self.owner.elapsed
        if self.watched:
            self._look_at(self.unconfirmed_since + DELAYED_ACK_US)

    def heard(self) -> None:
        """A packet has come. Had it come later, an acknowledgement would have gone before it."""
        if self.unconfirmed_since >= 0:
            took = min(self.owner.elapsed - self.unconfirmed_since, DELAYED_ACK_US)
            self.round_trip_us += (took - self.round_trip_us) // 8
        self.heard_at, self.unconfirmed_since, self.keepalives = self.owner.elapsed, -1, 0

    def close(self) -> None:
        """The process closes it."""
        self.forget()
        self.owner.close_named(self.peer, self.name)

    def forget(self) -> None:
        """It is not known here any more."""
        self.watched = False
        self.kernel.sockets.pop(self.name, None)

    def is_overdue(self) -> bool:
        """Whether the network has ceased to retransmit, which this end does a little later."""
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
        """Look whether the other end confirms; when to look again, None: never."""
        since, boot = self.unconfirmed_since, self.owner.kernel_phase
        if now < since + DELAYED_ACK_US:
            return since + DELAYED_ACK_US
        rto_us = max(RTO_US, whole_jiffies(RTO_FIRST_US + self.round_trip_us))
        if limit := self.kernel.patience.user_timeout_us:
            # from the first time-out on, which follows the tail loss probe: 2.4 s and 10.4 s seen
            ends = abandoned_at(timer_expires_at(since, rto_us, boot), limit, rto_us, boot)
        else:
            ends = retransmission_at(since, since + GIVE_UP_US, rto_us, boot, alone=True)
        if now >= ends:
            return None
        self._probe(now)
        return min(ends, retransmission_at(since, now + 1, rto_us, boot, alone=True))

    def _keep_alive(self, now: int) -> int | None:
        """tcp_keepalive_timer; when to look again, None: never."""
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
            self.close()  # or the network would go on sending it
        else:
            self.forget()
            self.kernel.reset(self.peer, self.name)
        self.lost(TIMED_OUT)


class Kernel:
    """The sessions' connections of one machine."""

    def __init__(self, owner: Replica, patience: TcpTimeouts) -> None:
        self.owner, self.patience = owner, patience
        self.sockets: dict[str, Socket] = {}

    def open(self, peer: int, name: str, lost: Callable[[str], None]) -> Socket:
        """A new one; its name has no blank."""
        socket = self.sockets[name] = Socket(self, peer, name, lost)
        return socket

    def reset(self, peer: int, session: str) -> None:
        """Tell the other end, once, that there is no such connection here."""
        self.dial(peer, RESET, session)

    def dial(self, peer: int, what: str, session: str) -> None:
        """Send one packet."""
        name = f"{what} {self.owner.node} {session}"
        self.owner.close_named(peer, name)
        self.owner.connect_named(peer, name)
        self.owner.later(ONE_TRY_US, self.owner.close_named, peer, name)

    def connected(self, name: str) -> None:
        """A connection with this name stands: perhaps a packet of `dial` has come through."""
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
            socket.heard()  # an acknowledgement is none of what was sent after it was asked for
