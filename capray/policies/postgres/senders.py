"""A primary's side of streaming replication: walsender.c and syncrep.c of PostgreSQL 15; manual
27.2.5, 27.2.8, 55.4.

Decides: which standbys are sent the log, up to where they have confirmed it, when a silent one is
given up.
May not know: sessions, what the log says.

Commits are released when a synchronous standby reports ("the walsender of a synchronous standby
wakes the waiting backends", syncrep.c). If another standby becomes the synchronous one, waiting
commits are released by its next report.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import TYPE_CHECKING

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
    """How long until a peer that has been silent for so long is to be asked for an answer (half of
    the time-out), or to be hung up on (all of it)."""
    half = (limit + 1) // 2
    return half - silence if silence < half else limit - silence if silence < limit else half


class Sender(msgspec.Struct):
    """One standby's connection: when it was last heard, and up to where it has written, flushed and
    applied the log (0: it has not said so yet)."""

    heard: int
    write: int = 0
    flush: int = 0
    apply: int = 0


class Senders:
    """The standbys that are connected to this server."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.owner = server.owner
        self.settings = server.settings
        self.log = server.log
        self.names: Names | None = None  # synchronous_standby_names now
        self.connected: dict[int, Sender] = {}
        self.slotless: set[int] = set()  # standbys without the replication slot that they name
        self.kept_after: dict[int, int] = {}  # up to where the log was gone when one was made anew
        self.written: list[tuple[int, int]] = []  # when the log was up to where
        # up to where the synchronous standbys have written, flushed, applied it
        self.confirmed = [0, 0, 0]

    def require(self, names: Names | None) -> None:
        """synchronous_standby_names is another; where it is empty, whoever waits is released
        (SyncRepUpdateSyncStandbysDefined)."""
        self.names = names
        if names is None:
            self.server.sessions.release()

    def reached(self, lsn: int) -> bool:
        """Whether a commit need not wait (any more)."""
        mode = self.settings.synchronous_commit
        if self.names is None or mode in ("local", "off"):
            return True
        return lsn <= self.confirmed[("remote_write", "on", "remote_apply").index(mode)]

    # ---- events ----------------------------------------------------------------------------------
    def start_replication(self, src: int, message: StartReplication) -> bool:
        """A standby asks for the log; False where its own is not a part of this one."""
        log = self.log
        if message.timeline > log.timeline or message.lsn > log.kept(message.timeline):
            return False
        slots = self.settings.replication_slots
        gone = self.kept_after.get(src, 0) if slots else self._removed()
        if src in self.slotless or message.lsn < gone:
            return False
        self.connected[src] = Sender(self.owner.now)
        self._send(src, message.lsn)
        return True

    def keep_slots_but(self, slotless: set[int]) -> None:
        """All standbys but these have a replication slot, from now on or still; one that is in use
        cannot be dropped."""
        slotless = slotless.difference(self.connected)
        for node in self.slotless - slotless:
            self.kept_after[node] = self._removed()
        self.slotless = slotless

    def _removed(self) -> int:
        """Up to where the log is gone where no slot keeps it ("requested WAL segment has already
        been removed")."""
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
        """More of the log is on disk: what comes after this record goes out to all."""
        if self.settings.wal_kept_us:
            self.written.append((self.owner.elapsed, self.server.flushed))
        for node in self.connected:
            self._send(node, after)

    def status(self, src: int, message: Status) -> None:
        """A standby reports."""
        sender = self.connected.get(src)
        if sender is None or message.timeline != self.log.timeline:
            return
        if message.reply:
            self._tell(src, Keepalive(False))
        sender.write, sender.flush, sender.apply = message.write, message.flush, message.apply
        if self.names is not None:
            self._confirm(src, self.names)

    def _confirm(self, src: int, names: Names) -> None:
        """Reckon anew what the synchronous standbys have, where this is one of them."""
        counted = {node: each for node, each in self.connected.items() if each.flush or each.write}
        if src not in names.synchronous(counted):
            return
        for at, what in enumerate(("write", "flush", "apply")):
            reached = names.confirmed({node: getattr(each, what) for node, each in counted.items()})
            self.confirmed[at] = max(self.confirmed[at], reached)
        self.server.sessions.release()

    def heard(self, src: int) -> None:
        """Anything has come from this node."""
        if src in self.connected:
            self.connected[src].heard = self.owner.now

    def lost(self, node: int) -> None:
        """A standby's connection is gone."""
        self.connected.pop(node, None)

    def hang_up(self, node: int) -> None:
        """End a standby's connection."""
        self.lost(node)
        self.owner.close_named(node, wal_connection_name(node))

    def check_silence(self) -> int:
        """Ask the silent for a word, hang up on those that were silent for too long; when to look
        again, microseconds."""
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
