"""The WAL senders: the primary's side of streaming replication.

The primary sends flushed WAL to each connected standby, tracks what the standbys have acknowledged,
and disconnects unresponsive standbys. Waiting commits are released when a synchronous standby
reports its position, because that standby's walsender wakes the waiting backends. If another
standby becomes synchronous, its next report releases them.

Sources: walsender.c and syncrep.c of PostgreSQL 15, and manual 27.2.5, 27.2.8 and 55.4.
"""

from __future__ import annotations

from bisect import bisect_left
from enum import Enum, auto
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from capray.policies.postgres.standby_names import Names
from capray.policies.postgres.wal import (
    Keepalive,
    StartReplication,
    Status,
    Wal,
    wal_connection_name,
)
from capray.replica import Message

if TYPE_CHECKING:
    from capray.policies.postgres.server import Server


def next_silence_check_us(silence: int, limit: int) -> int:
    """Return the time until the next check of a peer that has been silent for `silence`.

    The peer is asked for a response after half of `limit`, and is disconnected at `limit`.
    """
    half = (limit + 1) // 2
    if silence < half:
        return half - silence
    return limit - silence if silence < limit else half


class Sender(msgspec.Struct):
    """The state of one standby's connection.

    `heard` is the time of the standby's last message. `write`, `flush` and `apply` are the LSNs
    that the standby has reported, or 0 before its first report.
    """

    heard: int
    write: int = 0
    flush: int = 0
    apply: int = 0


class Obstacle(Enum):
    """The reason why a running server cannot stream to a standby."""

    DIVERGED = auto()
    WAL_REMOVED = auto()
    NOT_PRIMARY = auto()


class Rejection(NamedTuple):
    """A series of rejected requests from one standby, with the times of the first and the last."""

    obstacle: Obstacle
    first_at: int
    last_at: int


