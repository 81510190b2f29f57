"""Locks that two clients held at once, how long, and whether a fencing token would have stopped it.

Decides: from when to when a client takes a lock for its own.
May not know: stores, leases, sessions.

A client holds a lock from the answer to its `acquire` until it asks to release it, or is told that
it is lost (an operation `lost`), or the history ends. The client's program acts on that, whatever
the store has decided.
The answer to an `acquire` is the lock's fencing token (Kleppmann, "How to do distributed locking",
2016): a resource that refuses a token lower than the highest it has seen stops the earlier holder
from the later one's first use on. Where a later holder's token is not higher, it does not.

lock_two_holders: total time in which two clients took one lock for their own
lock_unfenced: pairs of holders at once, the later without a higher fencing token [Kleppmann 2016]
lock_next: from the first fault until another client has a lock held then; the longest
lock_nobody: total time in which somebody waited for a lock that nobody took for their own
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.trial_data import LOCKS, TrialData
from capray.measures.service.availability import Row
from capray.record.record import Operation

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("lock_two_holders", "H", how="us", line="two held one lock for"),
    Definition("lock_unfenced", "H", how="count", line="of these not stopped by a token"),
    Definition("lock_next", "H", how="us", line="the next has the lock after"),
    Definition("lock_nobody", "H", how="us", line="a lock waited for, and held by nobody"),
    since="2026-12-20",
)


class LockHold(NamedTuple):
    """A client takes a lock for its own."""

    since: int
    until: int
    client: int
    token: int


def find_lock_holds(history: Sequence[Operation], end: int) -> dict[str, list[LockHold]]:
    """The holders of each lock, by their own belief, in the order of beginning."""
    events: dict[tuple[str, int], list[Operation]] = defaultdict(list)
    for operation in history:
        if operation.f in LOCKS and operation.key is not None:
            who = operation.process if operation.session is None else operation.session
            events[operation.key, who].append(operation)
    by_lock: dict[str, list[LockHold]] = defaultdict(list)
    for (key, who), asked in events.items():
        ends = sorted(operation.invoke for operation in asked if operation.f != "acquire")
        for got in asked:
            if got.f == "acquire" and got.type == "ok" and got.complete is not None:
                until = next((at for at in ends if at >= got.complete), end)
                token = got.result if isinstance(got.result, int) else 0
                by_lock[key].append(LockHold(got.complete, until, who, token))
    return {key: sorted(held) for key, held in by_lock.items()}


def overlapping_holds(held: Sequence[LockHold]) -> Iterator[tuple[LockHold, LockHold, int]]:
    """Each two that held a lock at once, the earlier first, and for how long."""
    for i, later in enumerate(held):
        for earlier in held[:i]:
            together = min(earlier.until, later.until) - later.since
            if earlier.client != later.client and together > 0:
                yield earlier, later, together


def measure(seen: TrialData) -> Row:
    """The columns of locks; none where nobody asked for one."""
    history = seen.whole
    if "acquire" not in history.functions:
        return {}
    last = max(op.complete or op.invoke for op in history)
    end = seen.record.end if seen.from_boot else last
    by_lock = find_lock_holds(history, end)
    pairs = [pair for held in by_lock.values() for pair in overlapping_holds(held)]
    return {
        "lock_two_holders_us": sum(together for _, _, together in pairs),
        "lock_unfenced": sum(later.token <= earlier.token for earlier, later, _ in pairs),
        "lock_next_us": _next_after(by_lock, seen.calendar.begins),
        "lock_nobody_us": sum(_nobody(key, held, history) for key, held in by_lock.items()),
    }


def _next_after(by_lock: dict[str, list[LockHold]], begins: int | None) -> int | None:
    """How long after the first fault's begin another one has a lock; null where none was taken
    over."""
    if begins is None:
        return None
    waits = []
    for held in by_lock.values():
        before = [hold for hold in held if hold.since <= begins < hold.until]
        after = [h for h in held if h.since > begins and before and h.client != before[0].client]
        waits += [after[0].since - begins] if after else []
    return max(waits, default=None)


def _nobody(key: str, held: Sequence[LockHold], history: Sequence[Operation]) -> int:
    """How long somebody stood in line while nobody held the lock, between its first and last
    holder."""
    waits = [
        (op.invoke, op.complete)
        for op in history
        if op.f == "acquire" and op.key == key and op.type == "ok" and op.complete is not None
    ]
    free, total = held[0].until, 0
    for hold in held[1:]:
        if hold.since > free:
            since = min((a for a, b in waits if a < hold.since and b >= hold.since), default=free)
            total += hold.since - max(free, since)
        free = max(free, hold.until)
    return total
