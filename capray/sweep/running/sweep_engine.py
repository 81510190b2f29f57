"""Define the types of the engines that can run a sweep's trials.

`SweepEngine` is either an engine that simulates trials or a `RealServersEngine`, which runs them on
real database servers and comes from an add-on.
"""

from collections.abc import Iterator, Sequence
from typing import Protocol, Self

from capray.ray_actors.engines.engine import Engine
from capray.ray_actors.jobs.trial_jobs import Job, JobResult, Site, Then


class RealServersEngine(Protocol):
    """The methods that a sweep calls on the engine that `AddonHook.REAL_ENGINE` names."""

    def __enter__(self) -> Self: ...

    def __exit__(self, *_: object) -> None: ...

    def choose_jobs_to_repeat_on_actors(self, jobs: list[Job]) -> list[Job]: ...

    def describe_expected_duration(self, jobs: Sequence[Job]) -> str: ...

    def run_and_report_where_jobs_ran(
        self, jobs: list[Job], then: Then | None = None, on_actors: Sequence[Job] = ()
    ) -> Iterator[tuple[JobResult, Site]]: ...


SweepEngine = Engine | RealServersEngine
