"""Summarize the trials of the PostgreSQL study, and compare them with the real Patroni hosts."""

from collections.abc import Sequence

from msgspec.structs import replace

from capray.addons.builtin_studies.postgres_failover.real_data import (
    MEASUREMENTS,
    MEASURES,
    REAL,
    RealMeasurement,
)
from capray.addons.builtin_studies.postgres_failover.trial_metrics import read_metric
from capray.addons.validation.real_comparison import compare_if_measured, summarize_trials
from capray.common.plain_data import Row
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import Answer, group_by


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return an answer for each metric of each configuration and partition duration.

    The real runs were grouped by whether the old primary took the leader key back, so each real
    measurement is compared with the trials of the same kind. Without any, it is undecided.
    """
    answers, hosts = [], {entry.name: entry for entry in REAL}
    real_of = {entry.label: hosts.get(entry.about.get("real", "")) for entry in sweep.variants}
    for (label, _), group in group_by(rows, lambda row: (row["label"], row["duration"])).items():
        real = real_of[label]
        if real is not None:
            group = [row for row in group if row["returned"] == real.returns] or group
        answers += [
            _answer(measure, group, real) for measure in (real.ranges if real else MEASURES)
        ]
    return answers


def _answer(measure: str, rows: list[Row], real: RealMeasurement | None) -> Answer:
    """Summarize one metric of a group of trials, and compare it with the real median if there is
    one.
    """
    simulated = [read_metric(row, measure) for row in rows]
    label, cut = rows[0]["label"], rows[0]["duration"]
    about = {"system": label, "cut": cut, "trials": len(rows)}
    if real is None:
        return summarize_trials(MEASUREMENTS, measure, simulated, f"{label}, {cut}", **about)
    measurement = MEASUREMENTS.named(real.name)
    answer = compare_if_measured(
        MEASUREMENTS, measurement, measure, rows, simulated, label, **about
    )
    if answer.published is not None and rows[0]["returned"] != real.returns:
        reason = "no trial ended with the same primary as the real runs"
        return replace(answer, within=None, undecided_because=reason)
    return answer
