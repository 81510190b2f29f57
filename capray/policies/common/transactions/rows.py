"""A table whose rows have versions, and the transactions that see them: PostgreSQL 15 manual 13.2.

Decides: what a snapshot sees; what the record is told of commits.
May not know: locks, sessions, where commits come from.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from capray.replica import Replica

# A transaction in a log: {"id": its number, "rows": {row: [what it held, what it holds now]}}.
# Plain data, which is the same after a journey.
Commit = dict[str, Any]
Place = tuple[int, int]  # in a log: timeline, record


class Transaction:
    """One that runs at this server, or has. Its instants are ticks of the table (0: not yet)."""

    def __init__(self, number: int, snapshot: int) -> None:
        self.number = number
        self.snapshot = snapshot
        self.writes: dict[str, list[int]] = {}  # as in a Commit
        self.prepared = self.committed = 0
        # of serializable ones (serializable.py)
        self.reads: set[str] = set()  # the rows with a predicate lock
        self.read_pages: set[int] = set()  # the heap pages with a predicate lock
        self.unseen_by: list[Transaction] = []  # they read what this one has written since
        self.has_not_seen: list[Transaction] = []
        self.doomed = False


class RowVersion(NamedTuple):
    """A row since a commit; as it was at first it has no `writer`."""

    tick: int
    value: int
    writer: int | None


class MvccTable:
    """All that is visible at one server."""

    def __init__(self, owner: Replica) -> None:
        self.owner = owner
        self.ticks = 0
        self.versions: dict[str, list[RowVersion]] = {}  # by row, the newest last
        self.shown: dict[int, tuple[Place, Commit]] = {}  # by transaction

    def tick(self) -> int:
        """An instant after all earlier ones."""
        self.ticks += 1
        return self.ticks

    def seen(self, row: str, first: int, snapshot: int) -> RowVersion:
        """The version that a snapshot sees."""
        older = (one for one in reversed(self.versions.get(row, ())) if one.tick <= snapshot)
        return next(older, RowVersion(0, first, None))

    def newest(self, row: str, first: int) -> RowVersion:
        """The version that a statement sees which begins now."""
        return self.seen(row, first, self.ticks)

    def show(self, place: Place, commit: Commit) -> None:
        """A transaction becomes visible, all of it at once."""
        number, tick = commit["id"], self.tick()
        self.shown[number] = place, commit
        for row, (old, new) in commit["rows"].items():
            self.versions.setdefault(row, []).append(RowVersion(tick, new, number))
            self.owner.applied(row, new, (*place, number), (old,))

    def become(self, log: Iterable[tuple[Place, Commit]]) -> None:
        """These are visible from now on, and no others: after a crash, a rewind, a copy."""
        kept = {commit["id"]: (place, commit) for place, commit in log}
        for number in [number for number in reversed(self.shown) if number not in kept]:
            place, commit = self.shown.pop(number)
            for row, (_, new) in commit["rows"].items():
                self.versions[row].pop()  # whoever wrote it later is later in the log, too
                self.owner.discarded(row, new, (*place, number))
        for number, (place, commit) in kept.items():
            if number not in self.shown:
                self.show(place, commit)
