"""The conditions of lightweight transactions: CQL's IF column = value, IF NOT EXISTS USING TTL; and
what USING TTL writes.

Decides: whether a condition holds of a row, and what is written where it does.
May not know: how replicas agree on it (paxos.py).
A cell ends by whole seconds of the clock of the node that coordinated its write (UpdateParameters,
nowInSec; BufferCell.expiring), and is held against that of the node that coordinates a read
(ReadCommand.nowInSec, which the replicas are sent).
"""

from __future__ import annotations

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

SECOND_US = 1_000_000


class IfEqual(msgspec.Struct, frozen=True):
    """UPDATE ... SET v = new IF v = expected; where nothing is expected: IF NOT EXISTS."""

    refusal: ClassVar[str] = "not applied: the value differs"
    expected: Any
    new: Any

    def holds(self, held: Any, now: int) -> bool:
        """Whether it is written."""
        return bool(unexpired_value(held, now) == self.expected)

    def value(self, now: int) -> Any:
        """The value that is written."""
        return self.new


class IfFree(msgspec.Struct, frozen=True):
    """A lock: INSERT ... IF NOT EXISTS USING TTL, and UPDATE ... USING TTL ... IF owner = me."""

    refusal: ClassVar[str] = HELD
    owner: int
    ttl_us: int

    def holds(self, held: Any, now: int) -> bool:
        """Whether nobody else has it, by the coordinator's clock."""
        return try_acquire_lock(held, self.owner, self.ttl_us, now) is not None

    def value(self, now: int) -> Any:
        """The lock's new owner, and when it ends."""
        return try_acquire_lock(None, self.owner, self.ttl_us, now)


class IfOwner(msgspec.Struct, frozen=True):
    """DELETE ... IF owner = me."""

    refusal: ClassVar[str] = "not applied: the lock is another's"
    owner: int

    def holds(self, held: Any, now: int) -> bool:
        """Whether it is this owner's."""
        return bool(holder(held, now) == self.owner)

    def value(self, now: int) -> Any:
        """Nothing: the row is deleted."""
        return None


Condition = IfEqual | IfFree | IfOwner

# by what a client asks: from its value to the condition
CONDITIONS: dict[str, Callable[[Any], Condition]] = {
    "cas": lambda value: IfEqual(*value),
    "acquire": lambda value: IfFree(*value),
    "release": IfOwner,
}


def with_expiry(asked: Any, now: int) -> tuple[Any, int, str]:
    """The stored form of a write with USING TTL; `asked`: the value, and for how long. A TTL is of
    whole seconds."""
    value, ttl_us = asked
    return value, (now // SECOND_US + max(1, ttl_us // SECOND_US)) * SECOND_US, ENDS
