"""Measure the trials of experiments/locks.py, and compare them with real servers."""

import json
from collections.abc import Sequence

from msgspec.structs import replace

from capray.addons.validation.real_comparison import (
    is_measured_scenario,
    require_enough_trials,
)
from capray.common.plain_data import Row
from capray.measures.applications.locks import find_lock_holds, overlapping_holds
from capray.record.record import Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.summaries.study_ranges import summarize_range
from capray.sweep.grid import Sweep
from capray.sweep.running.trial_rows import build_default_row
from capray.sweep.study_framework.measured_vs_published import REAL_SERVERS, Answer

# The digests of the scenarios that repeat the real runs.
MEASURED_SCENARIOS = {
    ("etcd", "the holder is cut off"): "cdbb4bb7d8405571e14a16588f53ea2c",
    (
        "ZooKeeper; the holder stops when its connection is lost",
        "the holder is cut off",
    ): "9ff00729a67a3e07e1e3f75ccabc7f65",
    (
        "ZooKeeper; the holder stops when its session is lost",
        "the holder is cut off",
    ): "9192389f9c04733b463a1f9f795b3884",
}
# For each (store, event) and metric, the minimum and maximum of the real runs in seconds.
MEASURED: dict[tuple[str, str], dict[str, tuple[float, float]]] = {
    ("etcd", "the holder is cut off"): {"next_s": (7.5, 10.2), "both_s": (0, 0.7)},
    ("ZooKeeper; the holder stops when its connection is lost", "the holder is cut off"): {
        "next_s": (8.2, 12.3),
        "both_s": (0, 0),
    },
    ("ZooKeeper; the holder stops when its session is lost", "the holder is cut off"): {
        "next_s": (8.2, 12.3),
        "both_s": (18.1, 26.6),
    },
}
# The result column and the title of each metric.
METRICS = {
    "next_s": ("lock_handover_time_us", "time until the second client has the lock (s)"),
    "both_s": ("lock_two_holders_us", "time with two holders (s)"),
}


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's standard metrics, and the periods in which each client held the lock."""
    held = find_lock_holds(record.history, record.end).get("seat", [])
    both = [[later.since, min(a.until, later.until)] for a, later, _ in overlapping_holds(held)]
    spans = [[hold.client, hold.since, hold.until] for hold in held]
    return {
        **build_default_row(scenario, record),
        "held": json.dumps(spans),
        "both": json.dumps(both),
    }


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return the time until the waiting client gets the lock, and the time with two holders."""
    answers = []
    for variant in sweep.variants:
        store, event = variant.about["store"], variant.about["event"]
        trials = [row for row in rows if row["label"] == variant.label]
        for measure, (column, title) in METRICS.items() if trials else ():
            seconds = [None if row[column] is None else row[column] / SECOND for row in trials]
            answer = summarize_range(
                measure, seconds, variant.label, metric_title=title, store=store, event=event
            )
            if (digest := MEASURED_SCENARIOS.get((store, event))) and is_measured_scenario(
                [digest], trials
            ):
                answer = _compare_with_real(answer, *MEASURED[store, event][measure])
            answers.append(require_enough_trials(answer, len(trials)))
    return answers


def _compare_with_real(answer: Answer, least: float, most: float) -> Answer:
    """Judge whether the simulated mean is within half a second of the range of the real runs."""
    margin = 0.5 if most else 0  # Any overlap differs from real runs that had none.
    within = answer.simulated is not None and least - margin <= answer.simulated <= most + margin
    return replace(answer, published=(least + most) / 2, within=within, expected_from=REAL_SERVERS)
