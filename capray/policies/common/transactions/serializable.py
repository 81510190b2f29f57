"""Serializable snapshot isolation (SSI), which aborts transactions that could form a cycle.

A read-write conflict exists when a reader does not see the write of a concurrent writer. Two such
conflicts in a row, from `first` to `middle` to `last`, are dangerous if `last` commits before the
other two. The middle transaction (the pivot) is then aborted if it still can be, because its retry
will succeed. Only serializable transactions take part.

Reads take predicate locks on rows, on heap pages or, with a sequential scan, on the whole table.
The promotion of many locks to a table lock (max_pred_locks_per_relation) is not modelled.
Sources: predicate.c of PostgreSQL 15, and Ports and Grittner, VLDB 2012.
"""

import re
from collections import deque
from collections.abc import Iterator
from itertools import takewhile

from capray.policies.common.transactions.mvcc_table import Transaction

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
    """The read-write conflicts on one server. With `scans`, every read locks the whole table."""

    def __init__(self, scans: bool, max_locks_per_page: int = 2) -> None:
        self.scans, self.max_locks_per_page = scans, max_locks_per_page
        self.running: dict[Transaction, None] = {}
        self.committed: deque[Transaction] = deque()  # commits that a running snapshot may not see

    def begin(self, own: Transaction) -> None:
        """Start tracking a transaction that has taken its snapshot."""
        self.running[own] = None

    def may_read(self, own: Transaction, row: str) -> bool:
        """Record the conflicts with writers of `row`, and return whether `own` may read the row.

        This follows CheckForSerializableConflictOut.
        """
        self._take_predicate_lock(own, row)
        writers = [other for other in self._beside(own) if self._covers(other.writes, row)]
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
        """Return whether `own` may commit, and doom the pivots that its commit makes dangerous.

        This follows PreCommit_CheckForSerializationFailure.
        """
        if own.doomed:
            return False
        for middle in filter(_is_open, own.unseen_by):
            if any(first is own or _is_open(first) for first in middle.unseen_by):
                if middle.prepared:
                    return False
                middle.doomed = True
        return True

    def end(self, own: Transaction) -> None:
        """Record that `own` has committed or aborted, and forget commits that all snapshots see."""
        del self.running[own]
        own.doomed = not own.committed
        if own.committed:
            self.committed.append(own)
        oldest = min((other.snapshot for other in self.running), default=own.committed)
        while self.committed and self.committed[0].committed <= oldest:
            self.committed.popleft()

    def _covers(self, rows: set[str] | dict[str, list[int]], row: str) -> bool:
        return bool(rows) if self.scans else row in rows

    def _beside(self, own: Transaction) -> Iterator[Transaction]:
        """Yield the concurrent transactions, whose writes the snapshot of `own` does not see."""
        yield from (other for other in self.running if other is not own and not other.doomed)
        yield from takewhile(lambda other: other.committed > own.snapshot, reversed(self.committed))

    def _conflict(self, reader: Transaction, writer: Transaction, own: Transaction) -> bool:
        """Record a conflict from `reader` to `writer`, one of which is `own` (FlagRWConflict).

        Return False if `own` must abort now.
        """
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


def _is_open(transaction: Transaction) -> bool:
    return not transaction.committed and not transaction.doomed


def _is_dangerous(first: Transaction, middle: Transaction, last: Transaction) -> bool:
    """Return whether two consecutive conflicts could be part of a cycle.

    That requires `last` to commit before the other two. If `first` committed without writing,
    `last` must also have committed before the snapshot of `first`
    (OnConflict_CheckForSerializationFailure).
    """
    if not last.prepared or first.doomed or last.doomed:
        return False
    if any(0 < earlier.committed < last.prepared for earlier in (first, middle)):
        return False
    return bool(first.writes) or not first.committed or last.prepared <= first.snapshot
