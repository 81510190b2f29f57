"""Run the trials of a sweep on real servers."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from msgspec.structs import replace

from capray.addons.real_servers.engine import RealEngine
from capray.addons.real_servers.installation import with_installed_release
from capray.common.plain_data import Row
from capray.errors import invalid_value, print_note
from capray.ray_actors.jobs.trial_jobs import Job, JobResult, Site
from capray.record.stored_records import load_record, store_disturbed_attempts
from capray.sweep.grid import build_trial_scenario, coordinates
from capray.sweep.running.stages import Stage
from capray.sweep.running.sweep_engine import SweepEngine
from capray.sweep.running.trial_rows import make_row_builder, point_of_row
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.migration.resuming import keep_fixed_length_of_real_trials
from capray.sweep.storage.rows import LazyRows
from capray.sweep.validity.verification import TrialRerunner


@dataclass
class RealSweepEngine(SweepEngine):
    """Runs a sweep on the engine `real`."""

    def __post_init__(self) -> None:
        """Make the sweep's configurations name the releases of the installed servers."""
        if self.sweep.study:
            raise invalid_value("study", self.sweep.study, "a simulated engine")
        if not self.fresh:
            self.sweep = keep_fixed_length_of_real_trials(self.sweep, self.results.path)
        variants = [
            replace(it, settings=with_installed_release(it.policy, it.settings, self.config))
            for it in self.sweep.variants
        ]
        self.sweep = replace(self.sweep, variants=variants)

    @contextmanager
    def start(self, jobs: list[Job]) -> Iterator[None]:
        directory, show_status = self.results.path, self.observer.show_status
        self.engine = RealEngine(
            self.config, directory, jobs, show_status, self.sweep.until_settled
        )
        yield  # Each batch of trials starts and stops its own servers.

    def make_rerunner(self) -> TrialRerunner:
        return TrialRerunner(self._measure_again)

    def _measure_again(self, row: Row) -> Row:
        """Recompute a row from the trial's stored record, because no real trial can be replayed."""
        point = point_of_row(self.sweep, row)
        scenario = build_trial_scenario(self.sweep, point, row["seed"])
        record = load_record(self.results.path, row["record"])
        measured = make_row_builder(self.sweep)(scenario, record)
        return {**coordinates(self.sweep, point, scenario, row["seed"]), **measured}

    def set_aside_spoiled_trials(self, manifest: Manifest, index: dict[str, int]) -> None:
        """Move the trials that ran on an overloaded machine to disturbed.jsonl.

        This happens only when a completed sweep is started again.
        """
        results = self.results
        rows = LazyRows(results.trials_path, index) if results.complete() else ()
        if busy := [row for row in rows if row.get("machine_busy")]:
            store_disturbed_attempts(results.path, busy)
            results.write_manifest(manifest)  # The sweep is incomplete again.
            results.remove_rows(index, [row["key"] for row in busy])

    def forecast(self, jobs: list[Job], weights: Sequence[float] = ()) -> None:
        if not weights:  # A sample would not show how the trials fit into batches.
            print_note(self.engine.describe_expected_duration(jobs))

    def run(self, stage: Stage, jobs: list[Job]) -> Iterator[tuple[JobResult, Site]]:
        return self.engine.run(jobs, make_row_builder(self.sweep))
