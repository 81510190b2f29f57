"""Row locks that are held until a transaction ends, and deadlock detection among them.

The first waiter takes the tuple lock and waits for the holder. Later waiters queue behind the first
waiter. Once the row has a new version, all waiters wait directly for the new holder and race for
the row when that holder ends. capray/policies/postgres/row_locks.py has the measurement.

Sources: heapam.c, README.tuplock and deadlock.c of PostgreSQL 15.
"""

from collections.abc import Hashable

from capray.replica import Stream


class Locks[Who: Hashable]:
    """The holder of each row lock, and the sessions that wait for it."""

    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self.holders: dict[str, Who] = {}
        self.held: dict[Who, list[str]] = {}
        self.wants: dict[Who, str] = {}
        # the waiters for each tuple lock, which the first holds
        self.queues: dict[str, list[Who]] = {}
        self.racers: dict[str, list[Who]] = {}

    def take(self, who: Who, row: str) -> bool:
        """Lock `row` for `who` and return True, or queue `who` for the row and return False."""
        if row not in self.holders:
            self._give(who, row)
        elif self.holders[row] is not who:
            self.wants[who] = row
            self.queues.setdefault(row, []).append(who)
        return who not in self.wants

    def release(self, who: Who, changed: set[str]) -> list[Who]:
        """Release all locks of `who`, whose transaction committed new versions of `changed`.

        Return the waiters that wake up. Each either holds its row now or starts a new wait.
        """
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
            self.racers[row] = [waiter for waiter in racers if waiter is not winner]
            self.queues[row] = [waiter for waiter in queue if waiter is not winner]
            woken += [winner, *self.racers[row], *self.queues[row][:1]]
        return woken

    def is_deadlocked(self, who: Who) -> bool:
        """Return whether `who` is part of a cycle in the wait-for graph."""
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
        """Remove `who` from the waiters, and return the waiter that inherits its tuple lock, if
        any.
        """
        row = self.wants.pop(who, None)
        if row is None:
            return []
        queue = self.queues.get(row, [])
        following = queue[1:2] if queue and queue[0] is who else []
        (queue if who in queue else self.racers[row]).remove(who)
        return following
