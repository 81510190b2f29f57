"""Simulate the usual faults on a cluster, and find a change of settings that mends the worst one.

Each fault runs with one to three seeds, depending on the size of the cluster, and its row shows the
worst value of each column over those trials. A fix is first tried on the worst row only. Up to two
of the best candidates then run through every fault, and the first candidate that still reduces the
harm is recommended. That fix may have a cost, such as a longer write outage.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from capray.choose.constraints import Constraint
from capray.choose.trials import run_in_process_pool
from capray.configs.products import PRODUCTS
from capray.configs.requirements import note_unmeasured, violates
from capray.configs.usual_faults import SECOND_US, UsualFault, usual_faults
from capray.engines.engine import Engine
from capray.errors import InputError, InputWarning, TrialFailure, TrialsFailed
from capray.measures.measure import measure
from capray.policies.common.render_config_files import render_config_files
from capray.record.record import Record
from capray.scenario.scenario import Scenario, from_dict

# A shorter time without a write is only the distance between two requests.
LEAST_OUTAGE_US = 2 * SECOND_US
REQUESTS_PER_SECOND = 15  # This is the total of all clients, so that large clusters stay fast.
IMPROVEMENT = 0.8  # A fix must reduce the problem to this fraction or less.
Raw = dict[str, Any]  # a scenario as plain data
Progress = Callable[[str, int, int], None]  # the stage, the finished trials and all its trials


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
    """One fault under one variant of the client settings, with the metrics of each seed."""

    fault: UsualFault
    level: str
    trials: dict[int, dict[str, Any]]

    @property
    def outcome(self) -> Outcome:
        """The worst value of each column over the seeds."""
        return Outcome(*map(max, zip(*map(outcome_of, self.trials.values()))))

    @property
    def worst_seed(self) -> int:
        return max(self.trials, key=lambda seed: outcome_of(self.trials[seed]))

    @property
    def lasts_whole_fault(self) -> bool:
        """Whether, in at least one trial, writes were still failing towards the end of the
        fault.
        """
        stalled = any(not trial["writes_resume"] for trial in self.trials.values())
        return stalled and self.outcome.outage_us > 0

    @property
    def is_split_brain(self) -> bool:
        return any(trial["both_sides_write"] for trial in self.trials.values())


class Fix(NamedTuple):
    """A change of settings, its lines by file, and the rows of the table after the change."""

    settings: dict[str, str]
    lines: dict[str, list[str]]
    rows: list[FaultRow]


class FaultTable(NamedTuple):
    """The result of the usual faults. `fix` is None if no fault caused harm, or if no candidate
    clearly reduced the worst harm when the faults were rerun.
    """

    scenario: Scenario
    rows: list[FaultRow]
    fix: Fix | None

    @property
    def worst(self) -> FaultRow:
        return worst_row(self.rows)

    def violations(self, constraints: Sequence[Constraint]) -> list[str]:
        """Describe each constraint that some trial violates, with the faults of those trials."""
        note_unmeasured(
            [metrics for row in self.rows for metrics in row.trials.values()], constraints
        )
        described = []
        for constraint in constraints:
            names = [
                f"{row.fault.name} (at {row.level})" if row.level else row.fault.name
                for row in self.rows
                if any(violates(trial, constraint) for trial in row.trials.values())
            ]
            if names:
                described.append(f"{constraint.text} is violated when {', or '.join(names)}")
        return described


def worst_row(rows: Sequence[FaultRow]) -> FaultRow:
    """Return the row with the most lost writes, then the longest outage, then most stale reads."""
    return max(rows, key=lambda row: row.outcome)


def outcome_of(metrics: Mapping[str, Any]) -> Outcome:
    """Extract the data loss, the write outage and the stale reads from the metrics of a trial."""
    outage_us = max(metrics.get("gap_write_us") or 0, metrics.get("lasting_gap_us") or 0)
    lost_us = max(metrics.get("lost_write_time_us") or 0, 1) if metrics.get("lost_writes") else 0
    stale = metrics.get("stale_share_ordered") or 0.0
    return Outcome(lost_us, outage_us if outage_us >= LEAST_OUTAGE_US else 0, stale)


def measure_fault_trial(scenario: Scenario, record: Record) -> dict[str, Any]:
    """Return a trial's metrics, with three more flags about acknowledged writes.

    `writes_before` says whether a write succeeded before the fault. `writes_resume` says whether
    the largest side acknowledged a write in the last quarter of the fault, and `both_sides_write`
    whether several sides did. If two nodes are partitioned from each other, both must resume.
    """
    metrics, window = measure(record), record.faults[0]
    end_us = window.until or record.end
    late_us = end_us - (end_us - window.at) // 4
    groups = sorted(window.groups, key=len, reverse=True) or [tuple(range(scenario.nodes))]
    writes = [op for op in record.history if op.type == "ok" and op.f not in ("read", "poll")]
    sides = [sorted(op.complete or 0 for op in writes if op.node in group) for group in groups]
    is_writing = [any(late_us <= at < end_us for at in times) for times in sides]
    resumes = is_writing[0]
    if scenario.nodes == len(groups) <= 2:
        # No side is larger than another, so the outage is that of the side that waits longer.
        after = [[at for at in times if window.at < at < scenario.load_us] for times in sides]
        spans = [
            span for times in after for span in pairwise([window.at, *times, scenario.load_us])
        ]
        metrics["gap_write_us"], resumes = max(b - a for a, b in spans), all(is_writing)
    return metrics | {
        "writes_before": any(at < window.at for times in sides for at in times),
        "writes_resume": resumes,
        "both_sides_write": sum(is_writing) > 1,
    }


def seed_count(nodes: int) -> int:
    """Return the number of seeds per fault, which falls with the size of the cluster for speed."""
    return 3 if nodes <= 4 else 2 if nodes <= 6 else 1


class _Runner(NamedTuple):
    """Runs faults on a cluster, which `raw` gives as a scenario without faults."""

    raw: Raw
    engine: Engine
    progress: Progress

    def scenario(self, settings: Mapping[str, str], fault: UsualFault | None = None) -> Scenario:
        """Return the cluster with changed settings. Raises InputError if they do not fit."""
        raw = {**self.raw, "settings": {**self.raw["settings"], **settings}}
        with warnings.catch_warnings():  # Files set many keys that these trials do not exercise.
            warnings.simplefilter("ignore", InputWarning)
            return from_dict(raw | {"faults": [fault.fault] if fault else []})

    def run(
        self, stage: str, wanted: Sequence[tuple[FaultRow, Mapping[str, str], Sequence[int]]]
    ) -> list[FaultRow]:
        """Return each row with new trials under the changed settings and with the given seeds."""
        levels = PRODUCTS[self.raw["policy"]].levels
        rows = [row._replace(trials={seed: {} for seed in seeds}) for row, _, seeds in wanted]
        places: list[tuple[FaultRow, int]] = []
        jobs: list[tuple[int, Scenario, int]] = []
        for row, (_, settings, seeds) in zip(rows, wanted):
            scenario = self.scenario({**levels.get(row.level, {}), **settings}, row.fault)
            jobs += [(len(jobs) + n, scenario, seed) for n, seed in enumerate(seeds)]
            places += [(row, seed) for seed in seeds]
        run = run_in_process_pool if self.engine.where.engine == "local" else self.engine.run
        self.progress(stage, 0, len(jobs))
        for done, (number, metrics, _) in enumerate(run(jobs, measure_fault_trial), 1):
            row, seed = places[number]
            if isinstance(metrics, TrialFailure):
                raise TrialsFailed(f"the trial in which {row.fault.name} failed: {metrics.reason}")
            row.trials[seed] = metrics
            self.progress(stage, done, len(jobs))
        return rows


def build_fault_table(raw: Raw, first_seed: int, engine: Engine, progress: Progress) -> FaultTable:
    """Simulate the usual faults on the cluster that the scenario `raw` describes.

    Raises InputError if the scenario is invalid, and TrialsFailed if a trial raises an error.
    """
    rate = max(2, REQUESTS_PER_SECOND // raw["nodes"])
    # With a single key, the faults can target exactly the nodes that hold the data.
    workload = {"rate": min(rate, 10), "arrivals": "even", "keys": 1, **raw.get("workload", {})}
    runner = _Runner({**raw, "workload": workload}, engine, progress)
    scenario = runner.scenario({})
    levels = PRODUCTS[scenario.policy].levels
    if any(name in raw["settings"] for settings in levels.values() for name in settings):
        levels = {}
    seeds = range(first_seed, first_seed + seed_count(scenario.nodes))
    empty = [
        FaultRow(fault, level, {}) for fault in usual_faults(scenario) for level in levels or [""]
    ]
    rows = runner.run("Simulating the faults", [(row, {}, seeds) for row in empty])
    return FaultTable(scenario, rows, _find_fix(runner, scenario, rows))


def _candidate_fixes(runner: _Runner, current: Scenario) -> list[dict[str, str]]:
    """Return the product's fixes that fit this cluster, without the values that it already has."""
    candidates: list[dict[str, str]] = []
    for fix in PRODUCTS[current.policy].fixes:
        try:
            whole = runner.scenario(fix).policy_settings
        except InputError:
            continue
        changes = dict(fix)
        for name in fix:
            smaller = {other: value for other, value in changes.items() if other != name}
            try:
                changes = smaller if runner.scenario(smaller).policy_settings == whole else changes
            except InputError:
                continue  # The other changes are valid only together with this change.
        if changes and changes not in candidates:
            candidates.append(changes)
    return candidates


