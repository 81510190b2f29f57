"""The real measurements of experiments/validation/real_locks.py, and their rule of agreement."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace

from capray.addons.validation.policy_presets import AS_MEASURED, ZOOKEEPER_3_8
from capray.addons.validation.range_page import build_comparison_page
from capray.addons.validation.real_comparison import (
    OTHER_SCENARIO,
    is_measured_scenario,
    require_enough_trials,
    select_judged,
)
from capray.common.plain_data import Row
from capray.replica import SECOND
from capray.summaries.study_ranges import summarize_range
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import REAL_SERVERS, Answer, group_by
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.trial_readings import read_trial


class MeasuredLock(NamedTuple):
    """A lock whose holder was partitioned from real servers.

    Attributes:
        label: The label of the trials.
        policy: The policy, which runs with `settings`.
        holder: The settings of the holder's client library.
        digest: The digest of the scenario that repeats the real runs.
        ranges: The minimum and the maximum of each metric over the real runs, in seconds.
    """

    label: str
    policy: str
    settings: Mapping[str, Any]
    holder: Mapping[str, Any]
    digest: str
    ranges: Mapping[str, tuple[float, float]]


REAL = (
    MeasuredLock(
        label="ZooKeeper; the holder stops when its connection is lost",
        policy="zookeeper",
        settings=ZOOKEEPER_3_8,
        holder={},
        digest="9ff00729a67a3e07e1e3f75ccabc7f65",
        ranges={"next_s": (8.2, 12.3), "both_s": (0, 0)},
    ),
    MeasuredLock(
        label="ZooKeeper; the holder stops when its session is lost",
        policy="zookeeper",
        settings=ZOOKEEPER_3_8,
        holder={"trust_suspended": False},
        digest="9192389f9c04733b463a1f9f795b3884",
        ranges={"next_s": (8.2, 12.3), "both_s": (18.1, 26.6)},
    ),
    MeasuredLock(
        label="etcd",
        policy="etcd",
        settings=AS_MEASURED["etcd"],
        holder={},
        digest="cdbb4bb7d8405571e14a16588f53ea2c",
        ranges={"next_s": (7.5, 10.2), "both_s": (0, 0.7)},
    ),
)
# The result column and the title of each metric.
METRICS = {
    "next_s": ("lock_handover_time_us", "time until the second client has the lock (s)"),
    "both_s": ("lock_two_holders_us", "time with two holders (s)"),
}
RULE = (
    "Each real value is the middle of the range of the real runs, and a simulated mean matches if it "
    "is within half a second of that range."
)


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Compare the time until the waiting client gets the lock, and the time with two holders."""
    trials = group_by(rows, lambda row: str(row["label"]))
    return [
        _compare(real, metric, own)
        for real in REAL
        if (own := trials.get(real.label))
        for metric in METRICS
    ]


def page(sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
    """Build the report, which states the rule, because it differs from that of other studies."""
    compared = build_comparison_page("etcd and ZooKeeper", sweep, rows, found)
    return (
        replace(compared, answer=f"{compared.answer} {RULE}") if select_judged(found) else compared
    )


def _compare(real: MeasuredLock, metric: str, trials: Sequence[Row]) -> Answer:
    """Judge whether the simulated mean is within half a second of the range of the real runs."""
    column, title = METRICS[metric]
    seconds = [read_trial(row, column, scale=1 / SECOND) for row in trials]
    answer = summarize_range(metric, seconds, real.label, metric_title=title, why=None)
    if not is_measured_scenario([real.digest], trials):
        return replace(answer, about=answer.about | {OTHER_SCENARIO: True})
    least, most = real.ranges[metric]
    answer = replace(
        answer,
        published=(least + most) / 2,
        expected_from=REAL_SERVERS,
        about=answer.about | {"is_judged": True},
    )
    if any(reading.exact is None for reading in seconds):
        return replace(answer, undecided_because="a trial has no exact value")
    margin = 0.5 if most else 0  # Any overlap differs from real runs that had none.
    answer = replace(answer, within=least - margin <= answer.simulated <= most + margin)
    return require_enough_trials(answer, len(trials))
