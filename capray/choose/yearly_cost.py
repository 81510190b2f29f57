"""What a setting costs a year, where somebody says how often each thing comes.

Decides: how the troubles of one trial are weighed against one another.
May not know: settings, how trials are run.

A year's time without an answer is that of each trouble in the trial, times how often it comes. Both
are in the plain run: `availability_during_1` is of the first trouble, where there are several.
"""

from __future__ import annotations

from collections.abc import Sequence

from capray.choose.comparison_metrics import A_YEAR, WEIGHED, Row
from capray.choose.named_fault_templates import FaultProfile
from capray.errors import invalid_value


def validate_frequencies(fears: Sequence[FaultProfile]) -> None:
    """Raise InputError where only some say how often they come, or one that is always there."""
    often = [fear for fear in fears if fear.a_year]
    always = next((fear for fear in often if fear.name == "slow-disk"), None)
    if always is not None:
        raise invalid_value(
            "fear", always.name, "no frequency: disks stall now and then all the time"
        )
    if 0 < len(often) < len(fears):
        silent = next(fear.name for fear in fears if not fear.a_year)
        raise invalid_value("fear", silent, f"how often it comes too: {silent}/month")


def add_yearly_cost(row: Row, fears: Sequence[FaultProfile]) -> Row:
    """The row with its time without an answer in a year, and the share that was answered, and right,
    each trouble weighed by the time that it takes in a year."""
    if not fears or not all(fear.a_year for fear in fears):
        return row
    lost = good = whole = 0.0
    for number, fear in enumerate(fears, 1):
        phase = f"during_{number}" if len(fears) > 1 else "during"
        weight = fear.a_year * fear.us
        answered, reads = (row[f"availability_{phase}{kind}"] or 0.0 for kind in ("", "_read"))
        part = row[f"operations_{phase}_read"] / max(1, row[f"operations_{phase}"])
        old = (row.get(f"stale_share_ordered_{phase}") or 0.0) * reads * part
        lost += weight * (1 - answered)
        good += weight * (answered - old)
        whole += weight
    return {**row, A_YEAR.column: lost, WEIGHED: good / whole}
