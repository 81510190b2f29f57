"""The durable state of an Omni-Paxos server: its promised ballot and its log.

Each change appends a record to `unsaved`, which the replica later writes to disk. Positions in the
log are given as lengths. The source is haraldng/omnipaxos 0.2.2 (storage/mod.rs and
internal_storage.rs). As in the library's default, the log is never compacted.
"""

from typing import Any

from capray.policies.omnipaxos.messages import (
    NO_BALLOT,
    Ballot,
    Continued,
    Decided,
    Entry,
    Promised,
)


class Log:
    """A server's promise and log. `unsaved` holds the records that are not on disk yet."""

    __slots__ = ("accepted_in", "decided", "entries", "promise", "unsaved")

    def __init__(self) -> None:
        self.promise: Ballot = NO_BALLOT
        self.accepted_in: Ballot = NO_BALLOT
        self.entries: list[Entry] = []
        self.decided = 0
        self.unsaved: list[Any] = []

    def make_promise(self, ballot: Ballot) -> None:
        """Promise not to accept entries with a ballot lower than `ballot`."""
        self.promise = ballot
        self.unsaved.append(Promised(ballot))

    def go_on(self, ballot: Ballot, start: int, entries: tuple[Entry, ...]) -> None:
        """Replace the log from index `start` on with `entries`, which were accepted in `ballot`."""
        self.accepted_in = ballot
        del self.entries[start:]
        self.entries.extend(entries)
        self.unsaved.append(Continued(ballot, start, entries))

    def append(self, entries: tuple[Entry, ...]) -> None:
        """Append `entries` to the log in the current ballot."""
        self.go_on(self.accepted_in, len(self.entries), entries)

    def decide(self, length: int) -> None:
        """Mark the first `length` entries as decided. The decided length never decreases."""
        length = min(length, len(self.entries))
        if length > self.decided:
            self.decided = length
            self.unsaved.append(Decided(length))

    def suffix(self, start: int) -> tuple[Entry, ...]:
        """Return the log's entries from index `start` on."""
        return tuple(self.entries[start:])

    def replay(self, journal: list[Any]) -> None:
        """Rebuild the promise and the log from the records on disk, oldest first."""
        for record in journal:
            if isinstance(record, Continued):
                self.go_on(record.ballot, record.start, record.entries)
            elif isinstance(record, Promised):
                self.promise = record.ballot
            else:
                self.decided = record.length
        self.unsaved = []
