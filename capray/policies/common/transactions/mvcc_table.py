"""A multi-version (MVCC) table, and the state of the transactions that use the table.

Time is counted in ticks of the table. A snapshot is a tick, and sees all row versions committed up
to that tick. The table also reports applied and discarded versions to the trial's record.
Source: PostgreSQL 15 manual, 13.2.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from capray.replica import Replica

# A transaction as a log record: {"id": its number, "rows": {row: [old value, new value]}}. The
# record is plain data, so that serialization does not change it.
Commit = dict[str, Any]
Place = tuple[int, int]  # a position in the log: timeline and LSN


class Transaction:
    """A transaction on this server. Its times are ticks of the table, and 0 means not yet."""

    def __init__(self, number: int, snapshot: int) -> None:
        self.number = number
        self.snapshot = snapshot
        self.writes: dict[str, list[int]] = {}  # row -> [old value, new value]
        self.prepared = self.committed = 0
        # The remaining fields are used only at the serializable level (serializable.py).
        self.reads: set[str] = set()  # the rows with a predicate lock
        self.read_pages: set[int] = set()  # the heap pages with a predicate lock
        self.unseen_by: list[Transaction] = []  # readers that missed a write of this transaction
        self.has_not_seen: list[Transaction] = []
        self.doomed = False


class RowVersion(NamedTuple):
    """A row's value from the commit at `tick` on. The initial value has no `writer`."""

    tick: int
    value: int
    writer: int | None


class MvccTable:
    """All committed row versions that are visible on one server."""

    def __init__(self, owner: Replica) -> None:
        self.owner = owner
        self.ticks = 0
        self.versions: dict[str, list[RowVersion]] = {}  # by row, the newest last
        self.shown: dict[int, tuple[Place, Commit]] = {}  # by transaction number

    def tick(self) -> int:
        """Advance the table's logical clock, and return the new tick."""
        self.ticks += 1
        return self.ticks

    def seen(self, row: str, first: int, snapshot: int) -> RowVersion:
        """Return the version of `row` that `snapshot` sees. `first` is the row's initial value."""
        older = (
            version for version in reversed(self.versions.get(row, ())) if version.tick <= snapshot
        )
        return next(older, RowVersion(0, first, None))

    def newest(self, row: str, first: int) -> RowVersion:
        """Return the latest committed version of `row`. `first` is the row's initial value."""
        return self.seen(row, first, self.ticks)

    def show(self, place: Place, commit: Commit) -> None:
        """Make all writes of a committed transaction visible atomically."""
        number, tick = commit["id"], self.tick()
        self.shown[number] = place, commit
        for row, (old, new) in commit["rows"].items():
            self.versions.setdefault(row, []).append(RowVersion(tick, new, number))
            self.owner.applied(row, new, (*place, number), (old,))

    def become(self, log: Iterable[tuple[Place, Commit]]) -> None:
        """Make exactly the commits in `log` visible, after a crash, a rewind or a base backup."""
        kept = {commit["id"]: (place, commit) for place, commit in log}
        for number in [number for number in reversed(self.shown) if number not in kept]:
            place, commit = self.shown.pop(number)
            for row, (_, new) in commit["rows"].items():
                self.versions[row].pop()  # any later version of the row has already been removed
                self.owner.discarded(row, new, (*place, number))
        for number, (place, commit) in kept.items():
            if number not in self.shown:
                self.show(place, commit)
