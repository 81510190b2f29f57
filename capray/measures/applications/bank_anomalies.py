"""Find the application-level damage that transactions caused, such as money created or lost.

Each finding names the responsible transaction attempts and has a short description for users.
Findings are ordered by severity. The findings also include long forks and stale reads that
read-only transactions observed. Other isolation anomalies are not listed if they do no damage. For
example, a transfer that updates a balance in place is still correct if the balance changes after
the transfer read it.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from capray.measures.checkers.transactions import isolation
from capray.measures.inputs.transaction_ledger import (
    ServerLedger,
    final_ledger,
    find_lost_transactions,
    transaction_attempts,
)
from capray.record.record import Operation, Record

LOST, TWICE, CREATED, VANISHED = "lost", "twice", "created", "vanished"
OVERWRITTEN, OVERDRAWN, NOBODY = "overwritten", "overdrawn", "nobody"
FORK, STALE = "long fork", "stale read"
# The singular and plural description of each kind of damage, most severe first.
ANOMALY_DESCRIPTIONS = {
    LOST: ("1 acknowledged transaction was lost", "{:,} acknowledged transactions were lost"),
    TWICE: ("1 payment was made twice", "{:,} payments were made twice"),
    CREATED: ("money worth {:,} came from nothing",) * 2,
    VANISHED: ("money worth {:,} vanished",) * 2,
    OVERWRITTEN: ("1 payment overwrote another", "{:,} payments overwrote others"),
    OVERDRAWN: ("1 account fell below zero", "{:,} accounts fell below zero"),
    NOBODY: ("nobody was on call", "{:,} times nobody was on call"),
    FORK: ("readers saw two changes in opposite orders",) * 2,
    STALE: ("a reader missed an earlier commit",) * 2,
}


class BankAnomaly(NamedTuple):
    """One kind of damage (a key of `ANOMALY_DESCRIPTIONS`), its amount, and the attempts that caused or saw it."""

    what: str
    size: int
    tries: Sequence[Operation]

    @property
    def description(self) -> str:
        """A description for users, such as `1 payment was made twice`."""
        return ANOMALY_DESCRIPTIONS[self.what][self.size > 1].format(self.size)

    @property
    def at_us(self) -> int:
        """The time at which the first of the involved transaction attempts ended."""
        return min((int(attempt.value["ended_us"]) for attempt in self.tries), default=0)


def find_bank_anomalies(record: Record) -> list[BankAnomaly]:
    """Return the damage that a trial's transactions caused or observed, most severe first.

    Long forks and stale reads are included only if they appear in a counterexample of the isolation
    checker.
    """
    tries = transaction_attempts(record.history)
    return [*find_ledger_anomalies(record, tries), *_of_readers(tries)] if tries else []


def find_ledger_anomalies(record: Record, tries: Sequence[Operation]) -> list[BankAnomaly]:
    """Return the damage to stored data that the committed transactions of a trial caused."""
    ledger = final_ledger(record)
    kept = [attempt for attempt in tries if attempt.value["id"] in ledger.transactions]
    pays = [attempt for attempt in kept if attempt.value["do"] == "pay"]
    lost = find_lost_transactions(tries, ledger.transactions)
    again = _repeated(pays)
    blind = _overwriting(record, pays)
    accounts = {row for attempt in pays for row in attempt.value["rows"]}
    grown = sum(ledger.now[row] - ledger.first[row] for row in accounts)
    below = [
        (attempt, step[1])
        for attempt in pays
        for step in attempt.result
        if step[0] == "w" and step[2] < 0
    ]
    last = _last_to_leave(kept, ledger)
    candidates = (
        BankAnomaly(LOST, len(lost), lost),
        BankAnomaly(TWICE, len({attempt.value["first_try"] for attempt in again}), again),
        BankAnomaly(CREATED, grown, blind),
        BankAnomaly(VANISHED, -grown, blind),
        BankAnomaly(OVERWRITTEN, 0 if grown else len(blind), blind),
        BankAnomaly(OVERDRAWN, len({row for _, row in below}), [attempt for attempt, _ in below]),
        BankAnomaly(NOBODY, len(last), last),
    )
    return [harm for harm in candidates if harm.size > 0]


def _repeated(pays: Sequence[Operation]) -> list[Operation]:
    """Return the committed transfers that repeat an earlier committed attempt of the same
    request.
    """
    made, repeats = Counter[int](), []
    for attempt in pays:
        made[attempt.value["first_try"]] += 1
        if made[attempt.value["first_try"]] > 1:
            repeats.append(attempt)
    return repeats


def _overwriting(record: Record, pays: Sequence[Operation]) -> list[Operation]:
    """Return the transfers in `pays` that overwrote a concurrent update of an account.

    Such a transfer changed a balance by the wrong amount. For example, a transfer of 10 replaced a
    balance of 70 with 90, because it had read 100 earlier.
    """
    changed = {
        (version.order[2], version.key): version.value - version.superseded[0]
        for version in record.versions or ()
        if version.kind == "apply" and len(version.order) == 3
    }
    return [
        attempt
        for attempt in pays
        if [changed[attempt.value["id"], row] for row in attempt.value["rows"]]
        != [-attempt.value["amount"], attempt.value["amount"]]
    ]


def _last_to_leave(kept: Sequence[Operation], books: ServerLedger) -> list[Operation]:
    """Return the transactions that left nobody on call.

    Each doctor goes off call relying on a colleague to stay. If these dependencies form a cycle,
    the transaction that closed the cycle is returned. A chain without a cycle is no anomaly. If Ann
    relies on Bob and Bob relies on Cat, who stays, then Ann before Bob is a valid serial order.
    """
    relied_on: dict[str, str] = {}
    last: dict[frozenset[str], Operation] = {}
    for attempt in kept:
        if attempt.value["do"] != "leave":
            continue
        doctor, colleague = attempt.value["rows"]
        relied_on[doctor] = colleague
        chain = {doctor}
        while colleague in relied_on and colleague not in chain:
            chain.add(colleague)
            colleague = relied_on[colleague]
        if colleague == doctor and all(books.now.get(row) == 0 for row in chain):
            last[frozenset(chain)] = attempt
    return list(last.values())


def _of_readers(tries: Sequence[Operation]) -> Iterator[BankAnomaly]:
    """Yield the long forks and stale reads that read-only transactions observed.

    Only those in the isolation checker's shortest counterexamples are found.
    """
    if any(attempt.value["do"] == "check" for attempt in tries):
        shown = [level.evidence for level in isolation(tries, guess=False).levels if level.evidence]
        for what in (FORK, STALE):
            involved = [
                tries[i]
                for evidence in shown
                if evidence.anomaly == what
                for i in evidence.operations
            ]
            if checks := [attempt for attempt in involved if attempt.value["do"] == "check"]:
                yield BankAnomaly(what, 1, checks)
