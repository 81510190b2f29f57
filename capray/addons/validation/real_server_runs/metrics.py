"""Compute from a trial the metrics of the real runs in real_servers.toml.

experiments/validation/real_servers.py repeats those runs.
"""

from capray.addons.validation.measured_outages import UNENDED, read_outage, unended_column
from capray.addons.validation.real_comparison import (
    RECOVERY_TITLES,
    qualify_measured,
    recovery_with_idle_time,
    value_as_measured,
)
from capray.addons.validation.real_server_runs.data import MEASUREMENTS
from capray.common.plain_data import Row
from capray.measures.checkers.verdict import NEVER_US
from capray.measures.inputs.phases import FaultTimeline, is_ok, kind_of
from capray.measures.reading_types import Reading
from capray.measures.readings import flag_metric_of
from capray.measures.service.availability import failover_columns
from capray.record.record import Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.running.trial_rows import build_default_row

# How long after the heal the real runs began to count recovery (see LIFTING_US in the script).
COUNTED_LATE_US = 13_700


COLUMNS = {
    "av_before": "availability_before",
    "av_dur_min_r": "availability_during_minority_read",
    "av_dur_min_w": "availability_during_minority_write",
    "av_dur_maj_r": "availability_during_majority_read",
    "av_dur_maj_w": "availability_during_majority_write",
    "av_after_min": "availability_after_minority",
    "av_after_maj": "availability_after_majority",
    "failover_w": "failover_write_us",
    "failover_w_all": "beside_failover_w_all",
    "failover_r_all": "beside_failover_r_all",
    "maj_gap_w": "beside_maj_gap_w",
    "maj_gap_r": "beside_maj_gap_r",
    "min_last_ok_r": "beside_min_last_ok_r",
    "min_last_ok_w": "beside_min_last_ok_w",
    "rec_first_ok_r": "recovery_first_read_us",
    "rec_first_ok_w": "recovery_first_write_us",
    "rec_last_bad": "recovery_last_us",
    "stale": "stale_reads",
    "stale_dur_min": "stale_reads_during_minority",
    "stale_dur_maj": "stale_reads_during_majority",
    "stale_after": "stale_reads_after",
    "stale_max_s": "staleness_max_us",
    "lost_acked": "lost_writes",
    "info_applied": "beside_info_applied",
    "p50_r": "latency_p50_before_read_us",
    "p50_w": "latency_p50_before_write_us",
}  # The result column of each metric.
BESIDE = tuple(column for column in COLUMNS.values() if column.startswith("beside_"))
TITLES = RECOVERY_TITLES | {
    column: MEASUREMENTS.titles[name] for name, column in COLUMNS.items() if column in BESIDE
}


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's standard metrics and the extra metrics of the real measurements."""
    extra = {f"beside_{name}": value for name, value in script_measures(record).items()}
    return {**build_default_row(scenario, record), **extra, **recovery_with_idle_time(record)}


def script_measures(record: Record) -> Row:
    """Compute the metrics of the real measurements that a standard row lacks.

    Times are in seconds, and None means that the event never happened.
    """
    fault, history = record.faults[0], record.history
    cut, heal = fault.at, fault.until or record.end
    sides = sorted(fault.groups, key=len) or [()]
    row: Row = {"info_applied": None}
    unended = {}
    # The real runs let a success on any key end an outage, so the shards are left out.
    outages = failover_columns(history, FaultTimeline(record.faults, record.nodes))
    for kind in ("read", "write"):
        gap_us = outages[f"{kind}_outage_us"]
        row[f"maj_gap_{kind[0]}"] = None if gap_us is None else gap_us / SECOND
        unended[f"beside_maj_gap_{kind[0]}"] = outages[flag_metric_of(f"{kind}_outage_us")]
        # Completion times of requests since the partition began, by node.
        ended: dict[int | None, list[int]] = {}
        for op in history:
            if not op.final and is_ok(op) and kind_of(op) == kind and op.invoke >= cut:
                ended.setdefault(op.node, []).append(op.complete or 0)
        slowest = max((min(ended.get(node, [NEVER_US])) for node in sides[-1]), default=cut)
        last = max(
            (at for node in sides[0] for at in ended.get(node, ()) if at < heal), default=None
        )
        row[f"failover_{kind[0]}_all"] = None if slowest == NEVER_US else (slowest - cut) / SECOND
        row[f"min_last_ok_{kind[0]}"] = None if last is None else (last - cut) / SECOND
    row[UNENDED.removeprefix("beside_")] = unended_column(unended)[UNENDED]
    if record.versions is None:
        return row
    # The last event of each write on each replica. A `late` version was never visible.
    last_of = {(v.node, v.key, v.value): v.kind for v in record.versions if v.kind != "late"}
    applied = {(key, value) for (_, key, value), kind in last_of.items() if kind == "apply"}
    unknown = [op for op in history if op.type == "info"]
    return {**row, "info_applied": sum((op.key, op.value) in applied for op in unknown)}


def read_metric(row: Row, measure: str) -> Reading:
    """Return what a trial shows about a metric, in the unit of the real runs."""
    if measure.startswith("maj_gap"):
        return read_outage(row, COLUMNS[measure])
    return qualify_measured(row, COLUMNS[measure], value_of(row, measure))


def value_of(row: Row, measure: str) -> float | None:
    """Return a trial's metric in the unit of the real runs.

    Times are in seconds, but p50 latencies are in milliseconds. Counts and fractions are unchanged.
    As in the real runs, recovery times count from `COUNTED_LATE_US` after the heal, and the maximum
    staleness is 0 if no read was stale.
    """
    column = COLUMNS[measure]
    value = value_as_measured(row, column) if measure.startswith("rec_first") else row[column]
    if measure == "lost_acked" and row.get("beside_lost_writes") is not None:
        value = row["beside_lost_writes"]  # Earlier versions stored the metric in this column.
    if measure == "stale_max_s" and value is None:
        return 0.0  # The script of the real runs reports 0 if no read was stale.
    if value is None or not column.endswith("_us"):
        return None if value is None else float(value)
    if measure.startswith("rec_"):
        value = max(0, value - COUNTED_LATE_US)
    return float(value) / (1_000 if measure.startswith("p50") else SECOND)
