"""Compute from a trial the metrics that were measured on real MySQL servers (real_data.py).

Times are in seconds, and the time of an event counts from the start of the fault. A metric is None
if its event did not happen.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import accumulate, pairwise

from capray.addons.validation.measured_outages import (
    is_unended,
    read_losses,
    read_outage,
    unended_column,
)
from capray.addons.validation.mysql.real_data import FAULT_AT_S
from capray.addons.validation.transactions.trial_metrics import measure_bank, measure_on_call
from capray.common.plain_data import Row
from capray.measures.consistency.lost_writes import lost_operations
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.transaction_ledger import has_written, transaction_attempts
from capray.measures.inputs.trial_data import TrialData
from capray.measures.reading_types import Reading
from capray.record.record import Operation, Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.study_framework.trial_readings import as_reading, read_trial

FAULT_AT_US = round(FAULT_AT_S * SECOND)
ERRANT_AT_US = FAULT_AT_US + 29 * SECOND  # when the real servers' GTID sets were compared
APPLY_WITHIN_US = SECOND  # A replica acknowledges a write first, and applies it a disk sync later.
# The standard metric whose doubts also apply to a metric of this study.
DOUBTS_OF = {
    "read_then_lost": "lost_writes_seen",
    "errant": "lost_writes",
    "stalest_s": "staleness_max_us",
}


def _first_s(times_us: Iterable[int]) -> float | None:
    first = min((at for at in times_us if at >= FAULT_AT_US), default=None)
    return None if first is None else (first - FAULT_AT_US) / SECOND


def stalest_read_s(history: Sequence[Operation]) -> float:
    """Return the longest time from the acknowledgement of a write to a read of an older value."""
    oldest_us = 0
    for key in {op.key for op in history}:
        operations = [op for op in history if op.key == key]
        writes = [op for op in operations if op.f == "write"]
        ended = {op.value: (op.type == "ok" and op.complete) or op.invoke for op in writes}
        acknowledged = [op for op in writes if op.type == "ok"]
        begun = [op.invoke for op in acknowledged]
        # for each write, the earliest acknowledgement of that write or of a later write
        earliest = [*accumulate((op.complete or 0 for op in reversed(acknowledged)), min)][::-1]
        for read in (op for op in operations if op.f == "read" and op.type == "ok"):
            newer = bisect_right(begun, ended.get(read.result, -1))
            if newer < len(earliest):
                oldest_us = max(oldest_us, read.invoke - earliest[newer])
    return oldest_us / SECOND


def fallback_s(record: Record, replicas_needed: int) -> float | None:
    """Return when node 0 first acknowledged a write that too few replicas had received.

    The time at which a write becomes visible does not show the fallback, because with AFTER_COMMIT
    a write is visible while it still waits for the replicas.
    """
    applied_at: dict[object, dict[int, int]] = defaultdict(dict)  # by value, and then by node
    for version in record.versions or ():
        applied_at[version.value].setdefault(version.node, version.at)

    def is_unreplicated(value: object, acknowledged_us: int) -> bool:
        due_us = acknowledged_us + APPLY_WITHIN_US
        nodes = [node for node, at in applied_at[value].items() if at <= due_us]
        return nodes[:1] == [0] and len(nodes) - 1 < replicas_needed

    return _first_s(
        op.complete
        for op in record.history
        if op.f == "write" and op.type == "ok" and op.complete
        if is_unreplicated(op.value, op.complete)
    )


def read_metric(row: Row, metric: str) -> Reading:
    """Return what a trial's row shows about one of the metrics of measurements.toml."""
    if metric == "write_gap_s":
        return read_outage(row, metric)
    if metric == "lost":
        return read_losses(row)
    return (
        read_trial(row, metric, like=DOUBTS_OF[metric])
        if metric in DOUBTS_OF
        else as_reading(row[metric])
    )


def measure_trial(scenario: Scenario, record: Record) -> Row:
    """Return a trial's row, with the metrics that were measured on the real servers."""
    if scenario.clients:
        metrics = measure_transactions(scenario, record)
    else:
        replicas = scenario.settings.get("rpl_semi_sync_source_wait_for_replica_count", 1)
        metrics = measure_replication(record, replicas)
    return {"record": record.digest(), "messages": record.counters["messages"], **metrics}


def measure_replication(record: Record, replicas_needed: int = 1) -> Row:
    """Return the metrics of a trial with replicas or a group, and with one client on each node.

    `replicas_needed` is the source's rpl_semi_sync_source_wait_for_replica_count. As in the real
    measurements, a lost value counts as read only if the read ended before the heal.
    """
    history, versions, fault = record.history, record.versions or [], record.faults[0]
    watched_us = fault.until or record.end
    writes = [op for op in history if op.f == "write"]
    acknowledged = sorted(op.complete or 0 for op in writes if op.type == "ok")
    load_ends_us = max((op.invoke for op in writes), default=0)
    times = [*acknowledged, load_ends_us]
    late = {op.value for op in writes if op.invoke >= FAULT_AT_US}
    trial = TrialData(history, FaultTimeline(record.faults, record.nodes), record=record)
    kept = {
        value
        for key, holdings in (trial.keys or {}).items()
        for value, write in holdings.number.items()
        if write in trial.kept[key]
    }
    seen = {op.result for op in history if op.f == "read" and (op.complete or 0) < watched_us}
    at_source = {
        version.value for version in versions if version.node == 0 and version.at <= ERRANT_AT_US
    }
    roles = [(at, node, role) for at, node, role in record.roles or () if at > FAULT_AT_US]
    recovering = {node for _, node, role in roles if role == "recovering"}
    gap_us = max((b - a for a, b in pairwise(times) if b > FAULT_AT_US), default=None)
    gap_s = None if gap_us is None else gap_us / SECOND
    return {
        "write_gap_s": gap_s,
        **unended_column({"write_gap_s": is_unended(writes, gap_s or 0, load_ends_us)}),
        "async_s": fallback_s(record, replicas_needed),
        "fresh_s": _first_s(
            version.at for version in versions if version.node == 2 and version.value in late
        ),
        "stalest_s": stalest_read_s(history),
        "lost": len(lost_operations(trial)),
        "read_then_lost": len(seen - kept - {None}),
        "errant": len(at_source - kept - {None}),
        "expelled_s": _first_s(event.at for event in record.members or ()),
        "error_s": _first_s(at for at, _, role in roles if role == "error"),
        "online_s": _first_s(
            at for at, node, role in roles if role == "follower" and node in recovering
        ),
    }


def measure_transactions(scenario: Scenario, record: Record) -> Row:
    """Return the metrics of a trial with one server and clients that run transactions."""
    attempts = transaction_attempts(record.history)
    if scenario.requests:
        others = [attempt for attempt in attempts if attempt.session == 1 and has_written(attempt)]
        freed = (
            max(FAULT_AT_US, attempt.invoke + attempt.value["waited_us"]) for attempt in others
        )
        return {"freed_s": _first_s(freed)}
    deadlocks = sum((attempt.error or "").startswith("1213") for attempt in attempts)
    row: Row = {"deadlocks_per_1000": 1000 * deadlocks / len(attempts)}
    if scenario.transactions.get("work") == "on_call":
        committed = sum(attempt.type == "ok" for attempt in attempts)
        nobody = measure_on_call(record, attempts)["nobody"]
        return {**row, "done_pct": 100 * committed / len(attempts), "nobody_pct": nobody}
    bank = measure_bank(record, attempts)
    return {**row, "done_pct": bank["done"], "lost_per_1000": bank["lost_updates"]}
