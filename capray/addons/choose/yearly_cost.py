"""The expected downtime per year of a configuration, if the user gives each fault's frequency.

Each fault contributes its duration, times its occurrences per year, times the fraction of requests
that failed during it. That fraction is 1 minus the availability that `capray run` reports for the
fault, for example as `availability_during_1` for the first of several faults.

The ranking weights the faults in the same way, and counts a stale read or a lost write like a
failed request. A write can be lost shortly before or after a fault, as when a paused leader
resumes, so each lost write belongs to the fault that is nearest in time.
"""

from collections import Counter
from collections.abc import Sequence

from capray.addons.choose.comparison_metrics import A_YEAR, WEIGHED
from capray.common.plain_data import Row
from capray.errors import invalid_value
from capray.measures.consistency.list_anomalous_operations import LOST, wrong_answers
from capray.measures.inputs.phases import span_of
from capray.record.record import Record
from capray.scenario.named_faults import FaultProfile

LOST_NEAR = "lost_writes_near_{}"  # The column of the writes lost around a fault, counted from 1.


def validate_frequencies(faults: Sequence[FaultProfile]) -> None:
    """Raise InputError if only some faults have a frequency, or if `slow-disk` has one."""
    with_frequency = [fault for fault in faults if fault.a_year]
    continuous = next((fault for fault in with_frequency if fault.name == "slow-disk"), None)
    if continuous is not None:
        raise invalid_value(
            "fault", continuous.name, "no frequency, because its disks stall throughout the trial"
        )
    if 0 < len(with_frequency) < len(faults):
        missing = next(fault.name for fault in faults if not fault.a_year)
        raise invalid_value(
            "fault",
            missing,
            f"a frequency, as in {missing}/month, because the other faults have one",
        )


def count_lost_writes_by_fault(record: Record) -> dict[str, int]:
    """Return the `LOST_NEAR` columns of a trial, for the faults that have lost writes."""
    spans = [span_of(fault) for fault in record.faults]

    def nearest_fault(at: int) -> int:
        distances = [max(start - at, at - end, 0) for start, end in spans]
        return distances.index(min(distances)) + 1

    lost = [i for i, answer in wrong_answers(record).items() if answer.how == LOST]
    return Counter(LOST_NEAR.format(nearest_fault(record.history[i].invoke)) for i in lost)


def add_yearly_cost(row: Row, faults: Sequence[FaultProfile]) -> Row:
    """Return the row with the downtime per year and the weighted fraction of correct responses.

    Each fault is weighted by its total duration in a year. If the faults have no frequencies, the
    row is returned unchanged. A single fault gets no weighted fraction, because its frequency cannot
    change which configuration is best.
    """
    if not faults or not all(fault.a_year for fault in faults):
        return row
    downtime_us = correct_us = total_us = 0.0
    for number, fault in enumerate(faults, 1):
        phase = f"during_{number}" if len(faults) > 1 else "during"
        # The value of `skew` is an offset, which can be negative.
        length_us = fault.fields().get("for_us", fault.us) if fault.own_timing else fault.us
        weight = fault.a_year * length_us
        answered, reads = (row[f"availability_{phase}{kind}"] or 0.0 for kind in ("", "_read"))
        read_share = row[f"operations_{phase}_read"] / max(1, row[f"operations_{phase}"])
        stale = (row.get(f"stale_read_fraction_{phase}") or 0.0) * reads * read_share
        lost = row.get(LOST_NEAR.format(number), 0) / max(1, row[f"operations_{phase}"])
        downtime_us += weight * (1 - answered)
        correct_us += weight * (answered - stale - lost)
        total_us += weight
    weighted = {WEIGHED: correct_us / total_us} if len(faults) > 1 else {}
    return {**row, A_YEAR.column: downtime_us, **weighted}
