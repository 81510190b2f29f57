"""Compute the flags that a study's own row lacks, without which a bound would look exact."""

from __future__ import annotations

from capray.common.plain_data import Row
from capray.measures.measure import CONDITION_COLUMNS, measure
from capray.measures.readings import Metrics, is_needed_for_readings
from capray.measures.stored_doubts import STORED_DOUBTS
from capray.record.record import Record

# These standard metrics are stored with the flags, so that no study needs to compute them itself.
STORED_METRICS = (
    "lost_writes",
    "lost_write_time_us",
    "gap_read_us",
    "gap_write_us",
    "gap_write_node_us",
)


def has_doubts(row: Metrics) -> bool:
    """Return whether a row has the flags of its readings, as a row with all standard metrics does."""
    return STORED_DOUBTS in row or CONDITION_COLUMNS[0] in row


def doubt_columns(record: Record, row: Row) -> Row:
    """Return the column `STORED_DOUBTS` for a study's `row`, unless the row does not need it."""
    if has_doubts(row):
        return {}
    stored = {
        column: value
        for column, value in measure(record).items()
        if column in STORED_METRICS or is_needed_for_readings(column)
    }
    return {STORED_DOUBTS: stored}
