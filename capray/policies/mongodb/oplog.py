"""The storage of a MongoDB member: its oplog, the versions of its documents, and its journal.

An entry is first written to the oplog, then applied so that reads can see it, and independently
flushed to the journal on disk. Old versions of each document are kept, so that a read with the
concern `majority` can read at the commit point and a rollback can restore earlier values.

The oplog is never truncated at its old end. Entries that wait for the next journal flush survive a
process crash, and are lost only in a host crash.

Sources: "Oplog Entry Application" and "Rollback: Recover To A Timestamp" in repl/README.md;
"Rollbacks During Replica Set Failover" and "Journaling" in the MongoDB 8.0 manual.
"""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any

from capray.policies.mongodb.connections import Alarm
from capray.policies.mongodb.messages import FIRST, Entry, Position
from capray.replica import Replica

JOURNAL_US = 100_000  # storage.journal.commitIntervalMs
# The kinds of journal record.
WRITE = "write"
ROLL_BACK = "roll back"
FLUSH = "flush"
AT = attrgetter("at")


class Oplog:
    """The oplog and the documents of one MongoDB member.

    `last` is the position of the newest entry, `applied` is the newest position that reads can see,
    and `durable` is the newest position in the journal on disk.
    """

    def __init__(self, owner: Replica, flushed: Callable[[], None]) -> None:
        self.owner = owner
        self.flushed = flushed
        self.entries = [Entry(FIRST)]
        self.last = self.applied = self.durable = FIRST
        self.versions: dict[str, list[Entry]] = {}  # the applied entries of each document
        # The applied retryable writes, which MongoDB keeps in config.transactions.
        self.writes: dict[tuple[int, int], Entry] = {}
        self.rollback_file: list[tuple[str, Any]] = []  # rolled-back documents, never restored
        self.flushing: Position | None = None  # the position that the running flush will reach
        self.flusher = Alarm(owner, self._flush)
        self.is_wanted = False  # whether the next flush should start as soon as possible

    def behind(self, position: Position) -> list[Entry]:
        """Return the oplog entries that come after `position`."""
        return self.entries[bisect_right(self.entries, position, key=AT) :]

    def has(self, position: Position) -> bool:
        is_present: bool = (
            self.entries[bisect_right(self.entries, position, key=AT) - 1].at == position
        )
        return is_present

    def ends(self) -> tuple[Position, ...]:
        """Return the position of the last oplog entry of each term."""
        return tuple(dict(entry.at for entry in self.entries).items())

    def common_point(self, ends: Sequence[Position]) -> Position:
        """Return the newest position that this oplog shares with another member's oplog.

        `ends` holds the other oplog's last position in each term. That is enough, because only one
        primary writes in each term.
        """
        other_ends = dict(ends)
        return max(
            (term, min(at, other_ends[term])) for term, at in self.ends() if term in other_ends
        )

    def read(self, key: str, at: Position) -> Any:
        """Return the value that the document `key` had at oplog position `at`."""
        for entry in reversed(self.versions.get(key, ())):
            if entry.at <= at:
                return entry.value
        return None

    def write(self, entries: tuple[Entry, ...]) -> None:
        self.entries += entries
        self.last = entries[-1].at
        self.owner.persist((WRITE, entries), sync=False)

    def apply(self, up_to: Position) -> None:
        """Apply the written entries up to position `up_to`, which makes them visible to reads."""
        for entry in self.behind(self.applied):
            if entry.at > up_to:
                break
            if (replaced := self._apply(entry)) is not None and entry.key is not None:
                self.owner.applied(entry.key, entry.value, entry.at, replaced)

    def _apply(self, entry: Entry) -> tuple[Any, ...] | None:
        """Apply one entry, and return a tuple of the value that it replaced.

        The tuple is empty for a new document. For a no-op the result is None.
        """
        self.applied = entry.at
        if entry.key is None:
            return None
        if entry.write is not None:
            self.writes[entry.write] = entry
        versions = self.versions.setdefault(entry.key, [])
        versions.append(entry)
        return (versions[-2].value,) if len(versions) > 1 else ()

    def roll_back(self, common: Position) -> None:
        """Roll back all entries after position `common`, and record the discarded writes."""
        for entry in self._undo(common):
            self.owner.discarded(str(entry.key), entry.value, entry.at)
        self.owner.persist((ROLL_BACK, common), sync=False)

    def _undo(self, common: Position) -> list[Entry]:
        """Remove the entries after `common`, and return the applied writes among them, newest
        first.

        The last value of each affected document goes into the rollback file, unless the document
        had been deleted.
        """
        removed = self.behind(common)
        applied_writes = [
            entry
            for entry in reversed(removed)
            if entry.key is not None and entry.at <= self.applied
        ]
        last_values = {str(entry.key): entry.value for entry in reversed(applied_writes)}
        self.rollback_file += [
            (key, value) for key, value in last_values.items() if value is not None
        ]
        for entry in applied_writes:
            self.versions[str(entry.key)].pop()
            if entry.write is not None:
                del self.writes[entry.write]
        del self.entries[len(self.entries) - len(removed) :]
        self.last = common
        self.applied, self.durable = min(self.applied, common), min(self.durable, common)
        self.flushing = self.flushing and min(self.flushing, common)
        return applied_writes

    # ---- the journal -----------------------------------------------------------------------------
    def flush(self, now: bool) -> None:
        """Schedule a journal flush: as soon as possible if `now` is true, otherwise within 100
        ms.
        """
        self.is_wanted |= now
        if self.flushing is None and (self.is_wanted or not self.flusher.is_set()):
            self.flusher.set(0 if self.is_wanted else JOURNAL_US)

    def _flush(self) -> None:
        self.flushing, self.is_wanted = self.last, False
        self.owner.persist((FLUSH, None))
        self.owner.when_synced(self._is_flushed)

    def _is_flushed(self) -> None:
        self.durable, self.flushing = self.flushing or self.durable, None
        if self.durable < self.last:
            self.flush(now=False)
        self.flushed()

    def recover(self, journal: Sequence[tuple[str, Any]]) -> None:
        """Rebuild the oplog from the journal after a restart, and record the recovered writes."""
        for what, body in journal:
            if what == WRITE:
                self.entries += body
                for entry in body:
                    self._apply(entry)
            elif what == ROLL_BACK:
                self._undo(body)
        self.last = self.applied
        for key, versions in self.versions.items():
            for at, entry in enumerate(versions):
                replaced = (versions[at - 1].value,) if at else ()
                self.owner.applied(key, entry.value, entry.at, replaced)
        self.flush(now=True)
