"""Tell a measured zero from a value that does not apply or cannot be measured.

The result columns hold a zero in both cases, so summaries and figures ask here before they show it.
"""

from __future__ import annotations

from collections.abc import Sequence

from capray.common.plain_data import Row
from capray.measures.definition import Anomaly
from capray.measures.findings import findings_of, is_linearizable
from capray.measures.readings import Kind, Reading, read
from capray.plotting.points.plot_series import mean_over_seeds
from capray.policies.profiles import registered_profile

LEAST_REQUESTS = 10  # With fewer requests in a trial, its availability is mostly chance.


def has_few_requests(rows: Sequence[Row]) -> bool:
    """Return whether the trials of one point had too few requests during their faults to judge."""
    requests = mean_over_seeds(rows, "operations_during")
    if requests is None:  # A period without requests has neither a count nor an availability.
        return mean_over_seeds(rows, "availability_during") is None
    return requests < LEAST_REQUESTS


def stale_reads_apply(rows: Sequence[Row]) -> bool:
    """Return False for trials of a log in which no read was stale.

    A consumer that receives no new records reads a prefix of the log, which is consumer lag and
    never a stale read, however far behind the consumer is.
    """
    is_log = any(row.get("reader_lag_us") is not None for row in rows)
    columns = ("stale_share_ordered_during", "stale_share_during")
    return not is_log or any(row.get(column) for row in rows for column in columns)


def has_remote_clients(row: Row) -> bool:
    """Return whether a trial had remote clients, for which figures do not separate the sides.

    Such clients can be outside the partition, or all on one of its sides.
    """
    return any(name.startswith("client_availability") and row[name] is not None for name in row)


def is_loss_measurable(row: Row) -> bool:
    """Return False if a trial on real servers may have lost writes although none was seen.

    A last-write-wins database keeps no log, so a lost write looks like an overwritten write.
    """
    return bool(row.get("lost_writes") or not row.get("real_server") or not _last_write_wins(row))


def read_loss(row: Row, column: str) -> Reading:
    """Read a metric of lost writes, which is unknown unless `is_loss_measurable`."""
    return read(row, column) if is_loss_measurable(row) else Reading(column, Kind.UNKNOWN)


def overwrites_conflicting_writes(row: Row) -> bool:
    """Return whether a trial has the finding that last-write-wins discarded acknowledged writes."""
    if row.get("discarded_writes") is None and row.get("conflicts"):  # Old results lack the count.
        return _last_write_wins(row) and not is_linearizable(row)
    return Anomaly.DISCARDED_WRITES in findings_of(row).anomalies


def _last_write_wins(row: Row) -> bool:
    return registered_profile(str(row.get("policy", ""))).conflict_winner == "newer"
