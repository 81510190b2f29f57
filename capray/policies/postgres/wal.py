"""PostgreSQL's write-ahead log as replication sees it: records, timelines, the messages between
primary and standby.

Decides: what a log holds, which part of it a change of timeline keeps, what is visible.
May not know: who is primary, time-outs.
Sources: PostgreSQL 15 manual 30 (WAL), 26.3.5 (timelines), 55.4 (streaming replication protocol).
A log sequence number (LSN) counts records here, not bytes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import zip_longest
from typing import Any

from capray.replica import ACK, WRITE, Message, messages_in

Entry = tuple[int, str, Any]  # the timeline it was written on, key, value
# The key of a record that is no single write. Its value says what it is; a dict is a transaction's
# commit (capray/policies/common/transactions/rows.py).
NO_ROW = ""
VACUUM, CHECKPOINT = "vacuum", "checkpoint"
Fork = tuple[int, int]  # a timeline, and the last LSN that it shares with the one before


class StartReplication(Message, frozen=True):
    """The standby asks for the log from `lsn` on, which it has on timeline `timeline`."""

    timeline: int
    lsn: int


class Wal(Message, frozen=True):
    """Log records, the first being `first`; none at all where the standby is up to date. `before`:
    the record before them, which the first one names (xl_prev)."""

    kind = WRITE
    timeline: int
    first: int
    records: list[Entry]
    forks: tuple[Fork, ...]
    before: Entry | None = None


class Status(Message, frozen=True):
    """How far the standby has written, flushed and applied the log (Standby status update)."""

    kind = ACK
    timeline: int
    write: int
    flush: int
    apply: int
    reply: bool = False


class Keepalive(Message, frozen=True):
    """The primary is there; with `reply` it wants to hear the standby."""

    reply: bool


MESSAGES = messages_in(__name__)


def wal_connection_name(standby: int) -> str:
    """The name of the connection that a standby has dialled for the log."""
    return f"log for {standby}"


class Log:
    """A server's log, its timeline, and the rows that are visible.  `entries[i]` is LSN i + 1."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.timeline = 1
        self.forks: tuple[Fork, ...] = ()
        self.rows: dict[str, tuple[int, int, Any]] = {}  # key -> timeline, LSN, value
        self.on_cut: Callable[[int], None] = lambda shown: None  # up to where it is visible then

    @property
    def lsn(self) -> int:
        """The last record's."""
        return len(self.entries)

    def value(self, key: str) -> Any:
        """A row's visible value; None: no such row."""
        row = self.rows.get(key)
        return None if row is None else row[2]

    def append(self, key: str, value: Any) -> int:
        """A new record on this timeline; its LSN."""
        self.entries.append((self.timeline, key, value))
        return len(self.entries)

    def show(self, lsn: int) -> tuple[tuple[int, int], tuple[Any, ...]]:
        """Make a row's record visible; what orders it, and the value it replaced."""
        timeline, key, value = self.entries[lsn - 1]
        before = self.rows.get(key)
        self.rows[key] = (timeline, lsn, value)
        return (timeline, lsn), () if before is None else (before[2],)

    def copy(self, timeline: int, forks: tuple[Fork, ...], records: Iterable[Entry]) -> None:
        """Take another server's log in place of this one; nothing of it is visible yet."""
        self.timeline, self.forks, self.rows = timeline, forks, {}
        self.entries[:] = records

    def kept(self, timeline: int) -> int:
        """The last LSN that a log on an older `timeline` shares with this one."""
        return min([fork for later, fork in self.forks if later > timeline], default=self.lsn)

    def agrees(self, message: Wal) -> bool:
        """Whether the records that both have are the same. They are not where two servers have begun
        a timeline of the same number."""
        first, records = message.first, message.records
        if message.before is not None and message.before != self.entries[first - 2]:
            return False
        if first > len(self.entries):  # all are new
            return True
        shared = min(self.lsn + 1 - first, len(records))
        return self.entries[first - 1 : first - 1 + shared] == records[:shared]

    def common_ancestor(self, forks: tuple[Fork, ...], records: Sequence[Entry]) -> int:
        """Return the last LSN that this log shares with another server's history and records.

        pg_rewind takes the first point at which the two timeline histories differ (pg_rewind.c,
        findCommonAncestorTimeline). Two servers can each start a timeline with the same number.
        Real LSNs count bytes, and so almost always tell such timelines apart. LSNs here count
        records, so the records are compared as well."""
        shared = min(self.lsn, len(records))
        for own, other in zip_longest(self.forks, forks):
            if own != other:
                shared = min(shared, *(fork[1] for fork in (own, other) if fork is not None))
                break
        return next((lsn for lsn in range(shared) if self.entries[lsn] != records[lsn]), shared)

    def fork(self) -> int:
        """Promotion: a new timeline begins after the last record."""
        self.timeline += 1
        self.forks = (*self.forks, (self.timeline, self.lsn))
        return self.timeline

    def rewind(
        self, timeline: int, forks: tuple[Fork, ...], shown: int
    ) -> list[tuple[str, Any, tuple[int, int]]]:
        """Go over to a newer timeline, as pg_rewind does: drop the records that it does not share.

        Up to LSN `shown` records stay visible. Returns as `cut` does."""
        keep = min(self.lsn, min(fork for later, fork in forks if later > self.timeline))
        dropped = self.cut(keep, shown)
        self.timeline, self.forks = timeline, forks
        return dropped

    def cut(self, keep: int, shown: int) -> list[tuple[str, Any, tuple[int, int]]]:
        """Drop the records after LSN `keep`; of the others those up to `shown` stay visible.

        Returns the dropped records that were visible: key, value, order."""
        dropped = [
            (key, value, (timeline, i + 1))
            for i, (timeline, key, value) in enumerate(self.entries)
            if i >= keep and self._is_visible(key, i + 1)
        ]
        del self.entries[keep:]
        self.rows = {}
        for lsn in range(1, min(keep, shown) + 1):
            if self.entries[lsn - 1][1] != NO_ROW:
                self.show(lsn)
        self.on_cut(min(keep, shown))
        return dropped

    def _is_visible(self, key: str, lsn: int) -> bool:
        row = self.rows.get(key)
        return row is not None and row[1] >= lsn
