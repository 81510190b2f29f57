"""The transactions that clients run, each written as a generator of SQL statements.

A program yields a statement and receives the values that the statement read or wrote. It can also
yield THINK or PAUSE to let time pass. Programs do not handle errors, because application.py simply
stops resuming a program whose transaction has failed.
"""

from collections.abc import Callable, Generator
from typing import NamedTuple

from capray.policies.clients.transactions.settings import ApplicationSettings
from capray.policies.common.transactions.messages import (
    ADD,
    COMMIT,
    FOR_UPDATE,
    INSERT,
    SELECT,
    SET,
)

THINK, PAUSE = "think", "pause"
KEY = "payment"  # followed by a transaction's number, the name of its idempotency key row


class TransactionRequest(NamedTuple):
    """A transaction that a client was asked to run.

    `do` names a program in `PROGRAMS`, and `number` is the number of the first attempt.
    """

    do: str
    rows: tuple[str, ...]
    amount: int
    number: int


def parse_transaction_request(
    f: str, key: str, amount: int | None, number: int
) -> TransactionRequest:
    """Build the transaction for a request whose `key` is a comma-separated list of rows."""
    return TransactionRequest(f, tuple(key.split(",")), amount or 0, number)


class Sql(NamedTuple):
    """A statement to send. The fields are those of `Statement` in the server's messages."""

    does: str
    rows: tuple[str, ...] = ()
    value: int = 0
    alone: bool = False


Program = Generator[Sql | str, list[int]]


def pay(order: TransactionRequest, how: ApplicationSettings) -> Program:
    """Transfer money from the first account to the second if the first has enough."""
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
    yield from _insert_idempotency_key(order, how)
    yield PAUSE
    yield Sql(COMMIT)


def _insert_idempotency_key(order: TransactionRequest, how: ApplicationSettings) -> Program:
    """With `retry = "with_key"`, insert a unique row that makes a second execution fail."""
    if how.retry == "with_key":
        yield Sql(INSERT, (f"{KEY} {order.number}",), order.amount)


def go_off_call(order: TransactionRequest, how: ApplicationSettings) -> Program:
    """Take the first doctor off call if both doctors are on call.

    The style `for_update` locks both rows while reading them, which prevents write skew at every
    isolation level (PostgreSQL 15 manual, 13.4.2)."""
    on_call: list[int] = []
    if how.style == "for_update":
        for row in sorted(order.rows) if how.in_order else order.rows:
            on_call += yield Sql(FOR_UPDATE, (row,))
    else:
        on_call += yield Sql(SELECT, order.rows)
    yield THINK
    if all(on_call):
        yield Sql(SET, order.rows[:1], 0)
        yield from _insert_idempotency_key(order, how)
        yield PAUSE
    yield Sql(COMMIT)


def increment_counter(order: TransactionRequest, how: ApplicationSettings) -> Program:
    """Increment a counter with a single UPDATE."""
    yield Sql(ADD, order.rows, 1)
    yield from _insert_idempotency_key(order, how)
    yield PAUSE
    yield Sql(COMMIT)


def read_rows(order: TransactionRequest, how: ApplicationSettings) -> Program:
    """Read several rows in one statement that is a transaction of its own."""
    yield Sql(SELECT, order.rows, alone=True)


PROGRAMS: dict[str, Callable[[TransactionRequest, ApplicationSettings], Program]] = {
    "pay": pay,
    "leave": go_off_call,
    "count": increment_counter,
    "check": read_rows,
}
# The program that each kind of generated load runs, apart from the checks that its reads become.
PROGRAM_OF_WORK = {"transfers": "pay", "on_call": "leave", "counters": "count"}


def why_unused(setting: str, how: ApplicationSettings, programs: set[str], has_load: bool) -> str:
    """Return why `setting` has no effect on a client, or an empty string if it can have one.

    `programs` are the names of the programs that the client runs, and `has_load` is whether the
    client generates transactions in addition to those that the scenario schedules."""
    pays, leaves = "pay" in programs, "leave" in programs
    writes = programs != {"check"}
    styles = {"leave": ("read_then_write", "for_update"), "count": ("in_place",)}
    has_style = pays or any(how.style in styles.get(name, ()) for name in programs)
    thinks = pays or leaves, "only transfers and on-call transactions wait between read and write"
    rules = {
        "style": (
            has_style,
            (
                "only transfers have every style: on-call transactions read first or use for_update, "
                "counters are updated in place, and checks only read"
            ),
        ),
        "in_order": (
            pays or (leaves and how.style == "for_update"),
            "only transfers, and on-call transactions with style for_update, lock two rows",
        ),
        "think": thinks,
        "jitter": thinks,
        "pause": (writes, "checks write nothing"),
        "balance": (how.work == "transfers", f"work = {how.work} has no accounts"),
        "most": (has_load and how.work == "transfers", "no load generates transfers"),
        "together": (has_load and how.work == "on_call", "no load generates on-call transactions"),
        "tries": (how.retry != "never", "retry is never"),
    }
    is_used, reason = rules.get(setting, (True, ""))
    return "" if is_used else reason
