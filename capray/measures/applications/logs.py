"""Metrics of append-only logs: lost and duplicated records, write outages and consumer lag.

These metrics apply to any history whose keys are logs. Other histories do not have these columns,
and most consistency metrics of registers are null for logs. capray.measures.checkers.append_only_logs
determines what a log contains at the end.

The metrics of lost writes and of stale reads by write order apply to logs too. `lost_writes` counts
the acknowledged records that are missing from their log at the end. A poll is a stale read
(`stale_reads_ordered`) only if it returns a record from a truncated branch, although another record
had already been acknowledged at that offset. A poll that is empty or incomplete still extends a
prefix of the log, which is all that a consumer is promised, so it counts as consumer lag. A
consumer has no lag until it has received a record or asked for an offset, because its position is
unknown until then.

lost_writes_seen: The number of lost records that a consumer had already read.
duplicate_records: The number of records that appear in a log more often than they were sent.
    [duplicate: jepsen.tests.kafka]
durable_write_outage: The longest time after the first fault in which the worst log acknowledged no
    durable record, in microseconds. Unlike `write_outage`, a record from any side ends it. It is
    an upper bound by the same rules, and null if no record was sent after the fault.
consumer_lag: The longest consumer lag that the polls prove, in microseconds. A lag runs from the
    acknowledgement of a record to a poll that failed or returned nothing new although the record was
    unread. The time in which the consumer did not poll logs that the faults struck alike is left
    out. It is null if no consumer polled. [realtime-lag: jepsen.tests.kafka]
lag_upper_bound: The consumer lag including the time between polls, in microseconds. Only this value
    confirms an upper limit on the lag. It is null if the lag is null or never ended.
"""

from capray.common.plain_data import Row
from capray.measures.applications.consumer_lag import (
    acknowledged_offsets,
    find_consumer_lag,
    lasting_appends,
)
from capray.measures.checkers.append_only_logs import TWICE
from capray.measures.checkers.verdict import NEVER_US
from capray.measures.consistency.lost_writes import (
    lost_by_side,
    mark_unavailable_writes,
    measure_loss_period,
)
from capray.measures.consistency.stale_by_write_order import stale_by_version_columns
from capray.measures.definition import Anomaly, Definition, definitions_from_docstring
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import outage_columns
from capray.measures.service.outages import OutageFinder

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "lost_writes_seen",
        "H",
        worse="higher",
        is_anomaly=True,
        kind=Anomaly.LOST_WRITES,
        how="count",
        line="lost records that a consumer had read",
        needs_success=("write",),
        grows_if="unsettled_loss",
        counts_losses=True,
        is_limited_by_start=True,
        grows_while=("isolated_side_writes",),
    ),
    Definition(
        "duplicate_records",
        "H",
        worse="higher",
        is_anomaly=True,
        kind=Anomaly.DUPLICATES,
        how="count",
        line="duplicated records",
        needs_success=("write",),
    ),
    Definition(
        "durable_write_outage",
        "H",
        worse="higher",
        how="us",
        line="longest time without a durable write",
        never="never ended",
        grows_if="unsettled_outage",
    ),
    Definition(
        "consumer_lag",
        "H",
        worse="higher",
        how="us",
        line="maximum consumer lag",
        depends_on_lag=True,
    ),
    Definition("lag_upper_bound", "H", worse="neither", how="us", line="consumer lag, upper bound"),
)


def measure(seen: TrialData) -> Row:
    """Return the log columns, or no columns if the keys are not logs."""
    if seen.logs is None:
        return {}
    logs, lost = seen.logs.values(), lost_records(seen)
    gone = set(lost)
    finder = OutageFinder(seen)
    lag = find_consumer_lag(seen, finder.strikes) if seen.history.is_read.any() else None
    is_known = not _has_unverified_records(seen, gone)
    row: Row = {
        "lost_writes": len(lost) if is_known else None,
        **lost_by_side(seen, lost if is_known else None),
        **measure_loss_period(seen, lost if is_known else None),
        **stale_by_version_columns(seen, stale_polls(seen), "order"),
        "lost_writes_seen": sum(log.was_read(i) for log in logs for i in log.appends if i in gone),
        "duplicate_records": sum(fault.how == TWICE for log in logs for fault in log.faults),
        **outage_columns("durable_write", finder.longest_of_all_sides("write")),
        "consumer_lag_us": lag and lag.proven_us,
        "lag_upper_bound_us": lag and lag.at_most_us,
    }
    return row | mark_unavailable_writes(seen, row) if seen.has_record else row


def lost_records(seen: TrialData) -> list[int]:
    """Return the positions in the history of the acknowledged appends that were lost."""
    return [] if seen.logs is None else seen.lost


def _has_unverified_records(seen: TrialData, lost: set[int]) -> bool:
    """Return whether a trial on real servers has acknowledged records whose survival is unknown.

    If replica versions are unknown, only a final poll that reads a log to its end shows that the
    log's records have survived.
    """
    if not seen.from_boot or seen.record.real is None or seen.record.versions:
        return False
    logs = (seen.logs or {}).values()
    return any(log.until == NEVER_US and lasting_appends(log, lost) for log in logs)


def stale_polls(seen: TrialData) -> dict[int, int]:
    """Return the age of each poll that returned a record from a truncated branch of the log.

    The result maps the poll's index in the history to the age in microseconds. The age runs from
    the acknowledgement of the surviving record at the same offset to the start of the poll.
    """
    lost, ages = set(lost_records(seen)), dict[int, int]()
    for log in (seen.logs or {}).values():
        acknowledged = dict(acknowledged_offsets(log, lost))
        for i in log.polls:
            op = log.ops[i]
            for offset, value in op.result or ():
                age = op.invoke - acknowledged.get(offset, NEVER_US)
                if age > ages.get(i, 0) and not log.has(offset, value):
                    ages[i] = age
    return ages
