"""Read the outages and losses that studies compute with the method of a real measurement.

Such an outage is the longest gap between two successes, or between the last success and the end of
the workload. A study's `row_of` lists the outages that had not ended in the column `UNENDED`, and
`read_outage` then gives them as bounds.
"""

import math
from collections.abc import Callable, Mapping, Sequence

from capray.common.plain_data import Row
from capray.measures.inputs.phases import is_ok
from capray.measures.reading_types import Doubt, Kind, Reading
from capray.measures.readings import flag_metric_of, read
from capray.measures.stored_doubts import with_stored_doubts
from capray.record.record import Operation
from capray.replica import SECOND
from capray.sweep.study_framework.trial_readings import read_trial

UNENDED = "beside_unended"
STANDARD = "write_outage_us"  # The standard metric by whose rules these outages are read.
# A shorter time without a success at the end of a trial is usual while some clients are cut off.
LASTING_S = 2
NOT_RECORDED = f"{Doubt.NOT_RECORDED.value} (run again with --fresh)"


def is_unended(
    requests: Sequence[Operation],
    longest_s: float,
    end_us: int,
    succeeded: Callable[[Operation], bool] = is_ok,
) -> bool:
    """Return whether the requests were in an outage when their workload ended at `end_us`.

    That needs a request that failed after the last success, because idle time is no outage.
    `longest_s` is the longest gap between successes.
    """
    last_us = max((op.complete or 0 for op in requests if succeeded(op)), default=0)
    has_failure = any(op.invoke >= last_us and not succeeded(op) for op in requests)
    return has_failure and (end_us - last_us) / SECOND >= min(longest_s or math.inf, LASTING_S)


def unended_column(outages: Mapping[str, bool]) -> Row:
    """Return the column `UNENDED`, given for each column of an outage whether it had not ended."""
    return {UNENDED: " ".join(column for column, is_open in outages.items() if is_open)}


def read_outage(row: Row, column: str) -> Reading:
    """Return what a trial shows about an outage that its study computed, in the column's unit."""
    value = row.get(column)
    is_open = column in row.get(UNENDED, "").split()
    reading = read({STANDARD: value, flag_metric_of(STANDARD): is_open}, STANDARD)
    if value is not None and UNENDED not in row:
        doubts = {Doubt.NOT_RECORDED: NOT_RECORDED}
        return reading._replace(kind=Kind.AT_LEAST, high=math.inf, doubts=doubts)
    return reading


def read_losses(row: Row, column: str = "lost") -> Reading:
    """Return a trial's lost writes. Rows of earlier releases have only the study's own `column`."""
    if "lost_writes" in with_stored_doubts(row):
        return read_trial(row, "lost_writes")
    return read_trial(row, column, like="lost_writes")
