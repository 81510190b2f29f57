"""A standby's connection to the server that it follows: walreceiver.c, xlogrecovery.c
(WaitForWALToBecomeAvailable) of PostgreSQL 15; manual 20.6.3.

Decides: when a standby dials, asks for the log, reports, gives a silent server up.
May not know: what becomes of the log.

- wal_receiver_timeout ends a connection that is silent.
- A dial has no time-out of its own (libpqrcv_connect waits for as long as the kernel tries). Into a
  cut its SYN is repeated after 1 s, then ever later (tcp.py): the standby is back when one gets
  through.
- wal_retrieve_retry_interval is a least distance between attempts: after a long connection the next
  begins at once.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.postgres.senders import next_silence_check_us
from capray.policies.postgres.wal import Keepalive, StartReplication, Status, wal_connection_name
from capray.replica import LONG_AGO_US, Message

if TYPE_CHECKING:
    from capray.policies.postgres.server import Server

IDLE, DIALS, STREAMS = range(3)
NAP_US = 100_000  # NAPTIME_PER_CYCLE: how often it looks at the clock


class Receiver:
    """The walreceiver of a standby."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.owner = server.owner
        self.settings = server.settings
        self.log = server.log
        self.name = wal_connection_name(server.owner.node)
        self.state = IDLE
        self.primary = -1  # whom it dials, or streams from
        self.heard = 0
        self.failed_at = LONG_AGO_US  # the last time that it had no log to read
        self.dialled = 0  # when this dial began

    # ---- dialling --------------------------------------------------------------------------------
    def follow(self) -> None:
        """Stream from the server's upstream from now on, if it has one."""
        self.stop()
        if self.server.upstream >= 0:
            self.heard = self.owner.now
            self.owner.later(self.settings.wal_receiver_status_interval_us, self.check_silence)
            self.dial()

    def stop(self) -> None:
        """Stream from nobody."""
        self._hang_up()
        for due in (self.check_silence, self.dial):
            self.owner.never(due)

    def dial(self) -> None:
        """An attempt begins."""
        self._hang_up()
        self.failed_at, self.dialled = self.owner.now, self.owner.elapsed
        self.state, self.primary = DIALS, self.server.upstream
        self.owner.connect_named(self.primary, self.name)

    def _hang_up(self) -> None:
        if self.state != IDLE:
            self.state = IDLE
            self.owner.close_named(self.primary, self.name)

    def connected(self) -> None:
        """The server has answered."""
        if self.state == DIALS:
            self.state = STREAMS
            self.heard = self.owner.now
            self._tell(StartReplication(self.log.timeline, self.log.lsn))

    def lost(self) -> None:
        """The connection has ended, or was refused: the next attempt, as soon as may be."""
        self._hang_up()
        due = self.failed_at + self.settings.wal_retrieve_retry_interval_us
        self.owner.later(max(0, due - self.owner.now), self.dial)

    # ---- streaming -------------------------------------------------------------------------------
    def report(self, reply: bool = False) -> None:
        """Standby status update; with `reply` the primary is to answer."""
        if self.state == STREAMS:
            server, log = self.server, self.log
            have = log.lsn, server.flushed, server.replay.applied
            self._tell(Status(log.timeline, *have, reply))

    def _tell(self, message: Message) -> None:
        self.owner.send_named(self.primary, self.name, message)

    def keepalive(self, message: Keepalive) -> None:
        """The primary is there."""
        if message.reply and self.state == STREAMS:
            self.report()

    def check_silence(self) -> None:
        """Report, ask a silent primary for a word, hang up on one that was silent for too long."""
        owner, settings = self.owner, self.settings
        silence, limit = owner.now - self.heard, settings.wal_receiver_timeout_us
        if self.state == STREAMS:
            if silence >= limit:
                self.lost()
            else:
                self.report(reply=2 * silence >= limit)
        again = min(settings.wal_receiver_status_interval_us, next_silence_check_us(silence, limit))
        owner.later(again + owner.stream.below(NAP_US), self.check_silence)
