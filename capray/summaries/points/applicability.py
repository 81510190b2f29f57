"""Distinguish a measured zero from a value that does not apply or cannot be measured.

A result column holds a zero in both cases, so summaries and figures call these functions before
they show a zero.
"""

from collections.abc import Sequence

from capray.common.plain_data import Row
from capray.measures.definition import Anomaly
from capray.measures.findings import findings_of, is_linearizable
from capray.measures.reading_types import Doubt, Kind, Reading
from capray.measures.readings import HIDDEN_LOSSES, read
from capray.policies.profiles import registered_profile
from capray.summaries.points.plot_series import mean_over_seeds

LEAST_REQUESTS = 10  # With fewer requests in a trial, its availability is mostly chance.


def has_few_requests(rows: Sequence[Row]) -> bool:
    """Return whether a point had too few requests during its faults to judge availability."""
    requests = mean_over_seeds(rows, "operations_during")
    if requests is None:  # A period without requests has neither a count nor an availability.
        return mean_over_seeds(rows, "availability_during") is None
    return requests < LEAST_REQUESTS


def stale_reads_apply(rows: Sequence[Row]) -> bool:
    """Return whether the fraction of stale reads is meaningful for these trials.

    It is not meaningful for a log, such as Kafka, unless some read was stale. A consumer that
    receives no new records has read a prefix of the log. That is consumer lag and never a stale
    read, however far behind the consumer is.
    """
    is_log = any(row.get("consumer_lag_us") is not None for row in rows)
    columns = ("stale_read_fraction_during", "provably_stale_read_fraction_during")
    return not is_log or any(row.get(column) for row in rows for column in columns)


def has_remote_clients(row: Row) -> bool:
    """Return whether a trial had remote clients, as opposed to only each node's own client.

    Figures show no values for the single sides of such a trial, because remote clients can be
    outside the partition, or all on one of its sides.
    """
    return any(name.startswith("client_availability") and row[name] is not None for name in row)


def is_loss_measurable(row: Row) -> bool:
    """Return whether a trial's count of lost writes can be trusted.

    The only exception is a count of zero on real servers of a last-write-wins database. Such a
    database keeps no log, so a lost write looks like an overwritten write.
    """
    return bool(row.get("lost_writes") or not row.get("real_server") or not _last_write_wins(row))


def read_loss(row: Row, column: str) -> Reading:
    """Return what a trial shows about the metric `column`, which measures lost writes.

    The reading is unknown if the trial ran on real servers of a last-write-wins database and
    counted no lost write. A lost write looks like an overwritten write there.
    """
    if is_loss_measurable(row):
        return read(row, column)
    return Reading(column, Kind.UNKNOWN, doubts={Doubt.UNCHECKED_WRITES: HIDDEN_LOSSES})


def overwrites_conflicting_writes(row: Row) -> bool:
    """Return whether last-write-wins discarded acknowledged writes in a trial."""
    if row.get("discarded_writes") is None and row.get("conflicts"):  # Old results lack the count.
        return _last_write_wins(row) and not is_linearizable(row)
    return Anomaly.DISCARDED_WRITES in findings_of(row).anomalies


def _last_write_wins(row: Row) -> bool:
    return registered_profile(str(row.get("policy", ""))).conflict_winner == "newer"
