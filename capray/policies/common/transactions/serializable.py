"""Serializable snapshot isolation: predicate.c of PostgreSQL 15; Ports and Grittner, VLDB 2012.

Decides: who is refused where one transaction has not seen a second's write, and that not a third's.
May not know: rows' values, locks, sessions.

Such a chain is harmless unless its last commits first. Of the others the one in the middle is
refused if it still can be, so that it succeeds when it is tried again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import takewhile

from capray.policies.common.transactions.rows import Transaction


class Conflicts:
    """Who has not seen whose write. `scans`: every read is one of the whole table."""

    def __init__(self, scans: bool) -> None:
        self.scans = scans
        self.running: dict[Transaction, None] = {}
        self.committed: deque[Transaction] = deque()  # that one of those may not have seen

    def begin(self, own: Transaction) -> None:
        """It has its snapshot."""
        self.running[own] = None

    def may_read(self, own: Transaction, row: str) -> bool:
        """CheckForSerializableConflictOut."""
        own.reads.add(row)
        writers = [one for one in self._beside(own) if self._covers(one.writes, row)]
        return all(self._conflict(own, writer, own) for writer in writers) and not own.doomed

    def may_write(self, own: Transaction, row: str) -> bool:
        """CheckForSerializableConflictIn."""
        readers = [one for one in self._beside(own) if self._covers(one.reads, row)]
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
