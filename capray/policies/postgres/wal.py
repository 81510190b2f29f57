"""PostgreSQL's write-ahead log (WAL) with its timelines, and the messages that replicate it.

A log sequence number (LSN) counts records here, and not bytes.
Sources: PostgreSQL 15 manual 30 (WAL), 26.3.5 (timelines) and 55.4 (streaming replication
protocol).
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import zip_longest
from typing import Any

from capray.replica import ACK, WRITE, Message, messages_in

Entry = tuple[int, str, Any]  # a WAL record: the timeline it was written on, key and value
# The key of a record that is not a single write. Its value is VACUUM, CHECKPOINT, or a dict for a
# transaction's commit (capray/policies/common/transactions/mvcc_table.py).
NO_ROW = ""
VACUUM, CHECKPOINT = "vacuum", "checkpoint"
Fork = tuple[int, int]  # a timeline, and the last LSN that it shares with its parent


class StartReplication(Message, frozen=True):
    """A standby's request for the records after `lsn`, its last LSN on `timeline`."""

    timeline: int
    lsn: int


class Wal(Message, frozen=True):
    """WAL records from LSN `first` on. `records` is empty if the standby is up to date.

    `before` is the preceding record, which stands for the first record's back pointer (xl_prev).
    """

    kind = WRITE
    timeline: int
    first: int
    records: list[Entry]
    forks: tuple[Fork, ...]
    before: Entry | None = None


class Status(Message, frozen=True):
    """A standby status update, with the LSNs that the standby has written, flushed and applied."""

    kind = ACK
    timeline: int
    write: int
    flush: int
    apply: int
    reply: bool = False


class Keepalive(Message, frozen=True):
    """A primary's keepalive message. With `reply`, the standby must respond."""

    reply: bool


MESSAGES = messages_in(__name__)


def wal_connection_name(standby: int) -> str:
    """Return the name of the replication connection of the standby on node `standby`."""
    return f"log for {standby}"


class Log:
    """A server's WAL, timeline history and visible rows. `entries[i]` has LSN i + 1."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.timeline = 1
        self.forks: tuple[Fork, ...] = ()
        self.rows: dict[str, tuple[int, int, Any]] = {}  # key -> timeline, LSN, value
        # called after `cut` with the last visible LSN
        self.on_cut: Callable[[int], None] = lambda shown: None

    @property
    def lsn(self) -> int:
        """The LSN of the last record."""
        return len(self.entries)

    def value(self, key: str) -> Any:
        """Return the visible value of a row, or None if the row does not exist."""
        row = self.rows.get(key)
        return None if row is None else row[2]

    def append(self, key: str, value: Any) -> int:
        """Append a record on the current timeline, and return its LSN."""
        self.entries.append((self.timeline, key, value))
        return len(self.entries)

    def show(self, lsn: int) -> tuple[tuple[int, int], tuple[Any, ...]]:
        """Make the write at `lsn` visible. Return its (timeline, LSN) and the value it replaced."""
        timeline, key, value = self.entries[lsn - 1]
        before = self.rows.get(key)
        self.rows[key] = (timeline, lsn, value)
        return (timeline, lsn), () if before is None else (before[2],)

    def copy(self, timeline: int, forks: tuple[Fork, ...], records: Iterable[Entry]) -> None:
        """Replace this WAL with `records` and their history. No row is visible afterwards."""
        self.timeline, self.forks, self.rows = timeline, forks, {}
        self.entries[:] = records

    def kept(self, timeline: int) -> int:
        """Return the last LSN that a WAL on the older `timeline` can share with this WAL."""
        return min([fork for later, fork in self.forks if later > timeline], default=self.lsn)

    def agrees(self, message: Wal) -> bool:
        """Return whether the records of `message` match this WAL wherever the two overlap.

        They can differ if two servers have each started a timeline with the same number.
        """
        first, records = message.first, message.records
        if message.before is not None and message.before != self.entries[first - 2]:
            return False
        if first > len(self.entries):  # there is no overlap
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
        """Start a new timeline after the last record, as a promotion does, and return its
        number.
        """
        self.timeline += 1
        self.forks = (*self.forks, (self.timeline, self.lsn))
        return self.timeline

    def rewind(
        self, timeline: int, forks: tuple[Fork, ...], shown: int
    ) -> list[tuple[str, Any, tuple[int, int]]]:
        """Switch to a newer timeline and drop the records after its fork point, as pg_rewind does.

        Records up to LSN `shown` stay visible. The result is that of `cut`.
        """
        keep = min(self.lsn, min(fork for later, fork in forks if later > self.timeline))
        dropped = self.cut(keep, shown)
        self.timeline, self.forks = timeline, forks
        return dropped

    def cut(self, keep: int, shown: int) -> list[tuple[str, Any, tuple[int, int]]]:
        """Drop the records after LSN `keep`. Of the rest, those up to LSN `shown` stay visible.

        Return the key, value and (timeline, LSN) of each dropped record that had been visible.
        """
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
