"""The checks of `capray search` for locks and transactions.

Each function returns a description of the violation, or "" if the property holds.
"""

from capray.addons.searching.finished_trial import Undecided
from capray.errors import show_us
from capray.measures.applications.locks import find_lock_holds, overlapping_holds
from capray.measures.checkers.transactions import isolation
from capray.measures.checkers.verdict import describe_unknown
from capray.measures.inputs.transaction_ledger import transaction_attempts
from capray.measures.measure import measure
from capray.record.record import Record

# The checker's name for each PostgreSQL level whose name differs (PostgreSQL 15 manual, 13.2).
ISOLATIONS = {"repeatable-read": "snapshot-isolation"}


def check_mutual_exclusion(record: Record) -> str:
    """Check that no two clients believe that they hold the same lock at the same time."""
    for key, held in find_lock_holds(record.history, record.end).items():
        for _, later, both_us in overlapping_holds(held):
            when = f"for {show_us(both_us)}, starting at {show_us(later.since)}"
            return f"two clients hold the lock {key} at once {when}"
    return ""


def check_fencing_tokens(record: Record) -> str:
    """Check that, if two clients hold a lock at once, the later client has the higher token."""
    for key, held in find_lock_holds(record.history, record.end).items():
        for earlier, later, _ in overlapping_holds(held):
            if later.token <= earlier.token:
                return (
                    f"two clients hold the lock {key}, and the later fencing token "
                    f"({later.token}) is not higher than the earlier token"
                )
    return ""


def check_total_balance(record: Record) -> str:
    """Check that the sum of all account balances is the same at the end as at the start."""
    metrics = measure(record)
    for column, direction in (("money_created", "more"), ("money_lost", "less")):
        if metrics.get(column):
            return f"the accounts together hold {metrics[column]} {direction} than at the start"
    return ""


def check_lost_transactions(record: Record) -> str:
    """Check that no acknowledged transaction was lost."""
    lost = measure(record).get("transfers_lost")
    return f"acknowledged transactions were lost: {lost}" if lost else ""


def check_isolation_level(record: Record, level: str) -> str:
    """Check that the transactions of a trial satisfy the isolation level `level`."""
    attempts = transaction_attempts(record.history)
    if not attempts:
        return ""
    analysis = isolation(attempts, guess=False)
    verdict = analysis.verdict(ISOLATIONS.get(level, level))
    if verdict.status == "unknown":
        return Undecided(describe_unknown(verdict))
    if verdict.status == "valid":
        return ""
    return f"transactions are not {level}: {', '.join(analysis.anomalies)}"
