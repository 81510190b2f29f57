"""Declare what each kind of operation does to the data of its key.

The metrics, the checkers and the player ask this table, through `Operation.kind` or the sets below.
It has the operations of simulated clients, and those of the common data types in imported
histories. An operation that is not listed counts as an update with an unknown effect.
"""

from enum import Enum
from typing import Any, NamedTuple


class Effect(Enum):
    """What an operation does to its key."""

    READ = "returns data and changes nothing"
    WRITE = "replaces the value with one that the request names"
    DELETE = "removes the value"
    ADD = "adds an element to a collection"
    REMOVE = "takes an element from a collection"
    COUNT = "changes a total"
    TRANSACTION = "reads and changes several rows"
    LOCK = "concerns a lock, and no data"
    UNKNOWN = "may change the data in any way"


class OperationKind(NamedTuple):
    """The declaration of one kind of operation.

    Attributes:
        is_conditional: Whether a healthy database can reject the operation because of its data.
        value_index: The position of the written value, if the argument is a pair.
        ttl_index: The position of the TTL in microseconds, if the written value expires.
    """

    effect: Effect
    is_conditional: bool = False
    value_index: int | None = None
    ttl_index: int | None = None

    @property
    def writes(self) -> bool:
        return self.effect is Effect.WRITE

    @property
    def deletes(self) -> bool:
        return self.effect is Effect.DELETE

    def value_in(self, argument: Any) -> Any:
        """Return the value that an operation with this argument stores."""
        return argument if self.value_index is None else argument[self.value_index]

    def ttl_us_in(self, argument: Any) -> int:
        """Return the TTL of an operation with this argument, or 0 if its value never expires."""
        return 0 if self.ttl_index is None else int(argument[self.ttl_index])


UNKNOWN_KIND = OperationKind(Effect.UNKNOWN)
OPERATION_KINDS = {
    "read": OperationKind(Effect.READ),
    "poll": OperationKind(Effect.READ),
    "write": OperationKind(Effect.WRITE),
    "cas": OperationKind(Effect.WRITE, is_conditional=True, value_index=1),
    "write-for": OperationKind(Effect.WRITE, value_index=0, ttl_index=1),
    "delete": OperationKind(Effect.DELETE),
    "append": OperationKind(Effect.ADD),
    "remove": OperationKind(Effect.REMOVE),
    "increment": OperationKind(Effect.COUNT),
    "txn": OperationKind(Effect.TRANSACTION),
    "acquire": OperationKind(Effect.LOCK, is_conditional=True),
    "release": OperationKind(Effect.LOCK, is_conditional=True),
    "lost": OperationKind(Effect.LOCK),  # A client learns that it no longer holds its lock.
    # Only imported histories have the remaining kinds.
    "get": OperationKind(Effect.READ),
    "put": OperationKind(Effect.WRITE),
    "add": OperationKind(Effect.ADD),
    "enqueue": OperationKind(Effect.ADD),
    "dequeue": OperationKind(Effect.REMOVE, is_conditional=True),
    "decrement": OperationKind(Effect.COUNT),
    "transfer": OperationKind(Effect.TRANSACTION, is_conditional=True),
}


def operations_that(*effects: Effect) -> frozenset[str]:
    """Return the names of the operations that have one of the `effects`."""
    return frozenset(name for name, kind in OPERATION_KINDS.items() if kind.effect in effects)


READS = operations_that(Effect.READ)
WRITES = operations_that(Effect.WRITE)
DELETES = operations_that(Effect.DELETE)
OVERWRITES = WRITES | DELETES
REMOVALS = operations_that(Effect.REMOVE)
COUNTS = operations_that(Effect.COUNT)
TRANSACTIONS = operations_that(Effect.TRANSACTION)
LOCKS = operations_that(Effect.LOCK)
CONDITIONAL = frozenset(name for name, kind in OPERATION_KINDS.items() if kind.is_conditional)
EXPIRING = frozenset(name for name, kind in OPERATION_KINDS.items() if kind.ttl_index is not None)
# These updates are legal in every state, so a history that has nothing else is always valid.
BLIND_UPDATES = (OVERWRITES | COUNTS | operations_that(Effect.ADD, Effect.REMOVE)) - CONDITIONAL
# After these operations, a key's value (a total, a balance or nothing) identifies no single write.
UNWRITTEN = COUNTS | TRANSACTIONS | EXPIRING
