"""Rerun the stored trials of a sweep on the engine that the user has chosen."""

from collections.abc import Iterator, Sequence
from functools import partial

from capray.common.plain_data import Row
from capray.errors import invalid_value
from capray.ray_actors.engines.engine import Engine
from capray.ray_actors.jobs.job_ledger import JobLedger
from capray.ray_actors.jobs.trial_jobs import Job
from capray.scenario.scenario import Scenario
from capray.sweep.grid import (
    Point,
    Sweep,
    build_trial_scenario,
    coordinates,
    partition_duration_us,
    points,
    trial_key,
)
from capray.sweep.running.driver_check import DriverCheck
from capray.sweep.running.progress import ProgressObserver
from capray.sweep.running.trial_rows import make_row_builder, rerun_row, row_of_rerun
from capray.sweep.validity.verification import TrialRerunner


class SweepRerunner(TrialRerunner):
    """Knows the scenario of each row of a simulated sweep, and reruns rows on its engine."""

    def __init__(self, sweep: Sweep, engine: Engine, observer: ProgressObserver) -> None:
        super().__init__(partial(rerun_row, sweep))
        self.sweep = sweep
        self.process_record = make_row_builder(sweep)
        self.engine = engine
        self.observer = observer
        stored = points(sweep, every_spelling=True)
        self.points = {_without_seed(trial_key(point, 0)): point for point in stored}
        self.scenarios: dict[tuple[str, int], Scenario] = {}

    def _point_of(self, row: Row) -> Point:
        if (point := self.points.get(_without_seed(row["key"]))) is None:
            raise invalid_value("key", row["key"], "a trial of this sweep in trials.jsonl")
        return point

    def scenario_of(self, row: Row) -> Scenario:
        """Return the scenario of a stored row. Raises InputError if the sweep lacks that trial."""
        point = self._point_of(row)
        key = trial_key(point, 0), partition_duration_us(point, row["seed"])
        if key not in self.scenarios:
            self.scenarios[key] = build_trial_scenario(self.sweep, point, row["seed"])
        return self.scenarios[key]

    def rerun(self, rows: Sequence[Row]) -> Iterator[Row]:
        """Yield a new row for each of `rows`, as the engine finishes their trials."""
        jobs = [Job(number, self.scenario_of(row), row["seed"]) for number, row in enumerate(rows)]
        places = [[self._point_of(row)] for row in rows]
        results = self.engine.run_and_report_where_jobs_ran(jobs, self.process_record)
        results = DriverCheck(self.sweep, self.process_record).confirm(
            places, jobs, results, self.engine
        )
        ledger = JobLedger(jobs)
        for (number, outcome, _), site in results:
            ledger.enter_result(number)
            self.sites[rows[number]["key"]] = site
            _, scenario, seed = jobs[number]
            yield row_of_rerun(coordinates(self.sweep, places[number][0], scenario, seed), outcome)
        ledger.require_all_results()


def _without_seed(key: str) -> str:
    return key.rpartition("|")[0]
