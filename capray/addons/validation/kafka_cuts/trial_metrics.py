"""Compute from a trial the metrics that were measured on a real Kafka cluster, and compare them."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any

from msgspec.structs import replace

from capray.addons.validation.kafka_cuts.real_data import (
    AT_S,
    MEASUREMENTS,
    REAL,
    RealMeasurement,
)
from capray.addons.validation.measured_outages import (
    is_unended,
    read_losses,
    read_outage,
    unended_column,
)
from capray.addons.validation.real_comparison import compare_if_measured
from capray.common.plain_data import Row
from capray.measures.reading_types import Reading
from capray.record.record import Operation, Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import Answer, group_by
from capray.sweep.study_framework.trial_readings import as_reading

NO_GAP_S = 0.5  # A shorter gap is no outage, because producers write only every 200 ms.


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's metrics. Times are in seconds, and None means that the event never
    happened.
    """
    began = AT_S * SECOND
    ended = max(fault.until or 0 for fault in record.faults)
    last = max((op.result or [] for op in record.history if op.final), key=len, default=[])
    kept = {value for _, value in last}
    appends = [op for op in record.history if op.f == "append" and op.type == "ok"]

    def succeeded(op: Operation) -> bool:
        """Return whether a poll returned messages, or a message was acknowledged and kept."""
        return bool(op.result) if op.f == "poll" else op.type == "ok" and op.value in kept

    election_times = [at for at, _, role in record.roles or [] if role == "leader" and at > began]
    row: Row = {
        "record": record.digest(),
        "new_leader": (election_times[0] - began) / SECOND if election_times else None,
        "acked": len(appends),
        "lost": sum(op.value not in kept for op in appends),
        "in_sync": _in_sync(record.roles or [], ended),
        "messages": record.counters["messages"],
        "operations": len(record.history),
    }
    unended = {}
    for client, place in enumerate(record.visitors):
        requests = [op for op in record.history if op.session == client and not op.final]
        successes = [op for op in requests if succeeded(op)]
        row[place.group] = gap_s = _gap(successes, began, scenario.load_us)
        unended[place.group] = is_unended(requests, gap_s, scenario.load_us, succeeded)
    return row | unended_column(unended)


def read_metric(row: Row, metric: str) -> Reading:
    """Return what a trial's row shows about one of the metrics of measurements.toml."""
    if metric.startswith(("gap", "news")) and metric in row:
        return read_outage(row, metric)
    return read_losses(row) if metric == "lost" else as_reading(row.get(metric))


def _gap(ops: list[Operation], began: int, end: int) -> float:
    """Return the longest gap between these operations that ends after `began`, in seconds.

    Return 0 if no gap is longer than NO_GAP_S.
    """
    times = sorted(op.complete or 0 for op in ops)
    longest = max(b - a for a, b in pairwise([0, *times, max(end, *times, 0)]) if b > began)
    return longest / SECOND if longest > NO_GAP_S * SECOND else 0.0


def _in_sync(roles: list[tuple[int, int, str]], ended: int) -> float | None:
    """Return the seconds from the end of the fault until no replica lags, or None if one still
    lags.
    """
    now: dict[int, str] = {}
    last = ended
    for at, node, role in roles:
        if now.get(node) == "lagging":
            last = max(last, at)
        now[node] = role
    return None if "lagging" in now.values() else (last - ended) / SECOND


def answers(sweep: Sweep | None, rows: Sequence[Row]) -> list[Answer]:
    """Compare each metric of each configuration with the real median, in the order of REAL."""
    reals = {real.name: real for real in REAL}
    groups = group_by(rows, lambda row: str(row["label"]))
    return [
        _answer(measure, real, groups[label])
        for label, real in reals.items()
        if label in groups
        for measure in real.ranges
    ]


def _answer(measure: str, real: RealMeasurement, rows: list[Row]) -> Answer:
    """Compare one real median with the simulated trials.

    A real gap between acknowledged writes counts as no outage if it is below `NO_GAP_S`, as a
    simulated gap does.
    """
    measurement = MEASUREMENTS.named(real.name)
    value = measurement.values[measure]
    if measure.startswith("gap") and value.median < NO_GAP_S:
        measurement = replace(measurement, values={measure: replace(value, median=0.0)})
    simulated = [read_metric(row, measure) for row in rows]
    about: dict[str, Any] = {"event": real.event, "setting": real.setting, "trials": len(rows)}
    return compare_if_measured(MEASUREMENTS, measurement, measure, rows, simulated, **about)
