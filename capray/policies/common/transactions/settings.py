"""A database server's settings of transactions, each with its default and its source."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta

from capray.policies.common.transactions.tcp_timeouts import (
    KEEPALIVE_COUNT,
    KEEPALIVE_IDLE_US,
    KEEPALIVE_INTERVAL_US,
    TcpTimeouts,
)
from capray.replica import Settings

Time = Annotated[int, Meta(ge=1000)]  # microseconds
Seconds = Annotated[int, Meta(ge=1_000_000)]  # the same, where the kernel counts in seconds
Isolation = Literal["read-committed", "repeatable-read", "serializable"]


class TransactionSettings(Settings, frozen=True, kw_only=True):
    """Names and defaults of postgresql.conf in version 15. Single reads and writes meet none.

    isolation: the isolation level of clients that set none of their own;
        default_transaction_isolation, manual 20.11.1: read-committed
    plan: how a row is found, and so what serializable takes for read: the row alone (index), or
        the whole table (scan), as the planner reads a small one after ANALYZE; by choice: index
    deadlock_timeout: how long a transaction waits for a row before it looks for a deadlock;
        microseconds; manual 20.12: 1 s
    lock_timeout: how long it waits for one lock before it is refused; microseconds, 0: for ever;
        manual 20.11.1: 0
    idle_in_transaction_session_timeout: how long a transaction may say nothing before its session
        is ended; microseconds, 0: for ever; manual 20.11.1: 0
    tcp_keepalives_idle: silence after which the kernel asks whether a client is there;
        microseconds; manual 20.3.1: Linux's, 2 h
    tcp_keepalives_interval: the pause between such questions; microseconds; Linux's, 75 s
    tcp_keepalives_count: so many without an answer end the session; a number; Linux's, 9
    tcp_user_timeout: how long an answer may stay unconfirmed; microseconds, 0: Linux's 15 tries,
        a quarter of an hour; manual 20.3.1: 0
    max_pred_locks_per_page: how many rows of one page a serializable transaction can read before
        its predicate lock covers the whole page; a number; manual 20.12: 2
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
    def patience(self) -> TcpTimeouts:
        """When the server's kernel gives a client up."""
        return TcpTimeouts(
            self.tcp_keepalives_idle_us,
            self.tcp_keepalives_interval_us,
            self.tcp_keepalives_count,
            self.tcp_user_timeout_us,
        )