class Senders:
    """The WAL senders for all standbys that are connected to this server."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.owner = server.owner
        self.settings = server.settings
        self.log = server.log
        self.names: Names | None = None  # the current synchronous_standby_names
        self.connected: dict[int, Sender] = {}
        self.accepted: set[int] = set()  # the standbys that have ever streamed from this process
        self.rejections: dict[int, Rejection] = {}
        self.slotless: set[int] = set()  # standbys whose replication slot was dropped
        # standby -> the last LSN that was already removed when its slot was recreated
        self.kept_after: dict[int, int] = {}
        self.written: list[tuple[int, int]] = []  # the time and LSN of each flush
        # the LSNs that the synchronous standbys have written, flushed and applied
        self.confirmed = [0, 0, 0]

    def require(self, names: Names | None) -> None:
        """Set synchronous_standby_names, and release the waiting commits if the value is empty.

        This follows SyncRepUpdateSyncStandbysDefined.
        """
        self.names = names
        if names is None:
            self.server.sessions.release()

    def reached(self, lsn: int) -> bool:
        """Return whether the commit at `lsn` does not need to wait for standbys any longer."""
        mode = self.settings.synchronous_commit
        if self.names is None or mode in ("local", "off"):
            return True
        return lsn <= self.confirmed[("remote_write", "on", "remote_apply").index(mode)]

    # ---- events ----------------------------------------------------------------------------------
    def start_replication(self, src: int, message: StartReplication) -> bool:
        """Start streaming to a standby, and return whether its request was accepted.

        The request is rejected if the standby has diverged, has no slot, or needs removed WAL.
        """
        log = self.log
        if message.timeline > log.timeline or message.lsn > log.kept(message.timeline):
            self.note_rejection(src, Obstacle.DIVERGED)
            return False
        slots = self.settings.replication_slots
        gone = self.kept_after.get(src, 0) if slots else self._removed()
        if src in self.slotless:
            return False
        if message.lsn < gone:
            self.note_rejection(src, Obstacle.WAL_REMOVED)
            return False
        self.rejections.pop(src, None)
        self.accepted.add(src)
        self.connected[src] = Sender(self.owner.now)
        self._send(src, message.lsn)
        return True

    def note_rejection(self, node: int, obstacle: Obstacle) -> None:
        """Remember why the standby on `node` cannot stream, for the report at a trial's end."""
        now = self.owner.elapsed
        earlier = self.current_rejections().get(node)
        first_at = earlier.first_at if earlier and earlier.obstacle is obstacle else now
        self.rejections[node] = Rejection(obstacle, first_at, now)

    def current_rejections(self) -> dict[int, Rejection]:
        """Return the rejections of the standbys that still keep trying to connect."""
        since = self.owner.elapsed - 2 * self.settings.wal_retrieve_retry_interval_us
        return {node: it for node, it in self.rejections.items() if it.last_at >= since}

    def keep_slots_but(self, slotless: set[int]) -> None:
        """Drop the replication slots of `slotless`, and make sure that all other standbys have one.

        The slot of a connected standby is in use and cannot be dropped.
        """
        slotless = slotless.difference(self.connected)
        for node in self.slotless - slotless:
            self.kept_after[node] = self._removed()
        self.slotless = slotless

    def _removed(self) -> int:
        """Return the last LSN that has been removed if no slot retains the WAL.

        A standby that needs such WAL gets "requested WAL segment has already been removed".
        """
        if not self.settings.wal_kept_us:
            return 0
        older = bisect_left(self.written, (self.owner.elapsed - self.settings.wal_kept_us,))
        return self.written[older - 1][1] if older else 0

    def _send(self, node: int, after: int) -> None:
        log = self.log
        before = log.entries[after - 1] if after else None
        records = log.entries[after : self.server.flushed]
        self._tell(node, Wal(log.timeline, after + 1, records, log.forks, before))

    def _tell(self, node: int, message: Message) -> None:
        self.owner.send_named(node, wal_connection_name(node), message)

    def send_on(self, after: int) -> None:
        """Send the newly flushed records after LSN `after` to all connected standbys."""
        if self.settings.wal_kept_us:
            self.written.append((self.owner.elapsed, self.server.flushed))
        for node in self.connected:
            self._send(node, after)

    def status(self, src: int, message: Status) -> None:
        """Record a standby's status update, and release the commits that it acknowledges."""
        sender = self.connected.get(src)
        if sender is None or message.timeline != self.log.timeline:
            return
        if message.reply:
            self._tell(src, Keepalive(False))
        sender.write, sender.flush, sender.apply = message.write, message.flush, message.apply
        if self.names is not None:
            self._confirm(src, self.names)

    def _confirm(self, src: int, names: Names) -> None:
        """Recompute the acknowledged LSNs if `src` is a synchronous standby, and release
        commits.
        """
        counted = {
            node: sender for node, sender in self.connected.items() if sender.flush or sender.write
        }
        if src not in names.synchronous(counted):
            return
        for index, position in enumerate(("write", "flush", "apply")):
            reached = names.confirmed(
                {node: getattr(sender, position) for node, sender in counted.items()}
            )
            self.confirmed[index] = max(self.confirmed[index], reached)
        self.server.sessions.release()

    def heard(self, src: int) -> None:
        """Reset the timeout of the standby on `src`."""
        if src in self.connected:
            self.connected[src].heard = self.owner.now

    def lost(self, node: int) -> None:
        """Forget a standby whose connection has ended."""
        self.connected.pop(node, None)

    def hang_up(self, node: int) -> None:
        """Close a standby's connection."""
        self.lost(node)
        self.owner.close_named(node, wal_connection_name(node))

    def check_silence(self) -> int:
        """Ping or disconnect silent standbys, and return the microseconds until the next check."""
        limit = self.settings.wal_sender_timeout_us
        again = limit // 2
        for node, sender in list(self.connected.items()):
            silence = self.owner.now - sender.heard
            if silence >= limit:
                self.hang_up(node)
            elif 2 * silence >= limit:
                self._tell(node, Keepalive(True))
            again = min(again, next_silence_check_us(silence, limit))
        return again
