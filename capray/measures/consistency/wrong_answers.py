"""The wrong answers of one trial: reads out of date, writes that were lost.

Decides: nothing: the measures that count them say which they are.
May not know: phases, sides, how many there are.
"""

from __future__ import annotations

from typing import NamedTuple

from capray.checkers.weak.commuting import merged_linearizable
from capray.measures.applications.bank_anomalies import harms, lost_among
from capray.measures.applications.logs import late_polls, lost_records
from capray.measures.consistency.commuting import BUDGET, merges, stale_in, witness_of
from capray.measures.consistency.inconsistency import verdict
from capray.measures.consistency.lost_writes import lost_operations
from capray.measures.consistency.stale_by_version import stale_ages
from capray.measures.consistency.staleness import stale_reads
from capray.measures.inputs.phases import Calendar
from capray.measures.inputs.transaction_ledger import is_try, last_books, tries_in
from capray.measures.inputs.trial_data import Observed
from capray.record.record import Record

OLD, LOST = "out of date", "lost"


class Wrong(NamedTuple):
    """Why an answer was wrong: OLD or LOST; `age_us`: how long before the read began its
    value had been overwritten."""

    how: str
    age_us: int = 0


def wrong_answers(record: Record, seen: Observed | None = None) -> dict[int, Wrong]:
    """The answers that were ok and wrong, by their positions in the history. `seen`: of the record,
    where that was made already."""
    if seen is None:
        seen = Observed(record.history, Calendar(record.faults, record.nodes), record=record)
    if "txn" in seen.history.functions and (tries := tries_in(record.history)):
        gone = {id(one) for one in lost_among(tries, last_books(record).transactions)}
        return {i: Wrong(LOST) for i, one in enumerate(record.history) if id(one) in gone}
    old = {i: Wrong(OLD, age) for i, age in out_of_date(seen).items()}
    lost = lost_operations(seen) if seen.logs is None else lost_records(seen)
    return {**old, **dict.fromkeys(lost, Wrong(LOST))}


def out_of_date(seen: Observed) -> dict[int, int]:
    """Position -> age in microseconds of each stale ok read of a trial: by the store's own order
    where replicas told it, else what the history alone shows."""
    if seen.logs is not None:
        return late_polls(seen)
    if seen.keys is None:
        return {one.position: one.age_us for one in stale_reads(seen.history) or []}
    if merges(seen.keys):
        return {one.position: one.age_us for one in stale_in(seen.record)}
    return stale_ages(seen)


def tells_one_truth(seen: Observed) -> bool | None:
    """Whether one copy could have given all of a trial's answers; null where that is not known."""
    status: str | None
    if "txn" in seen.history.functions and any(map(is_try, seen.history)):
        return not harms(seen.record)
    if seen.logs is not None:
        return not any(log.faults for log in seen.logs.values())
    if seen.keys is not None and merges(seen.keys):
        history = seen.record.history
        status = merged_linearizable(history, *witness_of(seen.record), BUDGET).status
    elif seen.clusters is not None:
        status = "valid" if seen.gamma_us == 0 else "invalid"
    else:
        status = verdict(seen.history, seen.initial)
    return {"valid": True, "invalid": False}.get(status or "")
