"""The transactions that people write, each as the statements that it sends.

Decides: what each reads, what it makes of that, what it writes.
May not know: connections, errors: a transaction that is refused is simply not asked to go on.

A program yields a statement, and is handed the values that it found; or THINK, or PAUSE.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import NamedTuple

from capray.clients.transactions.settings import ApplicationSettings
from capray.policies.common.transactions.messages import (
    ADD,
    COMMIT,
    FOR_UPDATE,
    INSERT,
    SELECT,
    SET,
)

THINK, PAUSE = "think", "pause"
KEY = "payment"  # with its number, the row that a payment inserts


class TransactionRequest(NamedTuple):
    """What somebody wants done: a name of PROGRAMS, about these rows. `number`: that of its first
    try."""

    do: str
    rows: tuple[str, ...]
    amount: int
    number: int


def parse_transaction_request(
    f: str, key: str, amount: int | None, number: int
) -> TransactionRequest:
    """That of a request, whose key names the rows with commas between them."""
    return TransactionRequest(f, tuple(key.split(",")), amount or 0, number)


class Sql(NamedTuple):
    """A statement, as in capray.policies.common.transactions.messages."""

    does: str
    rows: tuple[str, ...] = ()
    value: int = 0
    alone: bool = False


Program = Generator[Sql | str, list[int], None]


def pay(order: TransactionRequest, how: ApplicationSettings) -> Program:
    """Move money from the first account to the second, if the first has enough."""
    payer, payee = order.rows
    changes = {payer: -order.amount, payee: order.amount}
    rows = sorted(order.rows) if how.in_order else order.rows
    in_place = how.style == "in_place"
    seen = {}
    for row in (payer,) if in_place else rows:
        [seen[row]] = yield Sql(FOR_UPDATE if how.style == "for_update" else SELECT, (row,))
    yield THINK
    if seen[payer] < order.amount:
        yield Sql(COMMIT)
        return
    for row in rows:
        change = changes[row]
        yield Sql(ADD, (row,), change) if in_place else Sql(SET, (row,), seen[row] + change)
    if how.retry == "with_key":
        yield Sql(INSERT, (f"{KEY} {order.number}",), order.amount)
    yield PAUSE
    yield Sql(COMMIT)


def go_off_call(order: TransactionRequest, how: ApplicationSettings) -> Program:
    """The first doctor goes home if the second is on call too."""
    on_call = yield Sql(SELECT, order.rows)
    yield THINK
    if all(on_call):
        yield Sql(SET, order.rows[:1], 0)
        yield PAUSE
    yield Sql(COMMIT)


def increment_counter(order: TransactionRequest, how: ApplicationSettings) -> Program:
    """Raise a counter by one."""
    yield Sql(ADD, order.rows, 1)
    yield PAUSE
    yield Sql(COMMIT)


def read_rows(order: TransactionRequest, how: ApplicationSettings) -> Program:
    """Read some rows in one statement."""
    yield Sql(SELECT, order.rows, alone=True)


PROGRAMS: dict[str, Callable[[TransactionRequest, ApplicationSettings], Program]] = {
    "pay": pay,
    "leave": go_off_call,
    "count": increment_counter,
    "check": read_rows,
}
