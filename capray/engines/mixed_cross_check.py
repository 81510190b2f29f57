"""Engine `mixed`: every trial whole in a Ray task, and some of them once more on the actors, to be
compared.

Decides: when the actors begin, and what two answers to one trial make.
May not know: sweeps, measures.

The engines agree to the byte, and every run tries whether they do: one trial of each policy runs
both ways, under one of its settings, which is drawn anew in each run, and others ride along
(`pick_cross_checked_jobs`, trial_jobs.py). If the two differ in anything, that trial has failed.

The answer comes first. The actors start once the first seed of everything has ended in tasks.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, Protocol

from capray.engines.actors.fleets import FleetRun
from capray.engines.tasks import TaskRun, iter_finished_jobs
from capray.engines.trial_jobs import Ending, Job, Outcome, Then, pick_cross_checked_jobs
from capray.errors import TrialFailure
from capray.record.record import Record

DIFFER: Final = "the same trial had two results, on the actors {} and in a task {}"


class HasFleets(Protocol):
    """What has the actors. They start when they are asked for."""

    @property
    def fleets(self) -> list[Any]: ...


class CrossCheckRun:
    """The run on the actors. It begins when `awaited`, the trials of the first answer, have ended."""

    def __init__(self, jobs: list[Job], awaited: set[int], actors: HasFleets, *how: Any) -> None:
        """`how`: the further arguments of a FleetRun."""
        self.jobs, self.awaited, self.actors, self.how = jobs, awaited, actors, how
        self.run: FleetRun | None = None

    def ask(self) -> list[Any]:
        """Keep the actors busy, once it is their turn. Returns the calls under way."""
        if self.run is None and self.jobs and not self.awaited:
            self.run = FleetRun(self.actors.fleets, self.jobs, *self.how)
        return self.run.ask() if self.run else []

    def take(self, call: Any) -> Iterator[Ending]:
        """The trials that ended with a call that has been answered."""
        assert self.run is not None
        return self.run.take(call)


def run_mixed(
    jobs: list[Job],
    fleets: HasFleets,
    in_flight: int,
    then: Then | None = None,
    known: set[str] | None = None,
    both: list[Job] | None = None,
) -> Iterator[Ending]:
    """Run every job; yield each as it ends, those that are compared once they have ended twice.
    `known`: policies of earlier jobs, of which none is compared again; it grows.
    `both`: those to compare, where they are chosen already."""
    known = set() if known is None else known
    both = pick_cross_checked_jobs(jobs, known) if both is None else both
    known |= {scenario.policy for _, scenario, _ in jobs}
    again = [(-1 - key, scenario, seed) for key, scenario, seed in both]
    in_two_ways: dict[int, Ending | None] = {key: None for key, _, _ in both}
    first = min((seed for _, _, seed in jobs), default=0)
    awaited = {key for key, _, seed in jobs if seed == first} - in_two_ways.keys()
    comparison = CrossCheckRun(again, awaited, fleets, in_flight, then)
    for key, outcome, rounds in iter_finished_jobs(TaskRun(jobs, 0, then), comparison):
        job = key if key >= 0 else -1 - key
        awaited.discard(job)
        if job not in in_two_ways:
            yield key, outcome, rounds
        elif (other := in_two_ways[job]) is None:
            in_two_ways[job] = key, outcome, rounds
        else:
            there, here = (other[1], outcome) if key >= 0 else (outcome, other[1])
            yield job, reconcile_outcomes(there, here), max(rounds, other[2])


def reconcile_outcomes(on_actors: Outcome, in_task: Outcome) -> Outcome:
    """What both ways gave; where they gave two things, a TrialFailure that says so."""
    failed_twice = isinstance(on_actors, TrialFailure) and isinstance(in_task, TrialFailure)
    if failed_twice or on_actors == in_task:
        return in_task
    return TrialFailure(DIFFER.format(_in_short(on_actors), _in_short(in_task)))


def _in_short(outcome: Outcome) -> str:
    """A record's digest, also that in a row; or why the trial failed."""
    if isinstance(outcome, Record):
        return outcome.digest()
    if isinstance(outcome, dict):
        return str(outcome.get("record"))
    return repr(outcome.reason[:160] if isinstance(outcome, TrialFailure) else outcome)
