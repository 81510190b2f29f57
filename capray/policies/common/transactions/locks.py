"""Row locks that last as long as a transaction: heapam.c, README.tuplock and deadlock.c of
PostgreSQL 15.

Decides: who has a row next, who waits for whom, and whether that is a circle.
May not know: time, what a row holds.

The first to wait takes the tuple's lock and waits for the holder; later ones wait for that first.
Once the row has a new version they all wait for its holder alone, and race when that ends
(capray/policies/postgres/row_locks.py has the measurement).
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

from capray.replica import Stream

Who = TypeVar("Who", bound=Hashable)


class Locks(Generic[Who]):
    """Who holds which row, and who waits."""

    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self.holders: dict[str, Who] = {}
        self.held: dict[Who, list[str]] = {}
        self.wants: dict[Who, str] = {}
        self.queues: dict[str, list[Who]] = {}  # for the tuple's lock, which the first has
        self.racers: dict[str, list[Who]] = {}

    def take(self, who: Who, row: str) -> bool:
        """Whether it has the row now; else it waits."""
        if row not in self.holders:
            self._give(who, row)
        elif self.holders[row] is not who:
            self.wants[who] = row
            self.queues.setdefault(row, []).append(who)
        return who not in self.wants

    def release(self, who: Who, changed: set[str]) -> list[Who]:
        """A transaction ends, which leaves new versions of `changed`. Returns those who wake: each
        has its row now, or waits anew for somebody else."""
        woken = self._stop_waiting(who)
        for row in self.held.pop(who, ()):
            del self.holders[row]
            queue, racers = self.queues.pop(row, []), self.racers.pop(row, [])
            rivals = racers + queue[:1]
            if not rivals:
                continue
            winner = rivals[self.stream.below(len(rivals)) if len(rivals) > 1 else 0]
            del self.wants[winner]
            self._give(winner, row)
            if row in changed:
                racers, queue = racers + queue, []
            self.racers[row] = [one for one in racers if one is not winner]
            self.queues[row] = [one for one in queue if one is not winner]
            woken += [winner, *self.racers[row], *self.queues[row][:1]]
        return woken

    def is_deadlocked(self, who: Who) -> bool:
        """Whether it waits for itself, by way of others."""
        other = who
        for _ in self.wants:
            if other not in self.wants:
                return False
            other = self._awaited(other)
            if other is who:
                return True
        return False

    def _awaited(self, who: Who) -> Who:
        row = self.wants[who]
        queue = self.queues.get(row, [])
        return queue[0] if who in queue[1:] else self.holders[row]

    def _give(self, who: Who, row: str) -> None:
        self.holders[row] = who
        self.held.setdefault(who, []).append(row)

    def _stop_waiting(self, who: Who) -> list[Who]:
        """Returns who has the tuple's lock in its place."""
        row = self.wants.pop(who, None)
        if row is None:
            return []
        queue = self.queues.get(row, [])
        following = queue[1:2] if queue and queue[0] is who else []
        (queue if who in queue else self.racers[row]).remove(who)
        return following
