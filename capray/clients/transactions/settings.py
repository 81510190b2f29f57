"""What an application with transactions does, and how it is written: a scenario's
`[transactions]`."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, field

from capray.clients.libpq import LibpqSettings
from capray.policies.common.transactions.settings import Isolation, Seconds
from capray.policies.common.transactions.tcp_timeouts import (
    KEEPALIVE_COUNT,
    KEEPALIVE_IDLE_US,
    KEEPALIVE_INTERVAL_US,
    TcpTimeouts,
)

RICHEST = 10**12
Money = Annotated[int, Meta(ge=0, le=RICHEST)]


class ApplicationSettings(LibpqSettings, frozen=True, kw_only=True):
    """Settings of an application with transactions, beside those of libpq.

    work: what the load is: transfers between accounts; on_call, where two doctors each leave if the
        other stays; counters, of which each client raises its own; by choice: transfers
    style: how a transfer is written: it reads both balances and writes both; it reads the payer's,
        and has the server subtract and add; it locks both rows as it reads them; by choice:
        the first
    in_order: whether rows are locked in the order of their names, which avoids deadlocks; else the
        payer's first; by choice: no
    think: the time between reading and writing; microseconds; by choice 10 ms
    jitter: it is longer by up to so much, drawn evenly; microseconds; by choice 0
    pause: the time between writing and COMMIT; microseconds; by choice 0
    balance: what an account holds at first; by choice 100
    balances: the same of single accounts, by name; by choice: none
    most: the load's transfers are of 1 to so much; by choice 80
    together: the time within which two doctors decide; microseconds; by choice 30 ms
    retry: what is tried again at once: nothing; what was refused, or broke off before COMMIT; also
        what may be done (blindly); the same with a unique key that each payment inserts; by choice:
        never
    tries: how often it is tried at most; a number; by choice 10
    reconnect_after: the pause after a connection has broken, or none was to be had; microseconds;
        0.2 s, as the clients of the measured runs
    patient: it waits for as long as TCP does, as psycopg and pgjdbc do; else it closes its
        connection at the workload's deadline; yes
    cancel_after: when it cancels a statement; microseconds, 0: never; by choice: never
    keepalives_idle: silence after which its kernel asks whether the server is there; microseconds;
        libpq: Linux's, 2 h
    keepalives_interval: the pause between such questions; microseconds; Linux's, 75 s
    keepalives_count: so many without an answer end the connection; a number; Linux's, 9
    tcp_user_timeout: how long a statement may stay unconfirmed; microseconds, 0: Linux's 15 tries;
        libpq: 0
    isolation: this client's isolation level; SET SESSION CHARACTERISTICS AS TRANSACTION; by
        default the server's level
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
        """What a row holds at first: a doctor is on call, a counter has not counted."""
        usual = {"transfers": self.balance, "on_call": 1, "counters": 0}[self.work]
        return self.balances.get(row, usual)

    @property
    def patience(self) -> TcpTimeouts:
        """When the application's kernel gives a server up."""
        return TcpTimeouts(
            self.keepalives_idle_us,
            self.keepalives_interval_us,
            self.keepalives_count,
            self.tcp_user_timeout_us,
        )
