"""InnoDB's row locks, with immediate deadlock detection and the lock wait timeout.

- A request waits for conflicting locks and for conflicting requests that arrived earlier. A
  transaction that already holds a lock on the row waits only for the other holders
  (rec_lock_check_conflict in lock0lock.cc).
- Gap locks never conflict with each other. They only make inserts wait (manual 17.7.1).
- A deadlock is found as soon as it forms, unless `innodb_deadlock_detect` is off. The victim is the
  transaction with the fewest changed rows and locks, and among equals the last that began to wait
  (lock0wait.cc, manual 17.7.5.2).
"""

from collections import deque
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass

from capray.policies.common.transactions.messages import MYSQL_DEADLOCK, MYSQL_LOCK_TIMEOUT
from capray.policies.mysql.settings import MySqlSettings
from capray.replica import Replica

SHARED, EXCLUSIVE, GAP, INSERT_INTENTION = "S", "X", "gap", "insert intention"
# for each mode that is requested, the modes that it must wait for
CONFLICTS = {
    SHARED: (EXCLUSIVE,),
    EXCLUSIVE: (SHARED, EXCLUSIVE),
    GAP: (),
    INSERT_INTENTION: (GAP,),
}
Resume = Callable[[str], None]  # continues a waiting statement with an error, or with ""


@dataclass(eq=False)
class LockRequest:
    """A request for a lock by a transaction that has already changed `changes` rows."""

    holder: Hashable
    row: str
    mode: str
    resume: Resume
    changes: int = 0


class RowLocks:
    """The granted locks and the waiting requests of one server."""

    def __init__(self, owner: Replica, settings: MySqlSettings) -> None:
        self.owner, self.settings = owner, settings
        self.granted: dict[str, dict[Hashable, str]] = {}  # row -> holder -> mode
        self.rows_of: dict[Hashable, dict[str, None]] = {}
        self.queues: dict[str, list[LockRequest]] = {}
        self.waiting: dict[Hashable, LockRequest] = {}  # in the order in which the waits began
        self.woken: deque[LockRequest] = deque()

    def acquire(self, request: LockRequest) -> bool:
        """Grant a lock and return True, or return False and call `request.resume` later.

        If the request closes a cycle, `resume` can be called before this method returns.
        """
        if next(self._blockers(request), None) is None:
            self._grant(request)
            return True
        self.queues.setdefault(request.row, []).append(request)
        self.waiting[request.holder] = request
        timeout_us = self.settings.innodb_lock_wait_timeout_us
        self.owner.later(timeout_us, self.interrupt, request.holder, MYSQL_LOCK_TIMEOUT)
        if self.settings.innodb_deadlock_detect and request.holder in self.rows_of:
            while cycle := self._find_cycle(request.holder, request.holder, set()):
                latest_first = (holder for holder in reversed(self.waiting) if holder in cycle)
                self.interrupt(min(latest_first, key=self._weight), MYSQL_DEADLOCK)
        return False

    def interrupt(self, holder: Hashable, error: str) -> None:
        """End the lock wait of `holder` with `error`, if `holder` is waiting."""
        if (request := self.waiting.get(holder)) is not None:
            self._dequeue(request)
            request.resume(error)
            self._wake([request.row])

    def release(self, holder: Hashable) -> None:
        """Release all locks of a transaction that has ended, and resume the next waiters."""
        rows = list(self.rows_of.pop(holder, ()))
        for row in rows:
            del self.granted[row][holder]
        self._wake(rows)

    def clear(self) -> None:
        """Forget all locks and requests, because all transactions have been rolled back."""
        for table in (self.granted, self.rows_of, self.queues, self.waiting):
            table.clear()

    def _blockers(self, request: LockRequest) -> Iterator[Hashable]:
        conflicts, holders = CONFLICTS[request.mode], self.granted.get(request.row, {})
        for holder, mode in holders.items():
            if mode in conflicts and holder is not request.holder:
                yield holder
        if request.holder not in holders:
            for earlier in self.queues.get(request.row, ()):
                if earlier is request:
                    return
                if earlier.mode in conflicts:
                    yield earlier.holder

    def _grant(self, request: LockRequest) -> None:
        holders = self.granted.setdefault(request.row, {})
        if request.mode != INSERT_INTENTION and holders.get(request.holder) != EXCLUSIVE:
            holders[request.holder] = request.mode
            self.rows_of.setdefault(request.holder, {})[request.row] = None

    def _dequeue(self, request: LockRequest) -> None:
        del self.waiting[request.holder]
        self.queues[request.row].remove(request)
        self.owner.cancel_later(self.interrupt, request.holder, MYSQL_LOCK_TIMEOUT)

    def _wake(self, rows: list[str]) -> None:
        is_outermost = not self.woken  # otherwise an outer call is already running the loop below
        for row in rows:
            for request in list(self.queues.get(row, ())):
                if next(self._blockers(request), None) is None:
                    self._dequeue(request)
                    self._grant(request)
                    self.woken.append(request)
        while is_outermost and self.woken:
            self.woken[0].resume("")
            self.woken.popleft()

    def _find_cycle(self, start: Hashable, holder: Hashable, seen: set[Hashable]) -> list[Hashable]:
        """Return a chain of waiting transactions from `holder` back to `start`, or an empty list."""
        if holder in self.waiting and holder not in seen:
            seen.add(holder)
            for blocker in self._blockers(self.waiting[holder]):
                if blocker is start:
                    return [holder]
                if chain := self._find_cycle(start, blocker, seen):
                    return [holder, *chain]
        return []

    def _weight(self, holder: Hashable) -> int:
        return self.waiting[holder].changes + len(self.rows_of.get(holder, ()))
