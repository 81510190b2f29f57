"""Compare the writes that a Redis split brain loses with a formula and with real servers.

experiments/redis_failover.py explains the formula.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace

from capray.addons.validation.real_comparison import compare_measurement, is_measured_scenario
from capray.addons.validation.real_server_runs.data import LONGER_PARTITIONS, MEASUREMENTS
from capray.common.plain_data import Row
from capray.errors import duration_us
from capray.replica import SECOND
from capray.scenario.partition_shapes import parse_groups
from capray.summaries.study_ranges import Values, summarize_range
from capray.sweep.grid import Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import (
    FORMULA,
    REAL_SERVERS,
    Answer,
    with_verdict,
)
from capray.sweep.study_framework.trial_readings import read_trial

# The time from the heal until the minority learns of the new primary. Each of about two dozen
# connections retries after 1 s, 2 s, 4 s and so on.
HEARD_WITHIN_S = 4
REPL_TIMEOUT_S = 60  # The default in redis.conf of version 7.0.
WHERE = {
    "beside": "clients partitioned with their nodes",
    "outside": "clients that reach every node",
}
# The label of the variant that measures the failover time T. Its clients are beside their nodes,
# and it does not set min-replicas.
BASELINE = "failover"


def plain_name(placement: str, min_replicas: int) -> str:
    """Return the display name of a variant."""
    setting = f", min-replicas-to-write {min_replicas}" if min_replicas else ""
    return WHERE[placement] + setting


class SplitBrainModel(NamedTuple):
    """The formula that predicts how many writes a Redis split brain loses, with its parameters."""

    placement: str
    min_replicas: int
    max_lag_s: float
    rate: float
    minority: int
    nodes: int

    @property
    def bounded(self) -> bool:
        """Whether min-replicas-to-write makes the old primary reject writes during the partition."""
        return self.min_replicas > self.minority - 1

    def lost(self, cut_s: float, failover_s: float) -> float:
        """Predict the number of writes that the old primary acknowledges during the partition."""
        accepts_s = min(cut_s, self.max_lag_s + 1) if self.bounded else cut_s
        others = self.nodes - self.minority if self.placement == "outside" else 0
        return self.rate * (self.minority * accepts_s + others * min(failover_s, accepts_s))

    def accepted(self, lost: float, cut_s: float) -> tuple[float, float]:
        """Return the range of simulated losses that agree with the prediction `lost`.

        The range allows a relative error, and the writes between the heal and the old primary's
        demotion.
        """
        late = HEARD_WITHIN_S * self.rate * self.minority
        if self.bounded:
            return lost * 0.8, lost * 1.05 + (late if cut_s >= REPL_TIMEOUT_S else 0)
        return lost * 0.95, lost * 1.05 + late


def build_split_brain_model(sweep: Sweep, one: Variant) -> SplitBrainModel:
    """Build the loss formula from the settings of the variant `one`."""
    workload = one.base["workload"]
    return SplitBrainModel(
        workload["client_placement"],
        one.settings["min_replicas_to_write"],
        one.settings["min_replicas_max_lag_us"] / SECOND,
        workload["rate"],
        len((parse_groups(one.shape) or ((),))[0]),
        sweep.grids[0].nodes[0],
    )


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return the failover time and the lost writes for each partition duration."""
    return [
        answer
        for cut in sweep.grids[0].durations
        for answer in answers_for_duration(sweep, rows, cut)
    ]


def compare_real_loss(trials: Sequence[Row], lost: Values) -> Answer | None:
    """Compare the trials' losses with the real loss, or return None if this was not measured."""
    for real in LONGER_PARTITIONS.measurements:
        if "lost_acked" in real.values and is_measured_scenario(real.digests, trials):
            return compare_measurement(LONGER_PARTITIONS, real, "lost_acked", lost)
    return None


def _real_fields(real: Answer | None) -> dict[str, Any]:
    """Return the fields in which an answer carries its comparison with real servers."""
    return {
        "measured": real and real.published,
        "measured_agrees": real and real.within,
        "measured_undecided_because": real.undecided_because if real else "",
    }


def as_real_comparison(answer: Answer) -> Answer:
    """Return the answer with the real median as its expected value, in place of the formula's."""
    return replace(
        answer,
        published=answer["measured"],
        within=answer["measured_agrees"],
        undecided_because=answer["measured_undecided_because"],
        expected_from="" if answer["measured"] is None else REAL_SERVERS,
    )


def _failover_times_s(sweep: Sweep, trials: Sequence[Row], cut_s: float) -> list[float | None]:
    """Return the failover time of each baseline trial, or None if the partition had no failover."""
    first = sweep.variants[0]
    split = build_split_brain_model(sweep, first)
    # Without enough Sentinels on the other side, the first successful write is the old primary's.
    can_elect = split.nodes - split.minority >= max(first.settings["quorum"], split.nodes // 2 + 1)
    times = [row["failover_write_us"] for row in trials if row["label"] == BASELINE]
    return [
        us / SECOND if can_elect and us is not None and us < cut_s * SECOND else None
        for us in times
    ]


def answers_for_duration(sweep: Sweep, rows: Sequence[Row], cut: str) -> Iterator[Answer]:
    """Yield the failover time and each variant's lost writes for one partition duration."""
    cut_s = duration_us(cut) / SECOND
    trials = [row for row in rows if row["duration"] == cut]
    first = sweep.variants[0]
    times = _failover_times_s(sweep, trials, cut_s)
    fails_over = bool(times) and None not in times
    real = None
    measured = MEASUREMENTS.named("redis leader_cut")
    if is_measured_scenario(measured.digests, [row for row in trials if row["label"] == BASELINE]):
        real = compare_measurement(MEASUREMENTS, measured, "failover_w", times)
    failover = summarize_range(
        "failover_s",
        times,
        f"cut {cut}",
        metric_title="failover time (s)",
        cut=cut,
        placement=None,
        min_replicas=0,
        **_real_fields(real),
    )
    if times:
        yield as_real_comparison(failover)
    for candidate in [other for other in sweep.variants if other.label != BASELINE] or [first]:
        split = build_split_brain_model(sweep, candidate)
        own = [row for row in trials if row["label"] == candidate.label]
        lost = [read_trial(row, "lost_writes") for row in own]
        real = compare_real_loss(own, lost)
        answer = summarize_range(
            "lost",
            lost,
            f"cut {cut}, {candidate.label}",
            metric_title="lost acknowledged writes",
            cut=cut,
            placement=split.placement,
            min_replicas=split.min_replicas,
            **_real_fields(real),
        )
        if fails_over:
            expected = split.lost(cut_s, failover.simulated)
            answer = replace(answer, published=expected, expected_from=FORMULA)
            answer = with_verdict(answer, split.accepted(expected, cut_s))
        yield answer
