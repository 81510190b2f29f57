"""Raft's in-memory log, as etcd-io/raft keeps it.

See sections 5.3, 5.4 and 7 of the extended Raft paper (Ongaro and Ousterhout, ATC 2014). Indices
start at 1. `offset` is the index of the last compacted entry, so entry i is `entries[i - offset -
1]`.
"""

from collections.abc import Sequence

from capray.policies.etcd.raft_messages import Entry

COMPACTED = -1  # the term of an entry that is no longer, or not yet, in the log


class Log:
    """A Raft log, which holds the entries after the most recent compaction."""

    __slots__ = ("entries", "last", "last_term", "offset", "offset_term")

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.offset = 0
        self.offset_term = 0
        self.last = 0
        self.last_term = 0

    def term(self, index: int) -> int:
        """Return the term of the entry at `index`, or COMPACTED if the log does not know that
        term.
        """
        if index == self.last:
            return self.last_term
        if self.offset < index < self.last:
            return self.entries[index - self.offset - 1].term
        return self.offset_term if index == self.offset else COMPACTED

    def entry(self, index: int) -> Entry:
        """Return the log entry at `index`, which must exist."""
        return self.entries[index - self.offset - 1]

    def after(self, index: int, limit: int) -> tuple[Entry, ...]:
        """Return at most `limit` log entries that follow `index`."""
        start = index - self.offset
        return tuple(self.entries[start : start + limit])

    def append(self, entries: Sequence[Entry]) -> None:
        self.entries.extend(entries)
        self.last += len(entries)
        self.last_term = self.entries[-1].term

    def matches(self, index: int, term: int) -> bool:
        """Return whether the entry at `index` has `term`, which implies that earlier entries
        match.
        """
        return index >= self.offset and self.term(index) == term

    def merge(self, index: int, entries: Sequence[Entry]) -> int:
        """Merge the leader's entries that follow `index`, and return how many were appended.

        Entries that the log already has are skipped. The log is truncated at the first entry whose
        term conflicts (Raft paper, figure 2).
        """
        for skipped, entry in enumerate(entries):
            if self.term(index + skipped + 1) != entry.term:
                self.truncate(index + skipped)
                self.append(entries[skipped:])
                return len(entries) - skipped
        return 0

    def truncate(self, index: int) -> None:
        """Delete all log entries after `index`."""
        if index < self.last:
            del self.entries[index - self.offset :]
            self.last = index
            self.last_term = self.entries[-1].term if self.entries else self.offset_term

    def up_to_date(self, index: int, term: int) -> bool:
        """Return whether a log ending at (`index`, `term`) is at least as up to date as this log.

        See section 5.4.1 of the Raft paper.
        """
        return term > self.last_term or (term == self.last_term and index >= self.last)

    def find_by_term(self, index: int, term: int) -> int:
        """Return the last index up to `index` whose term is at most `term`, or 0 if it is
        compacted.
        """
        index = min(index, self.last)
        while index > self.offset and self.term(index) > term:
            index -= 1
        return index if index > self.offset or self.offset_term <= term else 0

    def compact(self, index: int) -> None:
        """Discard the entries up to `index`, which a snapshot covers (Raft paper, section 7)."""
        if index > self.offset:
            self.offset_term = self.term(index)
            del self.entries[: index - self.offset]
            self.offset = index

    def restore(self, index: int, term: int) -> None:
        """Empty the log, so that it continues after a snapshot taken at `index`."""
        self.entries = []
        self.offset = self.last = index
        self.offset_term = self.last_term = term
