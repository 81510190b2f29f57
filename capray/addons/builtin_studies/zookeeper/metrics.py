"""Measure the trials of experiments/zookeeper_minority.py, and compare them with real servers."""

from collections.abc import Iterator, Mapping
from typing import Any

from msgspec.structs import replace

from capray.addons.validation.real_comparison import (
    compare_measurement,
    is_measured_scenario,
    qualify_measured,
    recovery_with_idle_time,
    value_as_measured,
)
from capray.addons.validation.real_server_runs.data import LONGER_PARTITIONS, MEASUREMENTS
from capray.common.plain_data import Row
from capray.errors import duration_us
from capray.measures.inputs.phases import is_ok, kind_of
from capray.measures.readings import Reading
from capray.record.record import Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.summaries.study_ranges import summarize_range
from capray.sweep.grid import Sweep
from capray.sweep.running.trial_rows import build_default_row
from capray.sweep.study_framework.measured_vs_published import Answer

TICK, LIMIT = "2s", 5  # The defaults in zoo_sample.cfg of ZooKeeper 3.8.
SERVES = "beside_serves_s"
# The result column of each metric, and the divisor that converts the column to seconds.
MEASURES = {
    "serves": (SERVES, 1),
    "stale": ("staleness_max_us", SECOND),
    "leaderless": ("failover_write_us", SECOND),
    "returns": ("recovery_first_read_us", SECOND),
}
TITLES = {
    "serves": "minority serves reads for (s)",
    "stale": "stalest read (s)",
    "leaderless": "majority's first write after (s)",
    "returns": "all nodes serve reads after the heal (s)",
}
MEASURED_SHAPES = {"follower_cut": "majority", "leader_cut": "leader-minority"}
MEASURED_CUT = "10s"
# The real partitions began 1.5 to 2 s after a tick (see experiments/validation/real_servers.py).
MEASURED_PHASE = {"tick_phase": "1.8s", "tick_phase_width": "0.5s"}
# The name of each metric in the files of real measurements.
REAL_METRICS = {
    "serves": "min_last_ok_r",
    "stale": "stale_max_s",
    "leaderless": "failover_w",
    "returns": "rec_first_ok_r",
}


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's standard metrics and the time for which its minority served reads."""
    extra = {SERVES: minority_serving_time_s(record), **recovery_with_idle_time(record)}
    return {**build_default_row(scenario, record), **extra}


def minority_serving_time_s(record: Record) -> float | None:
    """Return the seconds from the start of the partition to the minority's last read during it.

    Return None if no read succeeded on the minority side during the partition.
    """
    cut, heal = record.faults[0].at, record.faults[0].until or record.end
    minority = min(record.faults[0].groups, key=len)
    answered = [
        op.complete
        for op in record.history
        if op.node in minority and is_ok(op) and kind_of(op) == "read" and op.complete is not None
    ]
    last = max((complete for complete in answered if cut <= complete < heal), default=None)
    return None if last is None else (last - cut) / SECOND


def answers_for_point(
    sweep: Sweep, label: str, cut: str, rows: list[Row], shapes: Mapping[str, str] = MEASURED_SHAPES
) -> Iterator[Answer]:
    """Yield the answers of one variant and partition duration, with the real values that apply.

    `shapes` has the partition topologies that put the leader in the majority and in the minority.
    """
    variant = next(candidate for candidate in sweep.variants if candidate.label == label)
    where = next(where for where, shape in shapes.items() if shape == variant.shape)
    tick, limit = variant.settings["tick_time"], variant.settings["sync_limit"]
    tick_us = duration_us(tick)
    measured = [(it, it.named(f"zookeeper {where}")) for it in (MEASUREMENTS, LONGER_PARTITIONS)]
    repeated = [(it, real) for it, real in measured if is_measured_scenario(real.digests, rows)]
    place = f"{where.replace('_', ' ')}, tickTime {tick}, syncLimit {limit}, cut {cut}"
    about: dict[str, Any] = {
        "variant": where,
        "tick_time": tick,
        "sync_limit": limit,
        "limit": tick_us * limit / SECOND,
        "cut": cut,
    }
    for measure, metric in REAL_METRICS.items():
        if measure == "leaderless" and where != "leader_cut":
            continue
        values = [read_metric(row, measure) for row in rows]
        answer = summarize_range(metric, values, place, **about)
        for stored, real in repeated:
            if metric in real.values:
                answer = compare_measurement(stored, real, metric, values, place, **about)
        yield replace(answer, measure=measure, title=TITLES[measure])


def read_metric(row: Row, measure: str) -> Reading:
    """Return what a trial shows about a metric, in seconds."""
    return qualify_measured(row, MEASURES[measure][0], value_of(row, measure))


def value_of(row: Row, measure: str) -> float | None:
    """Return a trial's metric in seconds. The staleness is 0 if no read was stale."""
    column, second = MEASURES[measure]
    value = value_as_measured(row, column)
    if value is None:
        return 0.0 if measure == "stale" else None
    return float(value / second)
