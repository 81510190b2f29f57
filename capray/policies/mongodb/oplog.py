"""A member's oplog, the documents that follow from it, and its journal.

Decides: what a read sees at each position, what a rollback undoes, when the disk is asked.
May not know: other members, who waits for what.
Source: repl/README.md ("Oplog Entry Application", "Rollback: Recover To A Timestamp"); the manual
8.0, "Rollbacks During Replica Set Failover" and "Journaling".
Simplified: the oplog is never cut off at its old end. What waits for the journal's next flush
outlives a killed process, and is lost only with the machine.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any

from capray.policies.mongodb.connections import Alarm
from capray.policies.mongodb.messages import FIRST, Entry, Position
from capray.replica import Replica

JOURNAL_US = 100_000  # storage.journal.commitIntervalMs
AT = attrgetter("at")


class Oplog:
    """`last` is written, `applied` is seen by reads, `durable` is in the journal."""

    def __init__(self, owner: Replica, flushed: Callable[[], None]) -> None:
        self.owner = owner
        self.flushed = flushed
        self.entries = [Entry(FIRST)]
        self.last = self.applied = self.durable = FIRST
        self.versions: dict[str, list[Entry]] = {}  # of each document, as far as applied
        self.writes: dict[tuple[int, int], Entry] = {}  # config.transactions: what a retry finds
        self.rollback_file: list[tuple[str, Any]] = []  # nothing ever reads it
        self.flushing: Position | None = None  # up to where the disk is writing
        self.flusher = Alarm(owner, self._flush)
        self.is_wanted = False  # whether somebody waits for the next flush

    def behind(self, position: Position) -> list[Entry]:
        """The entries after this position."""
        return self.entries[bisect_right(self.entries, position, key=AT) :]

    def has(self, position: Position) -> bool:
        found: bool = self.entries[bisect_right(self.entries, position, key=AT) - 1].at == position
        return found

    def ends(self) -> tuple[Position, ...]:
        """The last position of each term."""
        return tuple(dict(entry.at for entry in self.entries).items())

    def common_point(self, ends: Sequence[Position]) -> Position:
        """The last entry that a log with these ends has too: a term has one writer."""
        theirs = dict(ends)
        return max((term, min(at, theirs[term])) for term, at in self.ends() if term in theirs)

    def read(self, key: str, at: Position) -> Any:
        """A document as it was at this position."""
        for entry in reversed(self.versions.get(key, ())):
            if entry.at <= at:
                return entry.value
        return None

    def write(self, entries: tuple[Entry, ...]) -> None:
        self.entries += entries
        self.last = entries[-1].at
        self.owner.persist(("write", entries), sync=False)

    def apply(self, up_to: Position) -> None:
        """Let reads see what is written, so far."""
        for entry in self.behind(self.applied):
            if entry.at > up_to:
                break
            if (replaced := self._apply(entry)) is not None and entry.key is not None:
                self.owner.applied(entry.key, entry.value, entry.at, replaced)

    def _apply(self, entry: Entry) -> tuple[Any, ...] | None:
        """Returns the value that it replaced, if any; None of a no-op."""
        self.applied = entry.at
        if entry.key is None:
            return None
        if entry.write is not None:
            self.writes[entry.write] = entry
        versions = self.versions.setdefault(entry.key, [])
        versions.append(entry)
        return (versions[-2].value,) if len(versions) > 1 else ()

    def roll_back(self, common: Position) -> None:
        """Drop all behind the common point."""
        for entry in self._undo(common):
            self.owner.discarded(str(entry.key), entry.value, entry.at)
        self.owner.persist(("roll back", common), sync=False)

    def _undo(self, common: Position) -> list[Entry]:
        """The documents as they were go into a file, but for deleted ones. Returns the writes that
        reads had seen, the last one first."""
        gone = self.behind(common)
        seen = [one for one in reversed(gone) if one.key is not None and one.at <= self.applied]
        were = {str(one.key): one.value for one in reversed(seen)}
        self.rollback_file += [(key, value) for key, value in were.items() if value is not None]
        for entry in seen:
            self.versions[str(entry.key)].pop()
            if entry.write is not None:
                del self.writes[entry.write]
        del self.entries[len(self.entries) - len(gone) :]
        self.last = common
        self.applied, self.durable = min(self.applied, common), min(self.durable, common)
        self.flushing = self.flushing and min(self.flushing, common)
        return seen

    # ---- the journal -----------------------------------------------------------------------------
    def flush(self, now: bool) -> None:
        """Have what is written journalled: as soon as the disk can, or at the flusher's turn."""
        self.is_wanted |= now
        if self.flushing is None and (self.is_wanted or not self.flusher.is_set()):
            self.flusher.set(0 if self.is_wanted else JOURNAL_US)

    def _flush(self) -> None:
        self.flushing, self.is_wanted = self.last, False
        self.owner.persist(("flush", None))
        self.owner.when_synced(self._is_flushed)

    def _is_flushed(self) -> None:
        self.durable, self.flushing = self.flushing or self.durable, None
        if self.durable < self.last:
            self.flush(now=False)
        self.flushed()

    def recover(self, journal: Sequence[tuple[str, Any]]) -> None:
        """Replay the journal, and tell the record what came of it."""
        for what, body in journal:
            if what == "write":
                self.entries += body
                for entry in body:
                    self._apply(entry)
            elif what == "roll back":
                self._undo(body)
        self.last = self.applied
        for key, versions in self.versions.items():
            for at, entry in enumerate(versions):
                replaced = (versions[at - 1].value,) if at else ()
                self.owner.applied(key, entry.value, entry.at, replaced)
        self.flush(now=True)
