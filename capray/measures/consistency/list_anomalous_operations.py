"""Identify the individual stale reads and lost writes of a trial.

The metric modules count these operations. This module returns their positions in the history, so
that figures and terminal output can mark them, and uses the same rules as the metrics.
"""

from typing import NamedTuple

from capray.measures.applications.bank_anomalies import find_bank_anomalies
from capray.measures.applications.logs import stale_polls
from capray.measures.checkers.weak.commuting import check_commuting_linearizable
from capray.measures.consistency.commuting import (
    BUDGET,
    has_commuting_updates,
    kind_and_witness,
    stale_reads_of_record,
)
from capray.measures.consistency.inconsistency import linearizability_status
from capray.measures.consistency.stale_by_write_order import stale_ages
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.transaction_ledger import (
    is_transaction_attempt,
)
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import Record

OLD, LOST = "out of date", "lost"


class WrongAnswer(NamedTuple):
    """The anomaly of one operation. `how` is `OLD` for a stale read and `LOST` for a lost write.

    For a stale read, `age_us` is the time from the overwriting of the value to the start of the
    read.
    """

    how: str
    age_us: int = 0


def wrong_answers(record: Record, seen: TrialData | None = None) -> dict[int, WrongAnswer]:
    """Return a trial's stale reads and lost writes, by their positions in the history.

    For a workload of transactions, only the lost transactions are returned. Pass `seen` to reuse a
    `TrialData` that was already built for the record.
    """
    if seen is None:
        seen = TrialData(record.history, FaultTimeline.of(record), record=record)
    wrong = dict.fromkeys(seen.lost, WrongAnswer(LOST))
    if not ("txn" in seen.history.functions and any(map(is_transaction_attempt, seen.history))):
        wrong = {i: WrongAnswer(OLD, age) for i, age in stale_read_ages(seen).items()} | wrong
    return {int(seen.positions[i]): answer for i, answer in wrong.items()}


def stale_read_ages(seen: TrialData) -> dict[int, int]:
    """Return the age of each stale read in microseconds, by the read's position in the history.

    The database's write order is used if replica versions are known, and otherwise the history
    alone. The result is empty if the stale reads cannot be determined.
    """
    return find_stale_reads(seen) or {}


def find_stale_reads(seen: TrialData) -> dict[int, int] | None:
    """Return what `stale_read_ages` does, but None if the stale reads cannot be determined."""
    if seen.measured_stale_ages is not None:
        return dict(seen.measured_stale_ages)
    if seen.logs is not None:
        return stale_polls(seen)
    if seen.keys is None:
        reads = seen.stale
    elif has_commuting_updates(seen.keys):
        reads = stale_reads_of_record(seen.record)
    else:
        return stale_ages(seen)
    return None if reads is None else {read.position: read.age_us for read in reads}


def is_trial_consistent(seen: TrialData) -> bool | None:
    """Return whether a trial was consistent, or None if that cannot be determined.

    Registers, counters and sets must be linearizable. Logs and transactions must have no anomalies.
    """
    status: str | None
    if "txn" in seen.history.functions and any(map(is_transaction_attempt, seen.history)):
        return not find_bank_anomalies(seen.record)
    if seen.logs is not None:
        return not any(log.faults for log in seen.logs.values())
    if seen.keys is not None and has_commuting_updates(seen.keys):
        history = seen.record.history
        status = check_commuting_linearizable(
            history, *kind_and_witness(seen.record), BUDGET
        ).status
    elif seen.clusters is not None:
        status = "valid" if seen.gamma_us == 0 else "invalid"
    else:
        status = linearizability_status(seen.history, seen.initial)
    return {"valid": True, "invalid": False}.get(status or "")
