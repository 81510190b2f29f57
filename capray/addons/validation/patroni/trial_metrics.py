"""Compute from a trial the metrics that were measured on real Patroni hosts."""

from itertools import pairwise

from capray.addons.validation.measured_outages import (
    is_unended,
    read_losses,
    read_outage,
    unended_column,
)
from capray.addons.validation.patroni.real_data import AT_S, TOGETHER, WATCHED_S
from capray.common.plain_data import Row
from capray.measures.consistency.lost_writes import lost_operations
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.trial_data import TrialData
from capray.measures.reading_types import Reading
from capray.record.record import Operation, Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.study_framework.trial_readings import as_reading

# The group of clients whose write outage each column has.
OUTAGES = {"gap_majority": "majority", "gap_old_side": "old side", "gap_patient": "patient"}


def read_metric(row: Row, metric: str) -> Reading:
    """Return what a trial's row shows about one of the metrics of measurements.toml."""
    if metric in OUTAGES:
        return read_outage(row, metric)
    return read_losses(row) if metric == "lost" else as_reading(row[metric])


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's metrics. Times are in seconds, and None means that the event never
    happened.
    """
    # A killed postmaster is a setting and no fault, so such a trial has the real runs' times.
    began = min((fault.at_us for fault in scenario.faults), default=AT_S * SECOND)
    ends = (fault.at_us + (fault.for_us or 0) for fault in scenario.faults)
    ended = max(ends, default=scenario.load_us - WATCHED_S * SECOND)
    load_us = scenario.load_us + record.extension_us
    answered = sorted(
        (op.complete, record.visitors[op.session or 0].group, op.node)
        for op in record.history
        if op.f == "write" and op.type == "ok" and not op.final and op.complete is not None
    )

    def gap(group: str) -> float:
        """Return the longest write outage of a group of clients since the fault, in seconds."""
        times = [at for at, client, _ in answered if client == group]
        ends = [*(times or [began]), load_us]
        return max(b - a for a, b in pairwise(ends) if b > began) / SECOND

    def writes_of(group: str) -> list[Operation]:
        writes = (op for op in record.history if op.f == "write" and not op.final)
        return [op for op in writes if record.visitors[op.session or 0].group == group]

    gaps = {column: gap(group) for column, group in OUTAGES.items()}
    unended = {
        column: is_unended(writes_of(group), gaps[column], load_us)
        for column, group in OUTAGES.items()
    }

    timeline = FaultTimeline(record.faults, record.nodes)
    roles = record.roles or []
    now = {node: role for _, node, role in roles}
    led = [(at, node) for at, node, role in roles if role == "leader"]
    leads = [node for _, node in led if now[node] == "leader"] or [led[-1][1]]
    new = [(at, node) for at, node in led if at > began]
    old = [at for at, _, node in answered if node == 0 and began < at < ended]
    return {
        "record": record.digest(),
        "old_last": (old[-1] - began) / SECOND if old else None,
        "promoted": (new[0][0] - began) / SECOND if new else None,
        **gaps,
        **unended_column(unended),
        "lost": len(lost_operations(TrialData(record.history, timeline, record=record))),
        "back": rejoin_time_s(record, ended),
        "returned": len({node for _, node in new}) > 1 and leads[-1] == 0,
        "messages": record.counters["messages"],
        "operations": len(record.history),
    }


def rejoin_time_s(record: Record, ended: int) -> float | None:
    """Return the seconds from the end of the fault until the affected server has caught up.

    The server has caught up when it stores a write that was invoked after the time `ended`. Return
    None if that never happens.
    """
    struck = [min(fault.groups, key=len, default=fault.nodes) for fault in record.faults]
    server = next((node for nodes in struck for node in nodes if node < TOGETHER), 0)
    newer = {op.value for op in record.history if op.f == "write" and op.invoke > ended}
    shown = (v.at for v in record.versions or () if v.node == server and v.value in newer)
    first = min(shown, default=None)
    return None if first is None else (first - ended) / SECOND
