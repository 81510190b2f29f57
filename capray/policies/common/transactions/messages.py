"""What an application and its session at a server say: PostgreSQL 15 manual 55.2, appendix A.

Decides: the statements that there are, and the errors.
May not know: what either side does. Every message has the name of its connection.
"""

from __future__ import annotations

from typing import Any

from capray.replica import RESPONSE, WRITE, Message, messages_in

# What a statement does. BEGIN travels with a transaction's first.
SELECT, FOR_UPDATE, SET, ADD, INSERT, COMMIT = "select", "lock", "set", "add", "insert", "commit"
LOCKING = (FOR_UPDATE, SET, ADD, INSERT)

CONCURRENT_UPDATE = "40001 could not serialize access due to concurrent update"
DEPENDENCIES = "40001 could not serialize access due to read/write dependencies"
DEADLOCK = "40P01 deadlock detected"
LOCK_TIMEOUT = "55P03 canceling statement due to lock timeout"
CANCELLED = "57014 canceling statement due to user request"
DUPLICATE = "23505 duplicate key value violates unique constraint"
READ_ONLY = "25006 cannot execute UPDATE in a read-only transaction"
IDLE = "25P03 terminating connection due to idle-in-transaction timeout"
NOT_AT_A_STANDBY = "0A000 cannot use serializable mode in a hot standby"
NOT_REPLICATED = "committed locally, but might not have been replicated"  # a warning

# As histories have it: ["r", row, value, version] or ["w", row, value, version, replaced]. A
# version is the number of the transaction that wrote it; null: the row as it was at first.
Step = list[Any]


class Open(Message, frozen=True, tag="session:open"):
    """The startup packet. `isolation` is the session's level, or empty for the server's default."""

    session: str
    isolation: str = ""


class Opened(Message, frozen=True, tag="session:opened"):
    """Its answer, with `in_hot_standby`."""

    kind = RESPONSE
    session: str
    standby: bool


class Statement(Message, frozen=True, tag="session:statement"):
    """A statement of the transaction with this number, which no other in the trial has.

    `rows`: those that it is about, each with what it held before anybody wrote it. `value`: what is
    set or added. `alone`: a SELECT that is a whole transaction."""

    kind = WRITE
    session: str
    transaction: int
    does: str
    rows: dict[str, int]
    value: int = 0
    alone: bool = False


class Outcome(Message, frozen=True, tag="session:outcome"):
    """What a statement did, and how long it waited for its row. An `error` ends its transaction."""

    kind = RESPONSE
    session: str
    steps: list[Step]
    waited_us: int = 0
    error: str = ""
    warning: str = ""


class Interrupt(Message, frozen=True, tag="session:cancel"):
    """The application cancels the statement under way (PQcancel; really on another connection)."""

    session: str


class Terminate(Message, frozen=True, tag="session:terminate"):
    """One end has closed its connection, or its kernel has for it."""

    session: str


MESSAGES = messages_in(__name__)
