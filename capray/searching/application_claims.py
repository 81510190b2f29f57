"""Claims about what applications build on a store: locks, and transactions.

Decides: what counts as broken there.
May not know: how schedules are drawn, what a store promises.
"""

from __future__ import annotations

from capray.checkers.transactions import isolation
from capray.errors import show_us
from capray.measures.applications.locks import find_lock_holds, overlapping_holds
from capray.measures.inputs.transaction_ledger import transaction_attempts
from capray.measures.measure import measure
from capray.record.record import Record

# PostgreSQL's name of a level -> what it is (manual 15, 13.2)
ISOLATIONS = {"repeatable-read": "snapshot-isolation"}


def check_mutual_exclusion(record: Record) -> str:
    """No two clients take one lock for their own at a time."""
    for key, held in find_lock_holds(record.history, record.end).items():
        for _, later, both_us in overlapping_holds(held):
            when = f"from {show_us(later.since)} on, for {show_us(both_us)}"
            return f"two hold the lock {key} at once: {when}"
    return ""


def check_fencing_tokens(record: Record) -> str:
    """Where two do, the later one has the higher token."""
    for key, held in find_lock_holds(record.history, record.end).items():
        for earlier, later, _ in overlapping_holds(held):
            if later.token <= earlier.token:
                return f"two hold the lock {key}, and the later has no higher token: {later.token}"
    return ""


def check_total_balance(record: Record) -> str:
    """All accounts together hold in the end what they held at first."""
    found = measure(record)
    for column, how in (("money_created", "more"), ("money_lost", "less")):
        if found.get(column):
            return f"the accounts together hold {found[column]} {how} than at first"
    return ""


def check_lost_transactions(record: Record) -> str:
    """No transaction is gone that was confirmed."""
    lost = measure(record).get("transfers_lost")
    return f"transactions are gone that were confirmed: {lost}" if lost else ""


def check_isolation_level(record: Record, level: str) -> str:
    """Transactions have the isolation that the store is set to."""
    tries = transaction_attempts(record.history)
    if not tries:
        return ""
    found = isolation(tries, guess=False)
    if found.verdict(ISOLATIONS.get(level, level)).status != "invalid":
        return ""
    return f"transactions are not {level}: {', '.join(found.anomalies)}"
