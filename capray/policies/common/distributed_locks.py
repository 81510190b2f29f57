"""Locks that a replicated log keeps: who stands in line for each, in the log's order.

Decides: who holds a lock after each entry. Every replica applies the same entries, so all agree.
May not know: sessions' time-outs, messages, logs.
- Whoever came first holds the lock, and nobody is passed over, as in ZooKeeper's lock recipe
  (ephemeral sequential nodes, "ZooKeeper Recipes and Solutions") and etcd's concurrency.Mutex (keys
  with a lease, by their create revision).
- The place of the entry that put an owner into the line is its fencing token: a later holder's is
  higher.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

Line = tuple[tuple[int, int], ...]  # owner, token


class Grant(NamedTuple):
    """A lock has got its next holder."""

    key: str
    owner: int
    token: int


class Locks:
    """The lines of all locks."""

    def __init__(self, lines: Mapping[str, Line] | None = None) -> None:
        self.lines: dict[str, Line] = dict(lines or {})

    def acquire(self, key: str, owner: int, place: int) -> list[Grant]:
        """Put an owner at the end of the line, unless it stands there already."""
        line = self.lines.get(key, ())
        if all(owner != other for other, _ in line):
            line = self.lines[key] = (*line, (owner, place))
        first, token = line[0]
        return [Grant(key, owner, token)] if first == owner else []

    def release(self, key: str, owner: int) -> list[Grant]:
        """Take an owner out of the line; the next one may hold the lock then."""
        line = self.lines.get(key, ())
        left = tuple(place for place in line if place[0] != owner)
        self.lines[key] = left
        return [Grant(key, *left[0])] if left and left[0] != line[0] else []

    def leave(self, owner: int) -> list[Grant]:
        """An owner's session is over: it stands in no line any more."""
        return [grant for key in list(self.lines) for grant in self.release(key, owner)]

    def holder(self, key: str) -> int | None:
        """The holder of a lock; None where it is free."""
        line = self.lines.get(key, ())
        return line[0][0] if line else None

    def rows(self) -> tuple[tuple[str, Line], ...]:
        """All lines, for a snapshot."""
        return tuple((key, line) for key, line in self.lines.items() if line)

    @classmethod
    def from_rows(cls, rows: Iterable[tuple[str, Line]]) -> Locks:
        """The lines of a snapshot."""
        return cls({key: tuple((owner, token) for owner, token in line) for key, line in rows})
