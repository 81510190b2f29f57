"""Logs: what was acknowledged and lost, or written twice; how long nothing lasted; how late readers
were.

Decides: these measures, of any history whose keys are logs. Other keys have null here, and logs
have null in the measures of registers.
May not know: policies.
Source: what is in a log at the end is as capray.checkers.append_only_logs has it.

Two measures of other keys are of logs, too. `lost_writes` are the acknowledged records that are not
in their log in the end. A read is out of date (`stale_reads_ordered` and its like) where a record had
been acknowledged before it began, and its reader has still not got it, nor anything behind it. A
reader is never late before it got a record or asked for an offset: nothing says where it began.

lost_writes_seen: lost records that a reader had been given
written_twice: records more often in a log than they were sent [duplicate: jepsen.tests.kafka]
lasting_gap: longest time, from the first fault on, in which no write to one log lasted
reader_lag: longest time from a record's acknowledgement to a read that still missed it
    [realtime-lag: jepsen.tests.kafka]
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import accumulate, pairwise

from capray.checkers.append_only_logs import LOST, TWICE, Partition
from capray.checkers.verdict import NEVER_US, end_of
from capray.measures.consistency.lost_writes import lost_by_side
from capray.measures.consistency.stale_by_write_order import stale_by_version_columns
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row
from capray.record.record import Operation

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("lost_writes_seen", "H", how="count", line="of these seen by a reader"),
    Definition("written_twice", "H", how="count", line="written twice"),
    Definition("lasting_gap", "H", how="us", line="longest time without a lasting write"),
    Definition("reader_lag", "H", how="us", line="readers late by, at most"),
    since="2026-12-21",
)


def measure(seen: TrialData) -> Row:
    """The columns of logs; none where keys are none."""
    if seen.logs is None:
        return {}
    logs, lost, late = seen.logs.values(), lost_records(seen), late_polls(seen)
    gone, since = set(lost), seen.calendar.begins or 0
    return {
        "lost_writes": len(lost),
        **lost_by_side(seen, lost),
        **stale_by_version_columns(seen, late, "order"),
        "lost_writes_seen": sum(log.was_read(i) for log in logs for i in log.appends if i in gone),
        "written_twice": sum(fault.how == TWICE for log in logs for fault in log.faults),
        "lasting_gap_us": _longest(_lasting_gap(log, gone, since) for log in logs),
        "reader_lag_us": max(late.values(), default=0 if seen.history.is_read.any() else None),
    }


def lost_records(seen: TrialData) -> list[int]:
    """The positions, in the history, of the acknowledged appends that are lost."""
    logs = (seen.logs or {}).values()
    return sorted(fault.at for log in logs for fault in log.faults if fault.how == LOST)


def _longest(times: Iterable[int | None]) -> int | None:
    return max((time for time in times if time is not None), default=None)


def _lasting(log: Partition, lost: set[int]) -> list[int]:
    """The acknowledged appends that are not lost."""
    return [i for i in log.appends if i not in lost and log.ops[i].type == "ok"]


def _lasting_gap(log: Partition, lost: set[int], since: int) -> int | None:
    """The longest time without an append that lasted; null where nobody appended."""
    ends = sorted(end_of(log.ops[i]) for i in _lasting(log, lost))
    later = [end for end in ends if end >= since]
    last = max([log.ops[i].invoke for i in log.appends], default=-1)
    if last < since:
        return None
    return max(b - a for a, b in pairwise([since, *later, max([last, *later])]))


def late_polls(seen: TrialData) -> dict[int, int]:
    """The polls that were out of date, by their positions in the history, and how late each was."""
    lost, late = set(lost_records(seen)), dict[int, int]()
    for log in (seen.logs or {}).values():
        late.update(_late(log, lost))
    return late


def _late(log: Partition, lost: set[int]) -> Iterator[tuple[int, int]]:
    place = {one.name: offset for offset, one in log.records.items()}
    lasting = [i for i in _lasting(log, lost) if log.names[i] in place]
    acked = sorted((place[log.names[i]], end_of(log.ops[i])) for i in lasting)
    # from when on something was there to be read, at each offset or behind it
    known = [*accumulate([end for _, end in reversed(acked)], min)][::-1]
    stands: dict[int, int] = {}  # reader -> the offset that it has read, where that is known
    for i in log.polls:
        op, reader = log.ops[i], _reader(log.ops[i])
        if op.value is not None:
            stands[reader] = op.value - 1
        for offset, value in reversed(op.result or ()):
            if log.has(offset, value):  # else it was on a branch that is gone
                stands[reader] = offset
                break
        unread = bisect_right(acked, (stands.get(reader, NEVER_US), NEVER_US))
        if unread < len(known) and known[unread] < op.invoke and not op.final:
            yield i, op.invoke - known[unread]


def _reader(op: Operation) -> int:
    """Who polls: a client that knows several servers, one beside a node, or a process."""
    return next(one for one in (op.session, op.node, op.process) if one is not None)
