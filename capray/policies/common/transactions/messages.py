"""The messages, statement kinds and errors of a session between a client and a server.

Every message carries the name of its connection in `session`.
Source: PostgreSQL 15 manual 55.2 (protocol) and appendix A (error codes).
"""

from typing import Any

from capray.replica import RESPONSE, WRITE, Message, messages_in

# The kinds of statement. BEGIN is implied by the first statement of a transaction.
SELECT, FOR_UPDATE, SET, ADD, INSERT, COMMIT = "select", "lock", "set", "add", "insert", "commit"
LOCKING = (FOR_UPDATE, SET, ADD, INSERT)
ROLLBACK = "rollback"  # has no response, and only MySQL needs it
ABSENT = -(1 << 62)  # in `Statement.rows`, the initial value of a row that does not exist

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

# MySQL's errors begin with their number (MySQL 8.4 Error Message Reference).
MYSQL_DEADLOCK = "1213 deadlock found when trying to get lock"
MYSQL_LOCK_TIMEOUT = "1205 lock wait timeout exceeded"
LOCK_TIMEOUTS = (LOCK_TIMEOUT, MYSQL_LOCK_TIMEOUT)
MYSQL_INTERRUPTED = "1317 query execution was interrupted"
MYSQL_DUPLICATE = "1062 duplicate entry for the primary key"
MYSQL_READ_ONLY = "1290 the server is running with the --super-read-only option"
MYSQL_IDLE = "4031 the client was disconnected by the server because of inactivity"

# The errors after which a client closes its session, sends ROLLBACK, or does not retry.
ENDS_SESSION = (IDLE, READ_ONLY, MYSQL_IDLE, MYSQL_READ_ONLY)
NEEDS_ROLLBACK = (MYSQL_LOCK_TIMEOUT, MYSQL_INTERRUPTED, MYSQL_DUPLICATE)
DUPLICATES = (DUPLICATE, MYSQL_DUPLICATE)
# The errors of a server that did not execute a query because the server is a standby or is down.
NOT_DONE = ("cannot execute in a read-only transaction", "connection refused", MYSQL_READ_ONLY)

# A read or write as it appears in a history: ["r", row, value, version] or ["w", row, value,
# version, replaced version]. A version is the number of the transaction that wrote it, or None for
# the row's initial value.
Step = list[Any]


class Open(Message, frozen=True, tag="session:open"):
    """The startup packet. `isolation` is the session's level, or empty for the server's default."""

    session: str
    isolation: str = ""


class Opened(Message, frozen=True, tag="session:opened"):
    """The response to the startup packet. `standby` is PostgreSQL's `in_hot_standby`."""

    kind = RESPONSE
    session: str
    standby: bool


class Statement(Message, frozen=True, tag="session:statement"):
    """One statement of a transaction, whose number is unique within the trial.

    `rows` maps each row that the statement accesses to the row's initial value. `value` is the
    value to set, add or insert. `alone` marks a SELECT that is a whole transaction.
    """

    kind = WRITE
    session: str
    transaction: int
    does: str
    rows: dict[str, int]
    value: int = 0
    alone: bool = False


class Outcome(Message, frozen=True, tag="session:outcome"):
    """A statement's reads and writes, and its lock wait time.

    An `error` aborts the transaction, unless the error is in `NEEDS_ROLLBACK`.
    """

    kind = RESPONSE
    session: str
    steps: list[Step]
    waited_us: int = 0
    error: str = ""
    warning: str = ""


class Interrupt(Message, frozen=True, tag="session:cancel"):
    """A request to cancel the running statement. The real PQcancel uses a separate connection."""

    session: str


class Terminate(Message, frozen=True, tag="session:terminate"):
    """A notice that the sender's process or kernel has closed the connection."""

    session: str


MESSAGES = messages_in(__name__)
