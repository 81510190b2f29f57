"""Serializable snapshot isolation: predicate.c of PostgreSQL 15; Ports and Grittner, VLDB 2012.

Decides: who is refused where one transaction has not seen a second's write, and that not a third's.
May not know: rows' values, locks, sessions.

Such a chain is harmless unless its last commits first. Of the others the one in the middle is
refused if it still can be, so that it succeeds when it is tried again.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator
from itertools import takewhile

from capray.policies.common.transactions.rows import Transaction

# An 8 kB heap page has a header of 24 bytes. A row of two integers takes 32 bytes, and its line
# pointer takes 4 bytes (PostgreSQL 15 manual, 73.6).
ROWS_PER_PAGE = (8192 - 24) // (32 + 4)
_ROW_NUMBER = re.compile(r"[0-9]{1,18}$")


def heap_page(row: str) -> int:
    """Return the page that holds `row` in a table that was loaded in the order of its keys.

    The number at the end of the name is the row's position. Rows without a number are on the first
    page, and an update keeps a row on its page.

    >>> heap_page("ann"), heap_page("account225"), heap_page("account226")
    (0, 0, 1)
    """
    number = _ROW_NUMBER.search(row)
    return int(number[0]) // ROWS_PER_PAGE if number else 0


class Conflicts:
    """Who has not seen whose write. `scans`: every read is one of the whole table."""

    def __init__(self, scans: bool, max_locks_per_page: int = 2) -> None:
        self.scans, self.max_locks_per_page = scans, max_locks_per_page
        self.running: dict[Transaction, None] = {}
        self.committed: deque[Transaction] = deque()  # that one of those may not have seen

    def begin(self, own: Transaction) -> None:
        """It has its snapshot."""
        self.running[own] = None

    def may_read(self, own: Transaction, row: str) -> bool:
        """CheckForSerializableConflictOut."""
        self._take_predicate_lock(own, row)
        writers = [one for one in self._beside(own) if self._covers(one.writes, row)]
        return all(self._conflict(own, writer, own) for writer in writers) and not own.doomed

    def _take_predicate_lock(self, own: Transaction, row: str) -> None:
        """Lock a row that `own` reads, and its page if `own` has too many row locks there.

        A row that the transaction has written needs no predicate lock, and does not count
        (PredicateLockTID, CheckTargetForConflictsIn, CheckAndPromotePredicateLockRequest)."""
        own.reads.add(row)
        if len(own.reads) > self.max_locks_per_page:
            page = heap_page(row)
            locked = sum(heap_page(read) == page for read in own.reads - own.writes.keys())
            if locked > self.max_locks_per_page:
                own.read_pages.add(page)

    def may_write(self, own: Transaction, row: str, inserts: bool = False) -> bool:
        """Record the conflicts with readers of `row`, and return whether `own` may write the row.

        A lock on a heap page covers only existing rows, so it does not conflict with an INSERT
        (CheckForSerializableConflictIn; heapam.c, heap_insert)."""
        page = None if inserts else heap_page(row)
        readers = [
            other
            for other in self._beside(own)
            if page in other.read_pages or self._covers(other.reads, row)
        ]
        return all(self._conflict(reader, own, own) for reader in readers) and not own.doomed

    def may_commit(self, own: Transaction) -> bool:
        """PreCommit_CheckForSerializationFailure: it would be the last of a chain, and first to
        commit."""
        if own.doomed:
            return False
        for middle in filter(_is_open, own.unseen_by):
            if any(first is own or _is_open(first) for first in middle.unseen_by):
                if middle.prepared:
                    return False
                middle.doomed = True
        return True

    def end(self, own: Transaction) -> None:
        """It has committed, or else it counts no more."""
        del self.running[own]
        own.doomed = not own.committed
        if own.committed:
            self.committed.append(own)
        oldest = min((one.snapshot for one in self.running), default=own.committed)
        while self.committed and self.committed[0].committed <= oldest:
            self.committed.popleft()

    def _covers(self, rows: set[str] | dict[str, list[int]], row: str) -> bool:
        return bool(rows) if self.scans else row in rows

    def _beside(self, own: Transaction) -> Iterator[Transaction]:
        """Those that its snapshot does not see."""
        yield from (one for one in self.running if one is not own and not one.doomed)
        yield from takewhile(lambda one: one.committed > own.snapshot, reversed(self.committed))

    def _conflict(self, reader: Transaction, writer: Transaction, own: Transaction) -> bool:
        """FlagRWConflict; False where `own`, which is one of the two, is refused now."""
        if writer in reader.has_not_seen:
            return True
        chains = [(reader, writer, last) for last in writer.has_not_seen]
        chains += [(first, reader, writer) for first in reader.unseen_by]
        if any(_is_dangerous(*chain) for chain in chains):
            if writer is own or writer.prepared:
                return False
            writer.doomed = True
        reader.has_not_seen.append(writer)
        writer.unseen_by.append(reader)
        return True


def _is_open(one: Transaction) -> bool:
    return not one.committed and not one.doomed


def _is_dangerous(first: Transaction, middle: Transaction, last: Transaction) -> bool:
    """OnConflict_CheckForSerializationFailure: the last has committed before the two others; and
    before the snapshot of a first that has only read."""
    if not last.prepared or first.doomed or last.doomed:
        return False
    if any(0 < one.committed < last.prepared for one in (first, middle)):
        return False
    return bool(first.writes) or not first.committed or last.prepared <= first.snapshot
