"""Metrics of keys with a TTL that expired too early or too late.

Errors are measured in true time, not by the nodes' clocks. A TTL starts at an unknown moment
between the invocation and the acknowledgement of the write, so both metrics are lower bounds. An error
within the database's own rounding of TTLs does not count (`Replica.ttl_range_us`).

A read that finds no value does not count as an early expiry if a delete explains it. In a trial
without clock faults, it does not count either if the write was lost or had not reached every
replica.

ttl_expired_early: The longest time by which a key provably expired too early, in microseconds. It is null
    if no key disappeared early.
ttl_expired_late: The longest time by which a key had provably outlived its TTL when a read still returned
    the key, in microseconds. It is null if no key expired late.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from itertools import accumulate

from capray.common.plain_data import Row
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import NEVER_US, end_of
from capray.measures.definition import Anomaly, Definition, definitions_from_docstring
from capray.measures.inputs.replica_version_intervals import written_value
from capray.measures.inputs.trial_data import TrialData
from capray.record.operation_kinds import DELETES, EXPIRING, OVERWRITES, READS, WRITES
from capray.record.record import Operation
from capray.scenario.fault_kinds import KindsWith

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "ttl_expired_early",
        "H",
        worse="higher",
        is_anomaly=True,
        kind=Anomaly.EXPIRY,
        how="us",
        line="maximum early expiry of a TTL",
        null_is_zero=True,
    ),
    Definition(
        "ttl_expired_late",
        "H",
        worse="higher",
        is_anomaly=True,
        kind=Anomaly.EXPIRY,
        how="us",
        line="maximum late expiry of a TTL",
        null_is_zero=True,
        depends_on_lag=True,
    ),
)
CLOCK_FAULTS = KindsWith("only_sets_clock")


def measure(seen: TrialData) -> Row:
    """Return the TTL columns, or no columns if no key was written with a TTL."""
    if not seen.as_recorded.functions & EXPIRING:
        return {}
    by_key: dict[str | None, list[Operation]] = defaultdict(list)
    for op in seen.as_recorded:
        if op.type != "fail":
            by_key[op.key].append(op)
    replicated = _replication_times(seen)
    early_us = max((us for ops in by_key.values() for us in _early_by(ops, replicated)), default=0)
    late_us = max((us for ops in by_key.values() for us in _late_by(ops)), default=0)
    may_be_early_us, may_be_late_us = seen.record.ttl_tolerance_us if seen.has_record else (0, 0)
    return {
        "ttl_expired_early_us": early_us if early_us > may_be_early_us else None,
        "ttl_expired_late_us": late_us if late_us > may_be_late_us else None,
    }


def _replication_times(seen: TrialData) -> dict[tuple[str | None, Hashable], int]:
    """Return a mapping from (key, value) to the time at which the last replica got that write.

    The time is `NEVER_US` if the write was lost or never reached some replica. The mapping is empty
    if there is no record, or if a fault sets a clock.
    """
    if not seen.has_record or any(fault.kind in CLOCK_FAULTS for fault in seen.calendar.faults):
        return {}
    record = seen.record
    arrivals: dict[tuple[str, Hashable], dict[int, int]] = defaultdict(dict)
    for version in record.versions or ():
        arrivals[version.key, canonical(version.value)].setdefault(version.node, version.at)
    times: dict[tuple[str | None, Hashable], int] = {
        (key, value): max(at.get(node, NEVER_US) for node in record.placement.get(key, at))
        for (key, value), at in arrivals.items()
    }
    lost = (seen.history[position] for position in seen.lost)
    return times | {(op.key, written_value(op)): NEVER_US for op in lost}


def _early_by(
    ops: list[Operation], replicated: Mapping[tuple[str | None, Hashable], int]
) -> Iterator[int]:
    """Yield, for each empty read of one key, how much longer the value should have lived."""
    changes = sorted((op for op in ops if op.f in OVERWRITES), key=end_of)
    ends = [end_of(op) for op in changes]
    # For each change, the earliest time at which it or a later change may empty the key.
    empty_from = list(accumulate(map(_earliest_removal_us, reversed(changes)), min))[::-1]
    for read in ops:
        if read.f not in READS or read.type != "ok" or read.result is not None:
            continue
        count = bisect_left(ends, read.invoke)
        if not count or (last := changes[count - 1]).f not in EXPIRING:
            continue
        if replicated.get((last.key, written_value(last)), 0) < read.invoke:
            # Any change that overlaps the last write may have taken effect after it.
            removal_us = empty_from[bisect_left(ends, last.invoke)]
            yield removal_us - end_of(read)


def _earliest_removal_us(change: Operation) -> int:
    if change.f in DELETES or change.f in EXPIRING:
        return change.invoke + change.kind.ttl_us_in(change.value)
    return NEVER_US


def _late_by(ops: list[Operation]) -> Iterator[int]:
    """Yield, for each read of one key, the time since its value should have expired.

    The time is negative if the value was still allowed to exist.
    """
    expired_by: dict[Hashable, int] = {}
    for op in sorted(ops, key=lambda op: end_of(op) if op.f in READS else op.invoke):
        if op.f in WRITES:
            ttl_us = op.kind.ttl_us_in(op.value)
            expired_by[written_value(op)] = end_of(op) + ttl_us if ttl_us else NEVER_US
        elif op.f in READS and op.type == "ok":
            yield op.invoke - expired_by.get(canonical(op.result), NEVER_US)
