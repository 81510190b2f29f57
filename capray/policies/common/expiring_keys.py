"""Keys with a time to live, and locks that are such keys: SET key value [NX] PX ttl (Redis
documentation, SET, EXPIRE, "Distributed Locks with Redis"), INSERT ... [IF NOT EXISTS] USING TTL
(CQL).

Decides: what such a key holds at an instant of the clock of the server that is asked.
May not know: how many servers have to agree.
- A lock is stored as (owner, until when by that clock), another key that ends as (value, until
  when, ENDS), all else as it is.
- A lock's owner may ask again, which gives it its whole time anew. There is no fencing token.
- A lock is a key like any other: what has its name cannot be locked, and a write takes its place.
"""

from __future__ import annotations

from typing import Any

HELD = "the lock is held by another"
GONE = "the lock is held by nobody, or by another"
ENDS = "ends"
ENDING = (list, tuple)  # what holds something that ends


def unexpired_value(held: Any, now: int) -> Any:
    """The value that a reader gets at `now` of a key that holds `held`; None: none."""
    if isinstance(held, ENDING):
        return held[0] if held[1] > now else None
    return held


def written_value(held: Any) -> Any:
    """The value that was written where a key holds `held`, whether or not it has ended."""
    return held[0] if isinstance(held, ENDING) and len(held) == 3 else held


def holder(held: Any, now: int) -> Any:
    """The owner of the lock at `now`; None: it is free."""
    is_lock = isinstance(held, ENDING) and len(held) == 2
    return unexpired_value(held, now) if is_lock else None


def try_acquire_lock(held: Any, owner: int, ttl_us: int, now: int) -> tuple[int, int] | None:
    """The key's new content once `owner` has the lock; None where something else is there."""
    free = unexpired_value(held, now) is None or holder(held, now) == owner
    return (owner, now + ttl_us) if free else None


def apply_lock_request(f: str, held: Any, value: Any, now: int) -> tuple[Any, str | None]:
    """The key's content after `acquire` (by an owner, for a while) or `release`; or why that was
    refused."""
    if f == "acquire":
        owner, ttl_us = value
        lock = try_acquire_lock(held, owner, ttl_us, now)
        return lock, HELD if lock is None else None
    return None, None if holder(held, now) == value else GONE
