"""The server settings that affect transactions.

`rdbms`, `postgres` and `patroni` share `TransactionSettings`, and `mysql` has its own settings.
"""

from typing import Annotated, Literal

from msgspec import Meta

from capray.policies.common.transactions.session_timeouts import (
    KEEPALIVE_COUNT,
    KEEPALIVE_IDLE_US,
    KEEPALIVE_INTERVAL_US,
    TcpTimeouts,
)
from capray.replica import Settings

Time = Annotated[int, Meta(ge=1000)]  # microseconds
# microseconds, for values that the kernel counts in whole seconds
Seconds = Annotated[int, Meta(ge=1_000_000)]
Isolation = Literal["read-committed", "repeatable-read", "serializable"]


class SessionSettings(Settings, frozen=True, kw_only=True):
    """The base class for the settings of every policy whose servers execute transactions."""

    @property
    def default_isolation(self) -> str:
        """The isolation level of clients that set no level of their own, in lower case."""
        raise NotImplementedError

    @property
    def idle_limit_us(self) -> int:
        """How long an open transaction may be idle before its session ends, or 0 for no limit."""
        raise NotImplementedError

    @property
    def patience(self) -> TcpTimeouts:
        """The TCP timeouts after which the server's kernel drops a client connection."""
        raise NotImplementedError

    def guaranteed_isolation(self, level: str) -> str:
        """Return the PostgreSQL isolation level whose guarantees this server gives at `level`."""
        return level


class TransactionSettings(SessionSettings, frozen=True, kw_only=True):
    """Transaction settings, with the names and defaults of postgresql.conf in PostgreSQL 15.

    These settings do not affect single reads and writes outside of transactions.

    isolation: The isolation level of clients that set no level of their own. PostgreSQL calls it
        default_transaction_isolation. The default is read-committed (manual 20.11.1).
    plan: What a serializable read locks. With `index`, it locks the rows that it finds. With
        `scan`, it locks the whole table, as happens for a small table after ANALYZE. The default,
        `index`, was chosen for capray.
    deadlock_timeout: How long a transaction waits for a row lock before it checks for a deadlock.
        The default is 1 s (manual 20.12).
    lock_timeout: How long a statement waits for one lock before it fails. The default is 0, which
        means no limit (manual 20.11.1).
    idle_in_transaction_session_timeout: How long an open transaction may be idle before the server
        terminates its session. The default is 0, which means no limit (manual 20.11.1).
    tcp_keepalives_idle: How long a client connection is idle before the server's kernel sends a
        keepalive probe. The default is Linux's, 2 h (manual 20.3.1).
    tcp_keepalives_interval: The time between the server's keepalive probes. The default is Linux's,
        75 s.
    tcp_keepalives_count: The number of unanswered keepalive probes that end the session. The
        default is Linux's, 9.
    tcp_user_timeout: How long data sent to a client may stay unacknowledged. The default is 0,
        which means Linux's 15 retransmissions, or about 15 minutes (manual 20.3.1).
    max_pred_locks_per_page: The number of rows on one page that a serializable transaction can read
        before its predicate lock covers the whole page. The default is 2 (manual 20.12).
    """

    isolation: Isolation = "read-committed"
    plan: Literal["index", "scan"] = "index"
    deadlock_timeout_us: Time = 1_000_000
    lock_timeout_us: int = 0
    idle_in_transaction_session_timeout_us: int = 0
    tcp_keepalives_idle_us: Seconds = KEEPALIVE_IDLE_US
    tcp_keepalives_interval_us: Seconds = KEEPALIVE_INTERVAL_US
    tcp_keepalives_count: Annotated[int, Meta(ge=1)] = KEEPALIVE_COUNT
    tcp_user_timeout_us: int = 0
    max_pred_locks_per_page: Annotated[int, Meta(ge=0)] = 2

    @property
    def default_isolation(self) -> str:
        return self.isolation

    @property
    def idle_limit_us(self) -> int:
        return self.idle_in_transaction_session_timeout_us

    @property
    def patience(self) -> TcpTimeouts:
        """The TCP timeouts after which the server's kernel drops a client connection."""
        return TcpTimeouts(
            self.tcp_keepalives_idle_us,
            self.tcp_keepalives_interval_us,
            self.tcp_keepalives_count,
            self.tcp_user_timeout_us,
        )
