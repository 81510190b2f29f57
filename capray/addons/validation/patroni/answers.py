"""Compare the trials of experiments/validation/real_patroni.py with the real hosts."""

from collections.abc import Sequence

from msgspec.structs import replace

from capray.addons.validation.patroni.real_data import (
    MEASUREMENTS,
    REAL,
    RealMeasurement,
)
from capray.addons.validation.patroni.trial_metrics import read_metric
from capray.addons.validation.real_comparison import compare_if_measured
from capray.common.plain_data import Row
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import Answer, group_by


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return an answer for each measured metric of each configuration.

    The real runs were grouped by whether the old primary took the leader key back, so each real
    measurement is compared with the trials of the same kind. Without any, it is undecided.
    """
    hosts = {entry.name: entry for entry in REAL}
    real_of = {variant.label: hosts[variant.about["real"]] for variant in sweep.variants}
    answers = []
    for label, group in group_by(rows, lambda row: row["label"]).items():
        real = real_of[label]
        alike = [row for row in group if row["returned"] == real.returns] or group
        answers += [_answer(measure, alike, real) for measure in real.ranges]
    return answers


def _answer(measure: str, rows: list[Row], real: RealMeasurement) -> Answer:
    """Compare one real median with a group of trials."""
    simulated = [read_metric(row, measure) for row in rows]
    label, cut = rows[0]["label"], rows[0]["duration"]
    about = {"system": label, "cut": cut, "trials": len(rows)}
    measurement = MEASUREMENTS.named(real.name)
    answer = compare_if_measured(
        MEASUREMENTS, measurement, measure, rows, simulated, label, **about
    )
    if answer.published is not None and rows[0]["returned"] != real.returns:
        reason = "no trial ended with the same primary as the real runs"
        return replace(answer, within=None, undecided_because=reason)
    return answer
