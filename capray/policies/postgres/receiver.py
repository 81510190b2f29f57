"""The WAL receiver: a standby's connection to the server that the standby follows.

- A connection that is silent for wal_receiver_timeout is closed.
- A connection attempt has no timeout of its own, because libpqrcv_connect waits for as long as the
  kernel tries. During a partition, the SYN is resent after 1 s and then at growing intervals
  (tcp.py), and the standby reconnects when a SYN gets through.
- wal_retrieve_retry_interval is the minimum time between attempts, so the next attempt starts at
  once after a connection that lasted longer.

Sources: walreceiver.c and xlogrecovery.c (WaitForWALToBecomeAvailable) of PostgreSQL 15, and manual
20.6.3.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.postgres.senders import next_silence_check_us
from capray.policies.postgres.wal import Keepalive, StartReplication, Status, wal_connection_name
from capray.replica import LONG_AGO_US, Message

if TYPE_CHECKING:
    from capray.policies.postgres.server import Server

IDLE, DIALS, STREAMS = range(3)
NAP_US = 100_000  # NAPTIME_PER_CYCLE: how often the receiver checks its timeouts


class Receiver:
    """The walreceiver process of a standby."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.owner = server.owner
        self.settings = server.settings
        self.log = server.log
        self.name = wal_connection_name(server.owner.node)
        self.state = IDLE
        self.primary = -1  # the server that this standby connects to or streams from
        self.heard = 0
        self.is_on_other_branch = False  # whether the latest WAL contradicted this standby's own
        self.is_rejected = False  # whether the latest open connection ended before any WAL came
        self.backlog_end = -1  # the last LSN of the connection's first message, or -1 before it
        self.failed_at = LONG_AGO_US  # when the standby last had no WAL source and began to connect
        self.dialled = 0  # when the current connection attempt began

    # ---- connecting ------------------------------------------------------------------------------
    def follow(self) -> None:
        """Restart streaming from the server's upstream, or just stop if there is no upstream."""
        self.stop()
        self.is_on_other_branch = self.is_rejected = False
        if self.server.upstream >= 0:
            self.heard = self.owner.now
            self.owner.later(self.settings.wal_receiver_status_interval_us, self.check_silence)
            self.dial()

    def stop(self) -> None:
        """Close the standby's replication connection, and cancel its reconnect and status
        timers.
        """
        self._hang_up()
        for due in (self.check_silence, self.dial):
            self.owner.cancel_later(due)

    def dial(self) -> None:
        """Start a new connection attempt to the upstream server."""
        self._hang_up()
        self.failed_at, self.dialled = self.owner.now, self.owner.elapsed
        self.state, self.primary = DIALS, self.server.upstream
        self.owner.connect_named(self.primary, self.name)

    def _hang_up(self) -> None:
        if self.state != IDLE:
            self.state = IDLE
            self.owner.close_named(self.primary, self.name)

    def connected(self) -> None:
        """Request the WAL from this standby's position, now that the connection is open."""
        if self.state == DIALS:
            self.state, self.backlog_end = STREAMS, -1
            self.heard = self.owner.now
            self._tell(StartReplication(self.log.timeline, self.log.lsn))

    def lost(self) -> None:
        """Schedule the next attempt after the connection has ended or was refused."""
        if self.state == STREAMS:
            self.is_rejected = self.backlog_end < 0
        self._hang_up()
        due = self.failed_at + self.settings.wal_retrieve_retry_interval_us
        self.owner.later(max(0, due - self.owner.now), self.dial)

    # ---- streaming -------------------------------------------------------------------------------
    def report(self, reply: bool = False) -> None:
        """Send a standby status update. With `reply`, ask the primary to respond."""
        if self.state == STREAMS:
            server, log = self.server, self.log
            have = log.lsn, server.flushed, server.replay.applied
            self._tell(Status(log.timeline, *have, reply))

    def _tell(self, message: Message) -> None:
        self.owner.send_named(self.primary, self.name, message)

    def keepalive(self, message: Keepalive) -> None:
        """Respond to the primary's keepalive message if it asks for a response."""
        if message.reply and self.state == STREAMS:
            self.report()

    def check_silence(self) -> None:
        """Send the periodic status update, or disconnect if the primary was silent for too long.

        After half of wal_receiver_timeout, the update asks the primary for a response.
        """
        owner, settings = self.owner, self.settings
        silence, limit = owner.now - self.heard, settings.wal_receiver_timeout_us
        if self.state == STREAMS:
            if silence >= limit:
                self.lost()
            else:
                self.report(reply=2 * silence >= limit)
        again = min(settings.wal_receiver_status_interval_us, next_silence_check_us(silence, limit))
        owner.later(again + owner.stream.below(NAP_US), self.check_silence)
