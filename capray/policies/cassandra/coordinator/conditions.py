"""The conditions of Cassandra's lightweight transactions, and writes with a TTL.

A condition says whether a transaction applies to the current value, and what the transaction then
writes. `paxos.py` makes the replicas agree on that write.

A value that is written with a TTL expires at a whole second of the clock of the write's coordinator
(UpdateParameters.nowInSec, BufferCell.expiring). The expiry time of a lock is not rounded. A read
compares the expiry time with the clock of the read's coordinator (ReadCommand.nowInSec).
"""

from collections.abc import Callable
from typing import Any, ClassVar

import msgspec

from capray.policies.common.expiring_keys import (
    ENDS,
    HELD,
    holder,
    try_acquire_lock,
    unexpired_value,
)
from capray.replica import SECOND as SECOND_US


class IfEqual(msgspec.Struct, frozen=True):
    """A compare-and-set, `UPDATE ... IF v = expected`. Expecting None means `IF NOT EXISTS`."""

    refusal: ClassVar[str] = "not applied: the value differs"
    expected: Any
    new: Any

    def holds(self, held: Any, now: int) -> bool:
        """Return whether the unexpired stored value equals the expected value."""
        return bool(unexpired_value(held, now) == self.expected)

    def value(self, now: int) -> Any:
        """Return the new value that the compare-and-set writes."""
        return self.new


class IfFree(msgspec.Struct, frozen=True):
    """The condition for acquiring or renewing a lock: no other owner may hold the lock.

    In CQL, this is `INSERT ... IF NOT EXISTS USING TTL`, or an update with `IF owner = me`.
    """

    refusal: ClassVar[str] = HELD
    owner: int
    ttl_us: int

    def holds(self, held: Any, now: int) -> bool:
        """Return whether no other owner holds the lock, judged by the coordinator's clock."""
        return try_acquire_lock(held, self.owner, self.ttl_us, now) is not None

    def value(self, now: int) -> Any:
        """Return the lock's new owner and expiry time."""
        return try_acquire_lock(None, self.owner, self.ttl_us, now)


class IfOwner(msgspec.Struct, frozen=True):
    """The release of a lock, `DELETE ... IF owner = me`."""

    refusal: ClassVar[str] = "not applied: the lock is another's"
    owner: int

    def holds(self, held: Any, now: int) -> bool:
        """Return whether this owner holds the lock."""
        return bool(holder(held, now) == self.owner)

    def value(self, now: int) -> Any:
        """Return None, which deletes the lock's row."""
        return None


Condition = IfEqual | IfFree | IfOwner

# a client's operation -> the function that builds the condition from the operation's value
CONDITIONS: dict[str, Callable[[Any], Condition]] = {
    "cas": lambda value: IfEqual(*value),
    "acquire": lambda value: IfFree(*value),
    "release": IfOwner,
}


def with_expiry(value_and_ttl: Any, now: int) -> tuple[Any, int, str]:
    """Return the stored form of a write with a TTL, given (value, TTL in microseconds).

    Cassandra counts a TTL in whole seconds.
    """
    value, ttl_us = value_and_ttl
    ttl_seconds = max(1, ttl_us // SECOND_US)
    expires_at = (now // SECOND_US + ttl_seconds) * SECOND_US
    return value, expires_at, ENDS
