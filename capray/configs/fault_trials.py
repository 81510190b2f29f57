"""Run the trials of one row of the table of faults, and reduce them to the row's worst values."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from capray.configs.advice import Settings
from capray.configs.usual_faults import UsualFault
from capray.engines.engine import Engine
from capray.errors import InputWarning, TrialFailure, TrialsFailed
from capray.measures.measure import measure
from capray.plain_data import Raw
from capray.record.record import Operation, Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario, from_dict

# A shorter time without a write is only the distance between two requests.
LEAST_OUTAGE_US = 2 * SECOND
Progress = Callable[[str, int, int], None]  # the stage, the finished trials and all its trials
# The metric that a trial needs for each field of `Outcome`.
MEASURED_BY = ("lost_writes", "gap_write_us", "stale_share_ordered")


class Outcome(NamedTuple):
    """The harm that one trial shows. Tuples compare by severity, with lost writes first.

    Attributes:
        lost_us: The period whose acknowledged writes were lost (RPO), in microseconds.
        outage_us: The longest write outage (RTO) in microseconds, or 0 if it is below
            `LEAST_OUTAGE_US`.
        stale_share: The fraction of successful reads that were stale.
    """

    lost_us: int
    outage_us: int
    stale_share: float


class FaultRow(NamedTuple):
    """One fault under one variant of the client settings, with the metrics of each seed.

    If the fault can strike nodes of several roles, `fault` and `trials` are those of the role with
    the worst outcome, and `other_trials` has the metrics of the other roles.
    """

    fault: UsualFault
    level: str
    trials: dict[int, dict[str, Any]]
    other_trials: tuple[dict[str, Any], ...] = ()

    @property
    def all_trials(self) -> list[dict[str, Any]]:
        """The metrics of every seed and every role."""
        return [*self.trials.values(), *self.other_trials]

    @property
    def outcome(self) -> Outcome:
        """The worst value of each column over the seeds that have a value."""
        return Outcome(*map(max, zip(*map(outcome_of, self.all_trials))))

    @property
    def worst_seed(self) -> int:
        return max(self.trials, key=lambda seed: outcome_of(self.trials[seed]))

    @property
    def lasts_whole_fault(self) -> bool:
        """Whether, in at least one trial, writes still failed towards the end of a long fault.

        A short fault ends before most clusters react, so its outage is better given as a duration.
        """
        stalled = any(not trial["writes_resume"] for trial in self.all_trials)
        return stalled and self.outcome.outage_us > 0 and not self.fault.is_short

    @property
    def outlasts_trial(self) -> bool:
        """Whether a trial ended during its longest write outage, which is therefore a minimum."""
        return any(
            0 < outcome_of(trial).outage_us <= trial.get("time_since_last_write_us", 0)
            for trial in self.all_trials
        )

    @property
    def is_split_brain(self) -> bool:
        return self.has("both_sides_write")

    def has(self, flag: str) -> bool:
        """Return whether any trial has one of the flags of `measure_fault_trial`."""
        return any(trial.get(flag) for trial in self.all_trials)

    def count_unmeasured(self, metric: str) -> int:
        """Return the number of trials that have no value for a metric."""
        return sum(trial.get(metric) is None for trial in self.all_trials)


def worst_row(rows: Sequence[FaultRow]) -> FaultRow:
    """Return the row with the most lost writes, then the longest outage, then most stale reads."""
    return max(rows, key=lambda row: row.outcome)


def outcome_of(metrics: Mapping[str, Any]) -> Outcome:
    """Extract the data loss, the write outage and the stale reads from the metrics of a trial.

    A null metric becomes 0, so a caller that reports a 0 must ask `FaultRow.count_unmeasured`.
    """
    gap_us = 0 if metrics.get("every_write_succeeds") else metrics.get("gap_write_us") or 0
    outage_us = max(gap_us, metrics.get("lasting_gap_us") or 0)
    lost_us = max(metrics.get("lost_write_time_us") or 0, 1) if metrics.get("lost_writes") else 0
    stale = metrics.get("stale_share_ordered") or 0.0
    return Outcome(lost_us, outage_us if outage_us >= LEAST_OUTAGE_US else 0, stale)


def measure_fault_trial(scenario: Scenario, record: Record) -> dict[str, Any]:
    """Return a trial's metrics, with more facts about acknowledged writes.

    - `writes_before`: a write succeeded before the fault.
    - `loses_all_writes`: a crash lost as many writes as preceded it, so a server that has run for
      longer may lose more.
    - `every_write_succeeds`: the largest side served all of its writes promptly, so even a long gap
      between two of them is no outage.
    - `writes_resume`: the largest side acknowledged a write in the last quarter of the fault. If two
      nodes are partitioned from each other, both must resume.
    - `both_sides_acknowledge`: several sides acknowledged writes during the fault.
    - `both_sides_write`: they did so in the same period.
    - `write_time_by_side_us`: for how much of the fault each side went on acknowledging writes.
    - `time_since_last_write_us`: the outage of the largest side at the end of the workload.
    """
    metrics, window = measure(record), record.faults[0]
    end_us, load_us = window.until or record.end, scenario.load_us
    late_us = end_us - (end_us - window.at) // 4
    groups = window.groups or [tuple(range(scenario.nodes))]
    attempts = [op for op in record.history if op.f not in ("read", "poll")]
    writes = [op for op in attempts if op.type == "ok"]
    later = [op for op in writes if op.invoke >= window.at]
    sides = [sorted(op.complete or 0 for op in later if op.node in group) for group in groups]
    # If no side is larger than another, the outage is that of the side that waits longer.
    is_tie = scenario.nodes == len(groups) <= 2
    largest = max(groups, key=len)
    serving = sides if is_tie else [sides[groups.index(largest)]]
    unaffected = {*range(scenario.nodes)} if is_tie else {*largest}
    unaffected -= set(() if window.groups else window.nodes)
    if is_tie or metrics.get("gap_write_us") is None:
        spans = [span for times in serving for span in pairwise([window.at, *times, load_us])]
        metrics["gap_write_us"] = max(b - a for a, b in spans)
    inside = [[at for at in times if at < end_us] for times in sides]
    during = list(filter(None, inside))
    earlier = sum((op.complete or 0) < window.at for op in writes)
    return metrics | {
        "writes_before": earlier > 0,
        "loses_all_writes": not window.groups and 0 < earlier <= (metrics["lost_writes"] or 0),
        "every_write_succeeds": _all_succeed([op for op in attempts if op.node in unaffected]),
        "writes_resume": all(any(late_us <= at < end_us for at in times) for times in serving),
        "both_sides_acknowledge": len(during) > 1,
        "both_sides_write": len(during) > 1
        and max(times[0] for times in during) < min(times[-1] for times in during),
        "write_time_by_side_us": [max([window.at, *times]) - window.at for times in inside],
        "time_since_last_write_us": load_us - min(max([window.at, *times]) for times in serving),
    }


def _all_succeed(writes: Sequence[Operation]) -> bool:
    return bool(writes) and all(
        op.type == "ok" and (op.complete or 0) - op.invoke < LEAST_OUTAGE_US // 2 for op in writes
    )


class FaultRunner(NamedTuple):
    """Runs faults on a cluster, which `raw` gives as a scenario without faults.

    `levels` holds the client settings for each `FaultRow.level`.
    """

    raw: Raw
    engine: Engine
    progress: Progress
    levels: Mapping[str, Settings] = {}

    def scenario(self, settings: Settings, fault: UsualFault | None = None) -> Scenario:
        """Return the cluster with changed settings. Raises InputError if they do not fit."""
        raw = {**self.raw, "settings": {**self.raw["settings"], **settings}}
        if fault and fault.requests:
            raw["requests"] = [*raw.get("requests", ()), *fault.requests]
        with warnings.catch_warnings():  # Files set many keys that these trials do not exercise.
            warnings.simplefilter("ignore", InputWarning)
            return from_dict(raw | {"faults": [fault.fault] if fault else []})

    def run(
        self, stage: str, wanted: Sequence[tuple[FaultRow, Settings, Sequence[int]]]
    ) -> list[FaultRow]:
        """Return each row with new trials under the changed settings and with the given seeds.

        Raises TrialsFailed if a trial raises an error.
        """
        by_role = [
            [
                FaultRow(one, row.level, {seed: {} for seed in seeds})
                for one in row.fault.for_each_role()
            ]
            for row, _, seeds in wanted
        ]
        places: list[tuple[FaultRow, int]] = []
        jobs: list[tuple[int, Scenario, int]] = []
        for rows, (_, settings, seeds) in zip(by_role, wanted):
            for row in rows:
                scenario = self.scenario({**self.levels.get(row.level, {}), **settings}, row.fault)
                jobs += [(len(jobs) + n, scenario, seed) for n, seed in enumerate(seeds)]
                places += [(row, seed) for seed in seeds]
        self.progress(stage, 0, len(jobs))
        results = self.engine.run_on_all_cores(jobs, measure_fault_trial)
        for done, (number, metrics, _) in enumerate(results, 1):
            row, seed = places[number]
            if isinstance(metrics, TrialFailure):
                raise TrialsFailed(f"the trial in which {row.fault.name} failed: {metrics.reason}")
            row.trials[seed] = metrics
            self.progress(stage, done, len(jobs))
        return list(map(_merge_roles, by_role))


def _merge_roles(rows: Sequence[FaultRow]) -> FaultRow:
    worst = worst_row(rows)
    others = (trial for row in rows if row is not worst for trial in row.trials.values())
    return worst._replace(other_trials=tuple(others))
