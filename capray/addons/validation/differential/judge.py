"""Compare each stored real trial of a random schedule with simulations of the same schedule."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from operator import itemgetter
from pathlib import Path
from typing import Any, NamedTuple

from capray.addons.real_servers.comparison import (
    SIMULATED_SEEDS,
    ComparedMetric,
    compare_with_simulation,
    measure_like_real_trial,
    scenario_as_real_trial_began,
    with_fixed_length,
)
from capray.addons.real_servers.plan import simulate_first_leader
from capray.addons.validation.differential.timeouts import WRONG_TIMEOUTS, with_scaled_timeout
from capray.common.plain_data import Row
from capray.errors import TrialFailure, TrialsFailed
from capray.measures.inputs.leadership_spans import leaders_at
from capray.measures.measure import measure
from capray.measures.reading_types import Doubt, Reading
from capray.measures.readings import is_needed_for_readings, read
from capray.ray_actors.engines.engine import Engine
from capray.ray_actors.jobs.trial_jobs import Job
from capray.record.record import Record
from capray.record.stored_records import load_record, read_disturbed_attempts
from capray.scenario.scenario import Scenario
from capray.sweep.results import Results
from capray.sweep.running.trial_replay import scenario_of_row

METRICS = {
    "availability": "availability",
    "write_outage_us": "longest write outage",
    "stale_read_fraction": "stale reads",
    "lost_writes": "acknowledged writes lost",
}
MOST_SEEDS = 10 * SIMULATED_SEEDS  # The search for seeds with the real leader ends here.
_Model = tuple[int, str]  # The number of a real trial, and a key of WRONG_TIMEOUTS or "".


class ScheduleVerdict(NamedTuple):
    """The real trial of one schedule, as its result row, and its comparison with the simulation.

    Attributes:
        scenario: The scenario that was simulated.
        simulated: The result of `measure_trial` for each simulated trial.
        real: The compared metrics of the real trial. Those that it cannot show are left out.
        real_readings: The reading of each compared metric of the real trial.
        rejects: Whether the real trial differs from each model with a wrong timeout that was tried.
        is_repeated: Whether a later attempt has replaced this trial, which a busy machine disturbed.
        wrong_trials: The simulated trials of each model with a wrong timeout.
    """

    row: Row
    metrics: list[ComparedMetric]
    scenario: Scenario | None = None
    simulated: Sequence[Row] = ()
    real: Mapping[str, Any] = {}
    rejects: Mapping[str, bool] = {}
    is_repeated: bool = False
    wrong_trials: Mapping[str, Sequence[Row]] = {}
    real_readings: Mapping[str, Reading] = {}

    @property
    def differences(self) -> list[ComparedMetric]:
        """The metrics whose real value disagrees with the simulation."""
        return [metric for metric in self.metrics if metric.is_outside]

    @property
    def why_undecided(self) -> str:
        """The reason why the trial shows neither agreement nor disagreement, or ""."""
        if self.row.get("machine_busy"):
            return "the machine was too busy"
        undecided = [] if self.differences else [it for it in self.metrics if it.is_outside is None]
        names: dict[str, list[str]] = {}
        for metric in undecided:
            lack = "no value" if None in (metric.real, metric.lowest) else "only a bound"
            names.setdefault(lack, []).append(METRICS[metric.column])
        return ", and ".join(f"{lack} for {' and '.join(own)}" for lack, own in names.items())

    @property
    def verdict(self) -> str:
        """One of `agrees`, `differs` and `undecided`."""
        if self.why_undecided:
            return "undecided"
        return "differs" if self.differences else "agrees"


def seeds_with_real_leader(scenario: Scenario, real: Record) -> list[int]:
    """Return the seeds to simulate, preferring those in which the same node leads as in `real`.

    Some faults name nodes by number. With any seed, the simulated trials would mix faults of the
    leader with faults of a follower, and their range would be so wide that anything agrees with it.
    The real trial's own seed is left out, because a prediction does not know the requests' times.
    """
    candidates, seeds = range(real.seed + 1, real.seed + 1 + MOST_SEEDS), []
    leaders = leaders_at(real, min(fault.at for fault in real.faults) - 1)
    if leaders and not all(fault.seeks_leader for fault in scenario.faults):
        same = (seed for seed in candidates if simulate_first_leader(scenario, seed) in leaders)
        seeds = list(islice(same, SIMULATED_SEEDS))
    return seeds if len(seeds) == SIMULATED_SEEDS else list(candidates[:SIMULATED_SEEDS])


def measure_trial(scenario: Scenario, record: Record) -> dict[str, Any]:
    """Return a trial's seed, its digest, and the compared metrics with what qualifies them."""
    metrics = measure_like_real_trial(scenario, record)
    flags = filter(is_needed_for_readings, metrics)
    compared = {column: metrics.get(column) for column in (*METRICS, *flags)}
    return {"seed": record.seed, "digest": record.digest(), **compared}


