"""A standby's startup process, which replays the log: xlogrecovery.c, standby.c of PostgreSQL 15.

Decides: when a record that is on the standby's disk becomes visible there, and what holds it up.
May not know: where the log comes from.

- The walreceiver wakes this process once it has flushed (XLogWalRcvFlush, WakeupRecovery).
  REPLAY_US later the record is visible, with whatever was flushed meanwhile.
- A record of VACUUM waits for the queries that need what it removes, until
  max_standby_streaming_delay after its receipt. Then they are cancelled
  (ResolveRecoveryConflictWithSnapshot, GetStandbyLimitTime).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.postgres.wal import NO_ROW, VACUUM
from capray.replica import Stream

if TYPE_CHECKING:
    from capray.policies.postgres.server import Server

# From flushed to visible, microseconds, each as likely: quantiles of 830 commits at a standby of
# 15.18 on two processors, half of them idle, half shared with others' work (a query at the standby
# that looked at pg_last_wal_receive_lsn and pg_last_wal_replay_lsn all the time).
MEASURED = """
    81 85 89 91 93 95 97 99 101 102 103 105 106 107 108 110 110 111 112 113 114 115 116 117 118
    119 120 121 122 124 126 128 128 129 130 132 133 134 136 136 138 139 141 141 143 144 145 147 150
    151 151 155 157 159 161 162 166 168 171 173 175 178 181 183 188 189 193 195 198 201 203 206 209
    211 213 214 216 217 219 225 227 229 232 239 242 245 247 253 257 262 263 288 300 343 396 976 3929
    4058 4350 9383
"""
REPLAY_US = tuple(map(int, MEASURED.split()))
AT_ONCE_US = REPLAY_US[:-5]  # without those that waited for a processor


def sample_wakeup_delay_us(stream: Stream, busy: bool) -> int:
    """How long it takes until a process that is woken has done its part."""
    times = REPLAY_US if busy else AT_ONCE_US
    return times[stream.below(len(times))]


class Replay:
    """How far a standby has applied its log."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.owner = server.owner
        self.settings = server.settings
        self.applied = 0
        self.received_at = 0  # when what is being applied had come
        self.busy = False
        self.cancelled = False  # the long query has been

    def wake(self) -> None:
        """More of the log is on disk."""
        if not self.busy and self.applied < self.server.flushed:
            self.busy, self.received_at = True, self.owner.now
            self.owner.later(
                sample_wakeup_delay_us(self.owner.stream, self.settings.busy), self.advance
            )

    def advance(self) -> None:
        """Apply what is there, up to a record that has to wait."""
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
        """For how long a query here still needs what VACUUM removes, microseconds."""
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
        """Apply all that is there at once: before a promotion, and when a server starts."""
        self.busy = False
        self.owner.never(self.advance)
        while self.applied < self.server.flushed:
            self.applied += 1
            self.server.sessions.show(self.applied)
