"""The settings of a client that runs transactions, which a scenario gives in `[transactions]`."""

from typing import Annotated, Literal

from msgspec import Meta, field

from capray.policies.clients.libpq import LibpqSettings
from capray.policies.common.transactions.session_timeouts import (
    KEEPALIVE_COUNT,
    KEEPALIVE_IDLE_US,
    KEEPALIVE_INTERVAL_US,
    TcpTimeouts,
)
from capray.policies.common.transactions.settings import Isolation, Seconds

RICHEST = 10**12
Money = Annotated[int, Meta(ge=0, le=RICHEST)]


class ApplicationSettings(LibpqSettings, frozen=True, kw_only=True):
    """Settings of an application with transactions, in addition to those of libpq.

    work: The workload. With `transfers`, clients move money between accounts. With `on_call`, each
        of two doctors goes off call if the other is on call. With `counters`, each client
        increments its own counter. The default, `transfers`, was chosen for capray.
    style: How a transaction is written. With `read_then_write`, a transfer reads and then writes
        both balances. With `in_place`, it checks the payer's balance and lets the server do the
        arithmetic. With `for_update`, a transfer or an on-call transaction locks the rows as it
        reads them. The default, `read_then_write`, was chosen for capray.
    in_order: Whether rows are locked in the order of their names, which avoids deadlocks.
        Otherwise, the payer's or the doctor's own row is locked first. The default, false, was
        chosen for capray.
    think: The time between a transaction's reads and its writes. The default, 10 ms, was chosen for
        capray.
    jitter: The largest random time that is added to `think`, sampled uniformly. The default, 0 s,
        was chosen for capray.
    pause: The time between the last write and COMMIT. The default, 0 s, was chosen for capray.
    balance: The initial balance of each account. The default, 100, was chosen for capray.
    balances: The initial values of individual rows, by name. The default is an empty table.
    most: The largest amount of a generated transfer. The smallest amount is 1. The default, 80, was
        chosen for capray.
    together: The time window in which both doctors of a pair start their transactions. The default,
        30 ms, was chosen for capray.
    retry: Which transactions are retried. With `refused`, those that certainly failed are retried.
        With `blindly`, those with an unknown outcome are retried too. `with_key` is like `blindly`,
        but each transaction inserts a unique idempotency key. The default, `never`, was chosen for
        capray.
    tries: The largest number of attempts for one transaction. The default, 10, was chosen for
        capray.
    reconnect_after: The pause after a connection broke or could not be opened. The default is 0.2
        s, as for the clients in the measurements of real servers.
    patient: Whether the client waits for as long as TCP does. Otherwise, it closes its connection
        at the workload's deadline. The default is true, as in psycopg and pgjdbc.
    cancel_after: How long a statement runs before the client cancels it. The default, chosen for
        capray, is 0, which means never.
    keepalives_idle: How long the connection is idle before the client's kernel sends a keepalive
        probe. The default is Linux's, 2 h, as in libpq.
    keepalives_interval: The time between the client's keepalive probes. The default is Linux's, 75
        s.
    keepalives_count: The number of unanswered keepalive probes that end the connection. The default
        is Linux's, 9.
    tcp_user_timeout: How long data sent to the server may stay unacknowledged. The default is 0, as
        in libpq, which means Linux's 15 retransmissions.
    isolation: The isolation level of this client, as set by SET SESSION CHARACTERISTICS AS
        TRANSACTION. The default is the server's level.
    """

    work: Literal["transfers", "on_call", "counters"] = "transfers"
    style: Literal["read_then_write", "in_place", "for_update"] = "read_then_write"
    in_order: bool = False
    think_us: int = 10_000
    jitter_us: int = 0
    pause_us: int = 0
    balance: Money = 100
    balances: dict[str, Money] = field(default_factory=dict)
    most: Annotated[int, Meta(ge=1, le=RICHEST)] = 80
    together_us: Annotated[int, Meta(ge=1)] = 30_000
    retry: Literal["never", "refused", "blindly", "with_key"] = "never"
    tries: Annotated[int, Meta(ge=1, le=1000)] = 10
    reconnect_after_us: int = 200_000
    patient: bool = True
    cancel_after_us: int = 0
    keepalives_idle_us: Seconds = KEEPALIVE_IDLE_US
    keepalives_interval_us: Seconds = KEEPALIVE_INTERVAL_US
    keepalives_count: Annotated[int, Meta(ge=1)] = KEEPALIVE_COUNT
    tcp_user_timeout_us: int = 0
    isolation: Isolation | None = None

    def opening(self, row: str) -> int:
        """Return the initial value of `row`.

        Unless `balances` names the row, the value is `balance` for an account, 1 for a doctor on
        call, and 0 for a counter.
        """
        usual = {"transfers": self.balance, "on_call": 1, "counters": 0}[self.work]
        return self.balances.get(row, usual)

    @property
    def patience(self) -> TcpTimeouts:
        """The TCP timeouts after which the client's kernel drops its connection."""
        return TcpTimeouts(
            self.keepalives_idle_us,
            self.keepalives_interval_us,
            self.keepalives_count,
            self.tcp_user_timeout_us,
        )