def judge_schedules(
    directory: Path, engine: Engine, *, wrong_timeouts: bool = False
) -> list[ScheduleVerdict]:
    """Simulate the schedule of each real trial in `directory`, and return the verdicts in order.

    The attempts that were repeated come last. With `wrong_timeouts`, each trial is also compared
    with the models of `WRONG_TIMEOUTS`. Raises TrialsFailed if a simulated trial raises an error.
    """
    results = Results(directory)
    manifest, rows = results.manifest(), list(results.ordered())
    current = {row["record"] for row in rows}
    rows += [row for row in read_disturbed_attempts(directory) if row["record"] not in current]
    records = [load_record(directory, row["record"]) for row in rows]
    models: dict[_Model, Scenario] = {}
    for number, (row, record) in enumerate(zip(rows, records)):
        right = scenario_as_real_trial_began(scenario_of_row(manifest, row), record)
        models[number, ""] = right
        for name, factor in WRONG_TIMEOUTS.items() if wrong_timeouts else ():
            if wrong := with_scaled_timeout(right, factor):
                models[number, name] = wrong
    simulated = _simulate_models(models, rows, records, engine)
    verdicts = []
    for number, (row, record) in enumerate(zip(rows, records)):
        # Measuring the record again keeps a stored trial comparable after a metric is corrected.
        metrics, scenario = measure(record), models[number, ""]
        readings = {column: read(metrics, column) for column in METRICS}
        columns = [column for column in METRICS if not _is_beyond_servers(readings[column])]
        tables = {
            name: compare_with_simulation(metrics, simulated[number, name], scenario, columns)
            for name in ("", *WRONG_TIMEOUTS)
            if (number, name) in models
        }
        table, real = tables.pop(""), {column: metrics.get(column) for column in columns}
        rejects = {name: any(it.is_outside for it in own) for name, own in tables.items()}
        details = (simulated[number, ""], real, rejects, row["record"] not in current)
        wrong_trials = {name: simulated[number, name] for name in tables}
        verdicts.append(ScheduleVerdict(row, table, scenario, *details, wrong_trials, readings))
    return verdicts


def _is_beyond_servers(real: Reading) -> bool:
    """Return whether real servers cannot show a metric, as Cassandra cannot show lost writes."""
    return real.position is None and Doubt.UNCHECKED_WRITES in real.doubts


def _simulate_models(
    models: Mapping[_Model, Scenario],
    rows: Sequence[Row],
    records: Sequence[Record],
    engine: Engine,
) -> dict[_Model, list[Row]]:
    """Return the trials of each model in the order of their seeds."""
    trials = [
        (model, seed)
        for model, scenario in models.items()
        for seed in seeds_with_real_leader(scenario, records[model[0]])
    ]
    jobs = [
        Job(key, with_fixed_length(models[model]), seed) for key, (model, seed) in enumerate(trials)
    ]
    simulated: dict[_Model, list[Row]] = {model: [] for model in models}
    for key, metrics, _ in engine.run(jobs, measure_trial):
        model, seed = trials[key]
        if isinstance(metrics, TrialFailure):
            label = rows[model[0]]["label"]
            raise TrialsFailed(
                f"{label} failed in the simulation with seed {seed}: {metrics.reason}"
            )
        simulated[model].append(metrics)
    return {model: sorted(own, key=itemgetter("seed")) for model, own in simulated.items()}


def count_verdicts(verdicts: Iterable[ScheduleVerdict]) -> Sequence[int]:
    """Return how many schedules agree, differ and are undecided."""
    found = [each.verdict for each in verdicts]
    return [found.count(verdict) for verdict in ("agrees", "differs", "undecided")]
