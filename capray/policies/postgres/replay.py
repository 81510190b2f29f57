"""WAL replay on a standby, which decides when a flushed record becomes visible there.

- The WAL receiver wakes the startup process after each flush (XLogWalRcvFlush, WakeupRecovery).
  After a delay sampled from `REPLAY_US`, all records flushed by then become visible.
- A VACUUM record waits for the queries that need the removed rows, until
  max_standby_streaming_delay after the record arrived. Those queries are then cancelled
  (ResolveRecoveryConflictWithSnapshot, GetStandbyLimitTime).

Sources: xlogrecovery.c and standby.c of PostgreSQL 15.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.postgres.wal import NO_ROW, VACUUM
from capray.replica import Stream

if TYPE_CHECKING:
    from capray.policies.postgres.server import Server

# Equally likely delays from flush to visibility, in microseconds. They are quantiles of 830 commits
# on a PostgreSQL 15.18 standby with two CPUs, which were idle for half of the commits and shared
# with other work for the rest. A query on the standby polled pg_last_wal_receive_lsn and
# pg_last_wal_replay_lsn to measure them.
MEASURED = """
    81 85 89 91 93 95 97 99 101 102 103 105 106 107 108 110 110 111 112 113 114 115 116 117 118
    119 120 121 122 124 126 128 128 129 130 132 133 134 136 136 138 139 141 141 143 144 145 147 150
    151 151 155 157 159 161 162 166 168 171 173 175 178 181 183 188 189 193 195 198 201 203 206 209
    211 213 214 216 217 219 225 227 229 232 239 242 245 247 253 257 262 263 288 300 343 396 976 3929
    4058 4350 9383
"""
REPLAY_US = tuple(map(int, MEASURED.split()))
AT_ONCE_US = REPLAY_US[:-5]  # without the samples that waited for a CPU


def sample_wakeup_delay_us(stream: Stream, busy: bool) -> int:
    """Sample the microseconds from waking a server process until it has done its work.

    With `busy`, the result occasionally includes milliseconds of waiting for a CPU.
    """
    times = REPLAY_US if busy else AT_ONCE_US
    return times[stream.below(len(times))]


class Replay:
    """The startup process of a standby. `applied` is the last LSN that it has replayed."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.owner = server.owner
        self.settings = server.settings
        self.applied = 0
        self.received_at = 0  # when the records that are being replayed arrived
        self.busy = False
        self.cancelled = False  # whether the long query has been cancelled

    def wake(self) -> None:
        """Schedule the replay of newly flushed records, unless a replay is already pending."""
        if not self.busy and self.applied < self.server.flushed:
            self.busy, self.received_at = True, self.owner.now
            self.owner.later(
                sample_wakeup_delay_us(self.owner.stream, self.settings.busy), self.advance
            )

    def advance(self) -> None:
        """Replay the flushed records, stopping at a VACUUM record that conflicts with a query."""
        while self.applied < self.server.flushed:
            _, key, value = self.server.log.entries[self.applied]
            if key == NO_ROW and value == VACUUM and (wait := self._conflict()):
                self.owner.later(wait, self.advance)
                return
            self.applied += 1
            self.server.sessions.show(self.applied)
        self.busy = False
        self.server.replayed()

    def _conflict(self) -> int:
        """Return how many microseconds a VACUUM record must still wait for the long query.

        If the allowed delay is used up, mark the query as cancelled and return 0.
        """
        settings, owner = self.settings, self.owner
        runs_for = owner.elapsed - settings.query_at_us
        if self.cancelled or not 0 <= runs_for < settings.query_for_us:
            return 0
        if settings.hot_standby_feedback:
            return 0
        left = settings.query_for_us - runs_for
        patience = settings.max_standby_streaming_delay_us
        if patience >= 0:
            left = min(left, self.received_at + patience - owner.now)
        self.cancelled = left <= 0
        return max(0, left)

    def finish(self) -> None:
        """Replay all flushed records at once, as a promotion requires."""
        self.busy = False
        self.owner.cancel_later(self.advance)
        while self.applied < self.server.flushed:
            self.applied += 1
            self.server.sessions.show(self.applied)
