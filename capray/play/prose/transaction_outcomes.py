"""Transactions in words: what each person was told, and what a whole trial came to.

Decides: those words.
May not know: where they stand: in a story's lines, its table, the player, the terminal.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from capray.measures.applications import bank_anomalies as harms
from capray.measures.inputs.transaction_ledger import has_written, last_books, tries_in
from capray.record.record import Operation, Record
from capray.theme import percent, took

OK, WRONG, REFUSED, SILENT = "ok", "stale", "refused", "silent"  # kinds, as the player's styles
LONG_US = 500_000  # a shorter wait for a row is not told
DONE = {"pay": ("paid", "not enough"), "leave": ("left", "stays"), "count": ("counted", "")}
ERRORS = {  # by SQLSTATE
    "40001": ("try again", "another has changed what it went by"),
    "40P01": ("try again", "two waited for each other's rows"),
    "55P03": ("try again", "its row stayed locked"),
    "57014": ("cancelled", "its row stayed locked"),
    "25P03": ("not done", "the server has ended the silent session"),
    "23505": ("already paid", "the payment's own key was there"),
    "25006": ("refused", "a standby takes no writes"),
    "0A000": ("refused", "a standby cannot be serializable"),
}
HARMED = {  # what is added to what was told, and why
    harms.LOST: (", but lost", "the server that leads in the end lacks it"),
    harms.TWICE: (" twice", "the try before was done too"),
    harms.CREATED: (", too", "it overwrote another's payment"),
    harms.VANISHED: (", too", "it overwrote another's payment"),
    harms.OVERWRITTEN: (", too", "it overwrote another's payment"),
    harms.OVERDRAWN: (" too much", "the account is below zero"),
    harms.NOBODY: (", too", "nobody is on call"),
    harms.FORK: ("", "another reader saw the opposite"),
    harms.STALE: ("", "out of date"),
}


class Fate(NamedTuple):
    """What came of a try: in a word or two, its kind, and what more there is to say."""

    told: str
    kind: str
    more: str = ""


def fates(record: Record) -> dict[int, Fate]:
    """What came of each try, by its number."""
    tries = tries_in(record.history)
    if not tries:
        return {}
    kept = last_books(record).transactions
    found = {one.value["id"]: _as_told(one, kept) for one in tries}
    for harm in reversed(harms.harms(record)):
        added, why = HARMED[harm.what]
        for one in harm.tries:
            fate = _as_told(one, kept)
            found[one.value["id"]] = Fate(fate.told + added * (one.type == "ok"), WRONG, why)
    return found


def _as_told(one: Operation, kept: set[int]) -> Fate:
    do, waited_us, error = one.value["do"], one.value["waited_us"], one.error or ""
    waited = f"waited {took(waited_us)} for a row" * (waited_us > LONG_US)
    if one.type == "ok" and do == "check":
        return Fate(", ".join(f"{row} {value}" for _, row, value, _ in one.result), OK)
    if one.type == "ok" and waited and (one.complete or 0) > (one.deadline or 0):
        return Fate(f"{DONE[do][not has_written(one)]}, late", SILENT, waited)
    if one.type == "ok":
        return Fate(DONE[do][not has_written(one)], OK, error or waited)
    if one.type == "info":
        return Fate("no answer", SILENT, "it was done" if one.value["id"] in kept else "not done")
    if known := ERRORS.get(error[:5]):
        return Fate(known[0], OK if error.startswith("23505") else REFUSED, known[1])
    return Fate("no answer", SILENT, waited) if error == "timeout" else Fate("not done", REFUSED)


def in_the_end(tries: Sequence[Fate]) -> Fate:
    """What came of all tries of one thing."""
    first, last = tries[0], tries[-1]
    if len(tries) == 1:
        return first
    return last._replace(more=f"first: {first.told}{f'; {last.more}' if last.more else ''}")


def orders(record: Record) -> dict[int, Fate]:
    """What came of each thing that was asked, by the number of its first try."""
    each, tried = fates(record), dict[int, list[Fate]]()
    for one in tries_in(record.history):
        tried.setdefault(one.value["first_try"], []).append(each[one.value["id"]])
    return {first: in_the_end(some) for first, some in tried.items()}


def remarks(measurement: Mapping[str, Any]) -> list[str]:
    """What the transactions of a trial met, in a sentence; none where there are none."""
    if "aborted" not in measurement:
        return []
    longest, unknown = measurement["waited_for_locks_max_us"], measurement["unknown_outcomes"]
    met = [f"{percent(measurement['aborted'])} of transactions were told to try again"]
    met += [f"the longest wait for a row was {took(longest)}"] * (longest > LONG_US)
    met += [f"{unknown:,} got no answer to COMMIT"] * bool(unknown)
    level = str(measurement["isolation"]).replace("-", " ")
    return [f"{'; '.join(met)}. Isolation that held: {level}."]
