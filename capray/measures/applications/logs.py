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
durable_write_outage: The longest time after the first fault in which some log acknowledged no durable
    record, in microseconds. Records that were later lost do not end this outage. Unlike
    `write_outage`, it counts the clients of all sides, and the time in which a log got no requests,
    so it shows an outage only if every log is busy. It is null if no record was sent after the fault.
consumer_lag: The maximum consumer lag, in microseconds. This is the longest time from the
    acknowledgement of a record to a poll that failed or still missed the record. It is null if no
    consumer polled. [realtime-lag: jepsen.tests.kafka]
"""

from bisect import bisect_right
from collections.abc import Iterator
from itertools import accumulate

from capray.common.plain_data import Row
from capray.measures.checkers.append_only_logs import TWICE, Partition
from capray.measures.checkers.verdict import NEVER_US, end_of
from capray.measures.consistency.lost_writes import (
    lost_by_side,
    mark_unavailable_writes,
    measure_loss_period,
)
from capray.measures.consistency.stale_by_write_order import stale_by_version_columns
from capray.measures.definition import Anomaly, Definition, definitions_from_docstring
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.outages import OutageFinder
from capray.record.record import Operation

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
)


def measure(seen: TrialData) -> Row:
    """Return the log columns, or no columns if the keys are not logs."""
    if seen.logs is None:
        return {}
    logs, lost, late = seen.logs.values(), lost_records(seen), late_polls(seen)
    gone, everyone = set(lost), range(-1, seen.calendar.nodes)
    outage = OutageFinder(seen).longest("write", everyone, counts_idle=True)
    is_known = not _has_unverified_records(seen, gone)
    row: Row = {
        "lost_writes": len(lost) if is_known else None,
        **lost_by_side(seen, lost if is_known else None),
        **measure_loss_period(seen, lost if is_known else None),
        **stale_by_version_columns(seen, stale_polls(seen), "order"),
        "lost_writes_seen": sum(log.was_read(i) for log in logs for i in log.appends if i in gone),
        "duplicate_records": sum(fault.how == TWICE for log in logs for fault in log.faults),
        "durable_write_outage_us": outage and outage.length_us,
        "durable_write_outage_censored": outage and not outage.ended,
        "consumer_lag_us": max(late.values(), default=0 if seen.history.is_read.any() else None),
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
    return any(log.until == NEVER_US and _lasting(log, lost) for log in logs)


def _lasting(log: Partition, lost: set[int]) -> list[int]:
    """Return the positions in the history of a log's acknowledged appends that survived."""
    return [i for i in log.appends if i not in lost and log.ops[i].type == "ok"]


def late_polls(seen: TrialData) -> dict[int, int]:
    """Return the consumer lag of each poll that missed an acknowledged record.

    The result maps the poll's index in the history to the lag in microseconds. Failed polls are
    included. Final reads are skipped, and so are the polls of a consumer whose offset is not known
    yet.
    """
    lost, late = set(lost_records(seen)), dict[int, int]()
    polls: dict[str | None, list[int]] = {}
    for i, op in enumerate(seen.history):
        if op.f == "poll":
            polls.setdefault(op.key, []).append(i)
    for key, log in (seen.logs or {}).items():
        ordered = sorted(polls.get(key, ()), key=lambda i: _ended_us(seen.history[i]))
        late.update(_late(log, lost, ordered))
    return late


def stale_polls(seen: TrialData) -> dict[int, int]:
    """Return the age of each poll that returned a record from a truncated branch of the log.

    The result maps the poll's index in the history to the age in microseconds. The age runs from
    the acknowledgement of the surviving record at the same offset to the start of the poll.
    """
    lost, ages = set(lost_records(seen)), dict[int, int]()
    for log in (seen.logs or {}).values():
        acknowledged = dict(_acknowledged_offsets(log, lost))
        for i in log.polls:
            op = log.ops[i]
            for offset, value in op.result or ():
                age = op.invoke - acknowledged.get(offset, NEVER_US)
                if age > ages.get(i, 0) and not log.has(offset, value):
                    ages[i] = age
    return ages


def _ended_us(op: Operation) -> int:
    return op.invoke if op.complete is None else op.complete


def _acknowledged_offsets(log: Partition, lost: set[int]) -> list[tuple[int, int]]:
    """Return (offset, time of acknowledgement) for each durable record, sorted by offset."""
    place = {entry.name: offset for offset, entry in log.records.items()}
    lasting = [i for i in _lasting(log, lost) if log.names[i] in place]
    return sorted((place[log.names[i]], end_of(log.ops[i])) for i in lasting)


def _late(log: Partition, lost: set[int], polls: list[int]) -> Iterator[tuple[int, int]]:
    acked = _acknowledged_offsets(log, lost)
    # For each durable record, the earliest acknowledgement of that record or of a later offset.
    known = [*accumulate([end for _, end in reversed(acked)], min)][::-1]
    read_up_to: dict[int, int] = {}  # the last offset that each consumer has read, if known
    for i in polls:
        op, reader = log.ops[i], _reader(log.ops[i])
        if op.value is not None and op.type == "ok":
            read_up_to[reader] = op.value - 1
        for offset, value in reversed(op.result or ()):
            if log.has(offset, value):  # otherwise the record was on a truncated branch
                read_up_to[reader] = offset
                break
        unread = bisect_right(acked, (read_up_to.get(reader, NEVER_US), NEVER_US))
        if unread < len(known) and known[unread] < op.invoke and not op.final:
            yield i, op.invoke - known[unread]


def _reader(op: Operation) -> int:
    """Return an id for a poll's consumer: its session, or else its node, or else its process."""
    return next(identity for identity in (op.session, op.node, op.process) if identity is not None)
