"""Define what a sweep needs from its engine, and implement that for the simulated engines.

The implementation for real servers is in `addons/real_servers/sweep_engine.py`.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass

from capray.common.addon_hooks import AddonHook
from capray.ray_actors.engines.engine import REAL, Engine, EngineConfig
from capray.ray_actors.engines.ray_session import RaySession
from capray.ray_actors.jobs.trial_jobs import Job, JobResult, Site
from capray.sweep.grid import Sweep, ray_dashboard_actor_name
from capray.sweep.results_writer import ResultsWriter
from capray.sweep.running.driver_check import DriverCheck
from capray.sweep.running.progress import ProgressObserver
from capray.sweep.running.stages import Stage
from capray.sweep.running.trial_cost import warn_about_large_trials
from capray.sweep.running.trial_rows import make_row_builder
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.trials_file import stored_file
from capray.sweep.validity.sweep_reruns import SweepRerunner
from capray.sweep.validity.verification import TrialRerunner


@dataclass
class SweepEngine(ABC):
    """An engine that runs one sweep. `run_sweep` calls the methods in the order of this class.

    Attributes:
        sweep: The sweep, which the engine may adapt when it is created.
        fresh: Whether the stored results are about to be deleted.
        session: The engine's connection to Ray, if the engine uses one in this process.
    """

    sweep: Sweep
    config: EngineConfig
    results: ResultsWriter
    fresh: bool
    observer: ProgressObserver
    session: RaySession | None = None

    @abstractmethod
    def start(self, jobs: list[Job]) -> AbstractContextManager[object]:
        """Start the engine until the block ends. Raises InputError if it cannot run `jobs`."""

    @abstractmethod
    def make_rerunner(self) -> TrialRerunner:
        """Return the object that recomputes stored rows, so that a resumed sweep can verify them."""

    def set_aside_spoiled_trials(self, manifest: Manifest, index: dict[str, int]) -> None:
        """Remove the stored trials that must run again. A simulated trial is never spoiled."""

    @abstractmethod
    def forecast(self, jobs: list[Job], weights: Sequence[float] = ()) -> None:
        """Tell the user what `jobs` will cost. In a sample, each stands for its weight in trials."""

    @abstractmethod
    def run(self, stage: Stage, jobs: list[Job]) -> Iterator[tuple[JobResult, Site]]:
        """Run some jobs of `stage`, and yield each job's metrics or error with the place it ran."""


class SimulatedSweepEngine(SweepEngine):
    """Runs a sweep on the engine `local`, `tasks` or `actors`."""

    has_forecast = False

    @contextmanager
    def start(self, jobs: list[Job]) -> Iterator[None]:
        self.process_record = make_row_builder(self.sweep)
        self.driver_check = DriverCheck(self.sweep, self.process_record)
        title = ray_dashboard_actor_name(self.sweep)
        with Engine(self.config, title, self.observer.show_status) as self.engine:
            self.session = self.engine.session
            if self.fresh or not stored_file(self.results.trials_path).exists():
                self.engine.require_memory_for(jobs)
            yield

    def make_rerunner(self) -> TrialRerunner:
        return SweepRerunner(self.sweep, self.engine, self.observer)

    def forecast(self, jobs: list[Job], weights: Sequence[float] = ()) -> None:
        if not self.has_forecast:
            warn_about_large_trials([job.scenario for job in jobs], weights)
            self.has_forecast = True

    def run(self, stage: Stage, jobs: list[Job]) -> Iterator[tuple[JobResult, Site]]:
        results = self.engine.run_and_report_where_jobs_ran(jobs, self.process_record)
        return self.driver_check.confirm(stage.places, jobs, results, self.engine)


def find_sweep_engine(config: EngineConfig) -> type[SweepEngine]:
    """Return the class that runs sweeps on the engine that `config` names."""
    return AddonHook.REAL_ENGINE.load() if config.engine == REAL else SimulatedSweepEngine
