"""Add columns to a study's result rows that say whether each value is exact or only a bound.

For example, an outage that had not ended when the trial did is known only as "at least 10 s". The
cause of such a bound is called a doubt. A study that computes its own rows would otherwise lack
these columns, so the bound would look exact.
"""

from capray.common.plain_data import Row
from capray.measures.measure import CONDITION_COLUMNS, measure
from capray.measures.readings import Metrics, is_needed_for_readings
from capray.measures.stored_doubts import STORED_DOUBTS
from capray.record.record import Record

# These standard metrics are stored with the flags, so that no study needs to compute them itself.
STORED_METRICS = (
    "lost_writes",
    "lost_write_time_us",
    "read_outage_us",
    "write_outage_us",
    "slowest_node_write_outage_us",
)


def has_doubts(row: Metrics) -> bool:
    """Return whether a row has the columns that say whether its values are exact or bounds.

    A row with capray's standard metrics always has them. A row that a study computed may not.
    """
    return STORED_DOUBTS in row or CONDITION_COLUMNS[0] in row


def doubt_columns(record: Record, row: Row) -> Row:
    """Return the data that a study's `row` needs to tell exact values from bounds.

    The result has the single column `STORED_DOUBTS`, which holds some of the record's standard
    metrics. It is empty if the row already has this data.
    """
    if has_doubts(row):
        return {}
    stored = {
        column: value
        for column, value in measure(record).items()
        if column in STORED_METRICS or is_needed_for_readings(column)
    }
    return {STORED_DOUBTS: stored}
