"""One node's copy of the KRaft metadata log, after KafkaRaftLog."""

from __future__ import annotations

from collections.abc import Callable

from capray.policies.kafka.metadata import Entry, Epochs, Record
from capray.replica import Replica


class MetadataLog:
    """The entries of the KRaft metadata log on one node.

    The entries before offset `commit` are committed. The callback `committed` receives the offset
    and the record of each newly committed entry.
    """

    def __init__(self, owner: Replica, committed: Callable[[int, Record], None]) -> None:
        self.owner = owner
        self.committed = committed
        self.entries: list[Entry] = []
        self.epochs = Epochs()
        self.commit = 0

    @property
    def end(self) -> int:
        return len(self.entries)

    def take(self, offset: int, entries: tuple[Entry, ...]) -> None:
        """Replace everything from `offset` onward with `entries`, in memory only."""
        del self.entries[offset:]
        self.epochs.cut(offset)
        for entry in entries:
            self.epochs.note(entry.epoch, self.end)
            self.entries.append(entry)

    def save(self, offset: int, entries: tuple[Entry, ...]) -> None:
        """Replace everything from `offset` onward with `entries`, and sync the change to disk."""
        self.take(offset, entries)
        self.owner.persist(("metadata", offset, entries))

    def commit_to(self, end: int) -> None:
        for offset in range(self.commit, min(end, self.end)):
            self.commit = offset + 1
            self.committed(offset, self.entries[offset].record)
