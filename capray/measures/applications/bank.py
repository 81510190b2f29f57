"""What became of money, of doctors on call, and of those who asked, where there are transactions.

Decides: which of the store's books (measures/inputs/transaction_ledger.py) and of its clients'
history each is read from.
May not know: policies.

money_created: by how much the accounts together hold more in the end than at first
money_lost: by how much they hold less
overdrawn: accounts that were below zero, although every payer had looked first
transfers_lost: transactions that were confirmed, and that the server lacks which leads in the end
paid_twice: payments that were made again by a retry
nobody_on_call: pairs (or cycles) of doctors who all left while relying on each other
harmful: the tries that did any of these, or overwrote a payment unseen
aborted: the share of tries that were refused, to be tried again: SQLSTATE 40001, 40P01, 55P03
deadlocks: tries that were refused for one
unknown_outcomes: tries whose COMMIT had no answer
waited_for_locks: the time that all tries together waited for rows; `_max`: the longest of one. A
    statement that locks and was never answered counts until its client gave up
isolation: the strongest level that what clients saw satisfies [Adya 1999; Elle]
anomalies: how often they saw what no order of whole transactions gives; also by name:
    `anomalies_lost_update`, `_write_skew`, `_read_skew`, `_long_fork`, `_stale_read`
"""

from __future__ import annotations

from collections.abc import Sequence

from capray.checkers.transactions import isolation
from capray.measures.applications import bank_anomalies
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.transaction_ledger import BUSY, transaction_attempts
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row, share
from capray.record.record import Operation, Record

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("money_created", "V", how="count", line="money from nothing"),
    Definition("money_lost", "V", how="count", line="money that vanished"),
    Definition("overdrawn", "V", how="count", line="accounts below zero"),
    Definition("transfers_lost", "V", how="count", line="confirmed, and gone"),
    Definition("paid_twice", "V", how="count", line="payments made twice"),
    Definition("nobody_on_call", "V", how="count", line="nobody on call"),
    Definition("harmful", "V", how="count"),
    Definition("aborted", "H", line="refused: try again"),
    Definition("deadlocks", "H", how="count", line="deadlocks"),
    Definition("unknown_outcomes", "H", how="count", line="COMMITs without an answer"),
    Definition(
        "waited_for_locks",
        "H",
        how="us",
        lines={
            "waited for others' rows": "waited_for_locks_us",
            "  the longest": "waited_for_locks_max_us",
        },
    ),
    Definition("isolation", "H", how="word", line="isolation that held"),
    Definition("anomalies", "H", how="count", line="anomalies"),
    since="2026-12-25",
)
# column -> its harm, and who can do that ("": anybody)
HARMS = {
    "money_created": (bank_anomalies.CREATED, "pay"),
    "money_lost": (bank_anomalies.VANISHED, "pay"),
    "overdrawn": (bank_anomalies.OVERDRAWN, "pay"),
    "transfers_lost": (bank_anomalies.LOST, ""),
    "paid_twice": (bank_anomalies.TWICE, "pay"),
    "nobody_on_call": (bank_anomalies.NOBODY, "leave"),
}
NAMED = ("lost update", "write skew", "read skew", "long fork", "stale read")


def measure(seen: TrialData) -> Row:
    """The columns of transactions; none where there are none."""
    tries = transaction_attempts(seen.history) if "txn" in seen.history.functions else []
    if not tries:
        return {}
    held = isolation(tries, guess=False)
    return {
        **ledger_columns(seen.record, tries),
        **attempt_columns(tries),
        "isolation": held.strongest,
        "anomalies": sum(held.anomalies.values()),
        **{f"anomalies_{name.replace(' ', '_')}": held.anomalies.get(name, 0) for name in NAMED},
    }


def attempt_columns(tries: Sequence[Operation]) -> Row:
    """What clients met."""
    errors = [one.error or "" for one in tries]
    waits = [one.value["waited_us"] for one in tries]
    return {
        "aborted": share(sum(error.startswith(BUSY) for error in errors), len(tries)),
        "deadlocks": sum(error.startswith(("40P01", "1213")) for error in errors),
        "unknown_outcomes": sum(one.type == "info" for one in tries),
        "waited_for_locks_us": sum(waits),
        "waited_for_locks_max_us": max(waits),
    }


def ledger_columns(record: Record, tries: Sequence[Operation]) -> Row:
    """What is wrong in the store; null for what nobody has tried to do."""
    found = bank_anomalies.find_ledger_anomalies(record, tries)
    sizes, done = {one.what: one.size for one in found}, {"", *(one.value["do"] for one in tries)}
    return {
        **{name: sizes.get(harm, 0) if by in done else None for name, (harm, by) in HARMS.items()},
        "harmful": len({one.value["id"] for harm in found for one in harm.tries}),
    }


# what a trial with transactions has beside the columns of every trial
COLUMNS = (
    *(one.measure + "_us" * (one.how == "us") for one in DEFINITIONS),
    "waited_for_locks_max_us",
    *(f"anomalies_{name.replace(' ', '_')}" for name in NAMED),
)
