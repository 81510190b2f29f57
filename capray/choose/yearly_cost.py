"""The expected downtime per year of a configuration, if the user gives each fault's frequency.

Each fault contributes its duration, times its occurrences per year, times the fraction of requests
that failed during it. That fraction is 1 minus the availability that `capray run` reports for the
fault, for example as `availability_during_1` for the first of several faults.
"""

from __future__ import annotations

from collections.abc import Sequence

from capray.choose.comparison_metrics import A_YEAR, WEIGHED, Row
from capray.choose.named_fault_templates import FaultProfile
from capray.errors import invalid_value


def validate_frequencies(fears: Sequence[FaultProfile]) -> None:
    """Raise InputError if only some faults have a frequency, or if `slow-disk` has one."""
    with_frequency = [fear for fear in fears if fear.a_year]
    continuous = next((fear for fear in with_frequency if fear.name == "slow-disk"), None)
    if continuous is not None:
        raise invalid_value(
            "fear", continuous.name, "no frequency, because its disks stall throughout the trial"
        )
    if 0 < len(with_frequency) < len(fears):
        missing = next(fear.name for fear in fears if not fear.a_year)
        raise invalid_value(
            "fear",
            missing,
            f"a frequency, as in {missing}/month, because the other faults have one",
        )


def add_yearly_cost(row: Row, fears: Sequence[FaultProfile]) -> Row:
    """Return the row with the downtime per year and the weighted fraction of correct responses.

    Each fault is weighted by its total duration in a year. If the faults have no frequencies, the
    row is returned unchanged.
    """
    if not fears or not all(fear.a_year for fear in fears):
        return row
    downtime_us = correct_us = total_us = 0.0
    for number, fear in enumerate(fears, 1):
        phase = f"during_{number}" if len(fears) > 1 else "during"
        weight = fear.a_year * fear.us
        answered, reads = (row[f"availability_{phase}{kind}"] or 0.0 for kind in ("", "_read"))
        read_share = row[f"operations_{phase}_read"] / max(1, row[f"operations_{phase}"])
        stale = (row.get(f"stale_share_ordered_{phase}") or 0.0) * reads * read_share
        downtime_us += weight * (1 - answered)
        correct_us += weight * (answered - stale)
        total_us += weight
    return {**row, A_YEAR.column: downtime_us, WEIGHED: correct_us / total_us}
