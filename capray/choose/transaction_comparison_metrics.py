"""What is tried, and on which counts, where clients have transactions.

Decides: which settings move then, and the words for their values.
May not know: how settings are run, which of them are best.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from capray.choose.comparison_metrics import ANSWERED, LOST, NO_WRITE, WRITE, Criterion, Row
from capray.theme import format_duration, percent

STYLE = "transactions.style"
USUAL = {
    "isolation": ("read-committed", "repeatable-read", "serializable"),
    STYLE: ("read_then_write", "in_place", "for_update"),
    "idle_in_transaction_session_timeout": ("0s", "10s"),
}
USUAL_FOR_MYSQL = {
    "transaction_isolation": ("REPEATABLE-READ", "READ-COMMITTED", "SERIALIZABLE"),
    STYLE: USUAL[STYLE],
    "wait_timeout": ("8h", "10s"),
}
OF_THE_STORE = ("synchronous", "synchronous_mode")  # that move too


def default_transaction_settings(
    raw: Mapping[str, Any], usual: Mapping[str, tuple[str, ...]], policy: str = ""
) -> dict[str, tuple[str, ...]]:
    """A store's `usual` settings, where a scenario has transactions: of those that move only the
    ones that decide what is lost, and the application's that it does not name."""
    how = raw.get("transactions")
    if not isinstance(how, dict):
        return dict(usual)
    own = {names: it for names, it in usual.items() if len(it) == 1 or names in OF_THE_STORE}
    is_open = "style" not in how and how.get("work", "transfers") == "transfers"
    varied = USUAL_FOR_MYSQL if policy == "mysql" else USUAL
    return {**{name: it for name, it in varied.items() if name != STYLE or is_open}, **own}


def _harm(head: str, column: str, never: str, said: Callable[[str], str]) -> Criterion:
    """Something that had better not happen at all; `said` of how much of it."""
    top, _, bottom = head.partition("|")
    return LOST._replace(
        head=(top, bottom),
        column=column,
        gains=lambda count: f"has only {said(LOST.show(count))}" if count else never,
        gives_up=lambda count, _: f"right books: {said(LOST.show(count))}",
    )


WAIT = NO_WRITE._replace(
    head=("longest", "wait"),
    column="waited_for_locks_max_us",
    gains=lambda us: f"lets nobody wait for a row longer than {format_duration(us)}",
    gives_up=lambda us, _: f"{format_duration(us)} of waiting for a row",
)
AGAIN = ANSWERED._replace(
    head=("try", "again"),
    column="aborted",
    better=-1,
    gains=lambda share: f"has {percent(share)} try again" if share else "has nobody try again",
    gives_up=lambda share, _: f"the first try of {percent(share)}",
)
COUNTS = (
    _harm("money|wrong", "money_wrong", "keeps the sum", "{} too much or too little".format),
    _harm("below|zero", "overdrawn", "overdraws nobody", "{} below zero".format),
    _harm("paid|twice", "paid_twice", "pays nothing twice", "{} paid twice".format),
    _harm("nobody|on call", "nobody_on_call", "keeps a doctor on call", "{} empty shifts".format),
    _harm("told ok,|gone", "transfers_lost", "loses nothing", "{} told ok and gone".format),
    ANSWERED,
    AGAIN,
    WAIT,
    WRITE,
)


def add_money_wrong_column(row: dict[str, Any]) -> dict[str, Any]:
    """A trial's row, with by how much its sum is wrong either way."""
    if row.get("money_created") is None:
        return row
    return {**row, "money_wrong": row["money_created"] + row["money_lost"]}


def select_transaction_criteria(rows: Sequence[Row]) -> tuple[Criterion, ...]:
    """The counts that say something of these trials; none where they have no transactions."""
    some = [row for row in rows if "aborted" in row]
    return tuple(one for one in COUNTS if any(one.value(row) is not None for row in some))
