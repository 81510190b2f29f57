"""Distributed locks as a state machine on top of a replicated log.

Each lock has a queue of owners in log order, and the first owner holds the lock. This is how
ZooKeeper's lock recipe works (ephemeral sequential nodes, "ZooKeeper Recipes and Solutions"), and
also etcd's concurrency.Mutex (leased keys ordered by create revision). All replicas agree on the
holder, because they apply the same log. An owner's fencing token is the log position at which the
owner joined the queue, so a later holder has a higher token.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

Line = tuple[tuple[int, int], ...]  # the queue of one lock, as (owner, fencing token) pairs


class Grant(NamedTuple):
    """The event that `owner` has become the holder of the lock `key`, with its fencing token."""

    key: str
    owner: int
    token: int


class Locks:
    """The queue of owners for every lock."""

    def __init__(self, lines: Mapping[str, Line] | None = None) -> None:
        self.lines: dict[str, Line] = dict(lines or {})

    def acquire(self, key: str, owner: int, place: int) -> list[Grant]:
        """Queue `owner` for a lock unless it is already queued. Return a grant if it is first."""
        line = self.lines.get(key, ())
        if all(owner != other for other, _ in line):
            line = self.lines[key] = (*line, (owner, place))
        first, token = line[0]
        return [Grant(key, owner, token)] if first == owner else []

    def release(self, key: str, owner: int) -> list[Grant]:
        """Remove `owner` from a lock's queue, and return the grant to the next holder, if any."""
        line = self.lines.get(key, ())
        left = tuple(place for place in line if place[0] != owner)
        self.lines[key] = left
        return [Grant(key, *left[0])] if left and left[0] != line[0] else []

    def leave(self, owner: int) -> list[Grant]:
        """Remove `owner` from all queues because its session has ended, and return the new
        grants.
        """
        if not self.lines:
            return []
        return [grant for key in list(self.lines) for grant in self.release(key, owner)]

    def holder(self, key: str) -> int | None:
        """Return the owner that holds the lock `key`, or None if the lock is free."""
        line = self.lines.get(key, ())
        return line[0][0] if line else None

    def rows(self) -> tuple[tuple[str, Line], ...]:
        """Return all non-empty lock queues, for a snapshot."""
        return tuple((key, line) for key, line in self.lines.items() if line)

    @classmethod
    def from_rows(cls, rows: Iterable[tuple[str, Line]]) -> Locks:
        """Restore the lock queues from a snapshot."""
        return cls({key: tuple((owner, token) for owner, token in line) for key, line in rows})
