"""Describe the outcomes of transactions in plain words.

An outcome combines what the client was told, such as "paid" or "try again", with any anomaly that
the transaction was involved in. The terminal, the story tables and the player share these texts.
"""

from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any, NamedTuple

from capray.common.theme import format_duration, percent
from capray.measures.applications import bank_anomalies
from capray.measures.inputs.transaction_ledger import (
    final_ledger,
    has_written,
    transaction_attempts,
)
from capray.policies.profiles import all_profiles
from capray.record.record import Operation, Record

# The kinds of outcome, which are also CSS classes of the player.
OK, WRONG, REFUSED, SILENT = "ok", "stale", "refused", "silent"
LONG_US = 500_000  # A shorter wait for a row lock is not mentioned.
# What a committed transaction is called if it wrote, and if it found that it must not.
IF_WRITTEN = {"pay": "paid", "leave": "left", "count": "counted"}
IF_UNWRITTEN = {"pay": "not enough", "leave": "stays", "count": ""}


class TransactionOutcome(NamedTuple):
    """The outcome of a transaction attempt: a short text (`summary`), the kind that selects its style,
    and an optional explanation (`more`).
    """

    summary: str
    kind: str
    more: str = ""


OUTCOME_OF_SQLSTATE = {
    "40001": TransactionOutcome("try again", REFUSED, "another has changed what it went by"),
    "40P01": TransactionOutcome("try again", REFUSED, "two waited for each other's rows"),
    "55P03": TransactionOutcome("try again", REFUSED, "its row stayed locked"),
    "57014": TransactionOutcome("cancelled", REFUSED, "its row stayed locked"),
    "25P03": TransactionOutcome("not done", REFUSED, "the server has ended the silent session"),
    "23505": TransactionOutcome("already paid", OK, "the payment's own key was there"),
    "25006": TransactionOutcome("refused", REFUSED, "a standby takes no writes"),
    "0A000": TransactionOutcome("refused", REFUSED, "a standby cannot be serializable"),
}
HARMED = {  # anomaly -> (suffix of the outcome, explanation)
    bank_anomalies.LOST: (", but lost", "the server that leads in the end lacks it"),
    bank_anomalies.TWICE: (" twice", "the try before was done too"),
    bank_anomalies.CREATED: (", too", "it overwrote another's payment"),
    bank_anomalies.VANISHED: (", too", "it overwrote another's payment"),
    bank_anomalies.OVERWRITTEN: (", too", "it overwrote another's payment"),
    bank_anomalies.OVERDRAWN: (" too much", "the account is below zero"),
    bank_anomalies.NOBODY: (", too", "nobody is on call"),
    bank_anomalies.FORK: ("", "another reader saw the opposite"),
    bank_anomalies.STALE: ("", "out of date"),
}


def outcomes_by_attempt(record: Record) -> dict[int, TransactionOutcome]:
    """Return the outcome of each transaction attempt in a trial, keyed by the attempt's ID."""
    tries = transaction_attempts(record.history)
    if not tries:
        return {}
    kept = final_ledger(record).transactions
    outcomes = {attempt.value["id"]: _client_outcome(attempt, kept) for attempt in tries}
    for harm in reversed(bank_anomalies.find_bank_anomalies(record)):
        added, why = HARMED[harm.what]
        for attempt in harm.tries:
            outcome = _client_outcome(attempt, kept)
            outcomes[attempt.value["id"]] = TransactionOutcome(
                outcome.summary + (added if attempt.type == "ok" else ""), WRONG, why
            )
    return outcomes


def _client_outcome(attempt: Operation, kept: set[int]) -> TransactionOutcome:
    do, waited_us, error = attempt.value["do"], attempt.value["waited_us"], attempt.error or ""
    waited = f"waited {format_duration(waited_us)} for a row" if waited_us > LONG_US else ""
    if attempt.type == "ok" and do == "check":
        return TransactionOutcome(
            ", ".join(f"{row} {value}" for _, row, value, _ in attempt.result), OK
        )
    if attempt.type == "ok":
        done = (IF_WRITTEN if has_written(attempt) else IF_UNWRITTEN)[do]
        if waited_us > LONG_US and (attempt.complete or 0) > (attempt.deadline or 0):
            return TransactionOutcome(f"{done}, late", SILENT, waited)
        return TransactionOutcome(done, OK, error or waited)
    if attempt.type == "info":
        return TransactionOutcome(
            "no answer", SILENT, "it was done" if attempt.value["id"] in kept else "not done"
        )
    if error == "timeout":
        return TransactionOutcome("no answer", SILENT, waited)
    code, _, _ = error.partition(" ")  # A server's error begins with its code.
    return OUTCOME_OF_SQLSTATE.get(_sql_state(code), TransactionOutcome("not done", REFUSED))


def combine_attempt_outcomes(tries: Sequence[TransactionOutcome]) -> TransactionOutcome:
    """Return the outcome of a transaction's last attempt, with a note on the first attempt if the
    transaction was retried.
    """
    first, last = tries[0], tries[-1]
    if len(tries) == 1:
        return first
    return last._replace(more=f"first: {first.summary}{f'; {last.more}' if last.more else ''}")


def outcomes_by_transaction(record: Record) -> dict[int, TransactionOutcome]:
    """Return the overall outcome of each transaction, keyed by the ID of its first attempt."""
    each, tried = outcomes_by_attempt(record), dict[int, list[TransactionOutcome]]()
    for attempt in transaction_attempts(record.history):
        tried.setdefault(attempt.value["first_try"], []).append(each[attempt.value["id"]])
    return {first: combine_attempt_outcomes(outcomes) for first, outcomes in tried.items()}


def summarize_transactions(measurement: Mapping[str, Any]) -> list[str]:
    """Return a list with one line that summarizes a trial's aborts, lock waits, unknown commit
    outcomes and isolation level. The list is empty if the trial had no transactions.
    """
    if "aborted" not in measurement:
        return []
    longest, unknown = measurement["waited_for_locks_max_us"], measurement["unknown_outcomes"]
    clauses = [f"{percent(measurement['aborted'])} of transactions were told to try again"]
    if longest > LONG_US:
        clauses.append(f"the longest wait for a row was {format_duration(longest)}")
    if unknown:
        clauses.append(f"{unknown:,} got no answer to COMMIT")
    level = str(measurement["isolation"]).replace("-", " ")
    return [f"{'; '.join(clauses)}. Isolation that held: {level}."]


@cache
def _sql_state(code: str) -> str:
    """Return the SQLSTATE that a database's own error number stands for, or else `code` itself."""
    tables = (profile.sql_states for profile in all_profiles().values())
    return next((table[code] for table in tables if code in table), code)
