"""Count a sweep's finished trials and estimate the remaining work, for the progress display.

A scenario alone says little about a trial's cost. A large cluster may send messages between all pairs
of nodes, or reject every request and cost less than a small one. Each seed also starts with the trials
that look largest, so such errors do not cancel. As soon as a point has a finished trial, its other
trials are therefore expected to need as many messages and operations.

On node actors, the trials advance side by side, and the engine measures their progress instead.
"""

from collections import Counter
from collections.abc import Iterable

from capray.common.plain_data import Row
from capray.ray_actors.jobs.trial_jobs import Job, Work, estimate_trial_cost
from capray.scenario.scenario import Scenario
from capray.sweep.running.progress import Progress, ProgressObserver
from capray.sweep.running.stages import Stage
from capray.sweep.running.stored_sweep import StoredSweep
from capray.sweep.running.trial_cost import estimate_cpu_s_from_counts


class ProgressTracker:
    """Sends a sweep's `Progress` to an observer, at the start of a stage and after each trial."""

    def __init__(self, stored: StoredSweep, observer: ProgressObserver) -> None:
        self.stored = stored
        self.observer = observer
        self.total = 0
        self.messages = 0
        self.work = WorkLeft()
        self.measured: Work | None = None  # The engine's own measure of the current stage.
        self.earlier_windows = 0.0  # The same measure of the earlier stages.

    def begin_stage(self, stage: Stage, jobs: list[Job]) -> None:
        """Add a stage, of which `jobs` will run."""
        self.total += sum(map(len, stage.places))
        if self.measured:
            self.earlier_windows += self.measured.done
            self.measured = Work()
        self._show(None)
        self.work.begin_stage(job.scenario for job in jobs)

    def count(self, job: Job, row: Row, measured: Work | None) -> None:
        """Count a result of `job`, whose `row` is empty if the trial has failed."""
        self.measured = measured
        self.work.finish(job.scenario, row)
        self.messages += row.get("messages") or 0
        self._show(row)

    def _show(self, newest: Row | None) -> None:
        done, total = self.work.done, self.work.total
        if self.measured:
            done = self.earlier_windows + self.measured.done
            total = self.earlier_windows + self.measured.total
        progress = Progress(
            len(self.stored.index),
            self.total,
            self.messages,
            newest,
            self.stored.failed,
            self.stored.reused,
            done,
            total,
        )
        self.observer.show(progress)


class WorkLeft:
    """The finished and the remaining work of a run, in the unit of `estimate_trial_cost`."""

    def __init__(self) -> None:
        self.done = 0.0
        # The cost and the CPU seconds of the same finished trials, which convert between the units.
        self.timed_cost = self.timed_cpu_s = 0.0
        self.begin_stage(())

    def begin_stage(self, scenarios: Iterable[Scenario]) -> None:
        """Start to track a new batch of trials, with one trial for each item of `scenarios`.

        All trials of one grid point must be given as the same `Scenario` object, because this class
        uses `id(scenario)` to recognize the point.
        """
        scenarios = list(scenarios)
        self.trials_left = Counter(map(id, scenarios))
        self.cpu_s_of_point: dict[int, float] = {}
        self.known_cpu_s = 0.0  # The remaining work of the points in `cpu_s_of_point`.
        self.known_cost = 0.0  # The same work, as its scenarios suggest.
        self.cost_left = sum(map(estimate_trial_cost, scenarios))

    def finish(self, scenario: Scenario, row: Row) -> None:
        """Count a finished trial, whose `row` is empty if the trial has failed."""
        point = id(scenario)
        cost = estimate_trial_cost(scenario)
        cpu_s = estimate_cpu_s_from_counts(row)
        if cpu_s and self.done:  # The progress line does not time the first trial.
            self.timed_cost += cost
            self.timed_cpu_s += cpu_s
        self.done += cost
        self.cost_left -= cost
        self.trials_left[point] -= 1
        if point in self.cpu_s_of_point:
            self.known_cpu_s -= self.cpu_s_of_point[point]
            self.known_cost -= cost
        elif cpu_s:
            self.cpu_s_of_point[point] = cpu_s
            self.known_cpu_s += cpu_s * self.trials_left[point]
            self.known_cost += cost * self.trials_left[point]

    @property
    def total(self) -> float:
        """The estimated total work: what has finished, plus what remains of the current batch."""
        total = self.done + self.cost_left
        if self.timed_cpu_s:
            total += self.known_cpu_s * self.timed_cost / self.timed_cpu_s - self.known_cost
        return total