def _find_fix(runner: _Runner, scenario: Scenario, rows: list[FaultRow]) -> Fix | None:
    """Return a change of settings that clearly reduces the harm of the worst fault, or None.

    The candidates are ranked by their effect on the worst row. The best two are rerun through all
    faults in turn, and the first one that still helps is returned.
    """
    worst = worst_row(rows)
    column = next((index for index, value in enumerate(worst.outcome) if value), None)
    candidates = _candidate_fixes(runner, scenario)
    if column is None or not candidates:
        return None

    def helps(outcome: Outcome) -> bool:
        is_smaller = outcome[column] <= IMPROVEMENT * worst.outcome[column]
        return is_smaller and (column == 0 or not outcome.lost_us)

    tried = runner.run("Trying fixes", [(worst, fix, [worst.worst_seed]) for fix in candidates])
    # A change that rejects every write loses no write, but is not a fix.
    working = [
        (fix, row)
        for fix, row in zip(candidates, tried)
        if row.trials[worst.worst_seed]["writes_before"]
    ]
    # The sort is stable, so the smaller change wins among fixes with about the same result.
    ranked = sorted(working, key=lambda pair: _rank(pair[1].outcome, column))
    same_level = [row for row in rows if row.level == worst.level]
    for settings, _ in [pair for pair in ranked if helps(pair[1].outcome)][:2]:
        wanted = [(row, settings, list(row.trials)) for row in same_level]
        verified = runner.run("Verifying the fix", wanted)
        after = worst_row(verified).outcome
        mended = verified[same_level.index(worst)].outcome
        if helps(after) or (column and helps(mended) and after[:2] <= worst.outcome[:2]):
            return Fix(settings, render_config_files(scenario.policy, settings), verified)
    return None


def _rank(outcome: Outcome, column: int) -> float:
    """Return the sort key for a column: the fraction of stale reads, or a duration in 5 s steps."""
    return outcome.stale_share if column == 2 else -(-outcome[column] // (5 * SECOND_US))
