"""Keys with a time to live (TTL), and locks that are built from such keys.

These functions model `SET key value NX PX ttl` in Redis (the documentation of SET and EXPIRE, and
"Distributed Locks with Redis") and `INSERT ... IF NOT EXISTS USING TTL` in Cassandra. Expiry is
judged by the clock of the server that handles the request.

A lock is stored as (owner, expiry time), and any other value with a TTL as (value, expiry time,
ENDS). The owner of a lock can acquire the lock again to renew its TTL. These locks have no fencing
token. A lock shares its name with ordinary keys, so an existing key cannot be locked and a write
overwrites a lock.
"""

from typing import Any

HELD = "the lock is held by another"
GONE = "the lock is held by nobody, or by another"
ENDS = "ends"
ENDING = (list, tuple)  # the types of stored values that have a TTL


def unexpired_value(held: Any, now: int) -> Any:
    """Return the value that a reader gets from the stored item `held`, or None if it has
    expired.
    """
    if isinstance(held, ENDING):
        return held[0] if held[1] > now else None
    return held


def written_value(held: Any) -> Any:
    """Return the value in the stored item `held`, even if its TTL has expired."""
    return held[0] if isinstance(held, ENDING) and len(held) == 3 else held


def holder(held: Any, now: int) -> Any:
    """Return the owner of the lock `held` at time `now`, or None if the lock is free."""
    is_lock = isinstance(held, ENDING) and len(held) == 2
    return unexpired_value(held, now) if is_lock else None


def try_acquire_lock(held: Any, owner: int, ttl_us: int, now: int) -> tuple[int, int] | None:
    """Return the item to store so that `owner` holds the lock, or None if the key is taken.

    An owner that already holds the lock gets a new TTL.
    """
    free = unexpired_value(held, now) is None or holder(held, now) == owner
    return (owner, now + ttl_us) if free else None


def apply_lock_request(f: str, held: Any, value: Any, now: int) -> tuple[Any, str | None]:
    """Return the key's new content after an `acquire` or `release`, and an error if it is
    rejected.
    """
    if f == "acquire":
        owner, ttl_us = value
        lock = try_acquire_lock(held, owner, ttl_us, now)
        return lock, HELD if lock is None else None
    return None, None if holder(held, now) == value else GONE
