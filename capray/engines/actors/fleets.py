"""Start fleets of actors from the driver, and distribute trials over the fleets.

A fleet is one network actor with its node actors, and keeps about two CPUs busy, which it reserves
(`reservation.py`). Trials wait in one queue, ordered by cluster size and then by estimated cost.
The next trial goes to the fleet with the least work (longest-first list scheduling, Graham 1969).

A fleet holds only its share of the trials in flight and a few spare trials, and answers only when
the driver asks, which bounds the memory for records that have not been measured yet. A dead fleet
is replaced. If actors die repeatedly during one trial, that trial runs alone in a Ray task, and
fails if that task also dies repeatedly.
"""

from __future__ import annotations

import sys
import time
from collections import deque
from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import count
from typing import Any

import msgspec
import ray
from ray.exceptions import RayError, RayTaskError

from capray.engines.actors.network_actor import SUSPECT_AFTER_DEATHS, NetworkActor
from capray.engines.actors.reservation import release_cpus, reserve_cpus
from capray.engines.ray_cluster import actor_placement_options, machines
from capray.engines.tasks import TaskRun, drive_runs_and_yield_finished_jobs, first_line_of_error
from capray.engines.trial_jobs import (
    DEFAULT_IN_FLIGHT,
    Job,
    JobResult,
    JobTuple,
    Outcome,
    Site,
    Then,
    apply_postprocess,
    as_jobs,
    estimate_trial_cost,
)
from capray.errors import InputError, trial_failure
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.arrival_recorder import Prediction

# A network actor uses a little less than one CPU, and its node actors together a little more.
CPUS_PER_FLEET = 2
PENDING_CALLS = 2  # With this many calls pending, a fleet does not have to wait for the driver.
MOST_STARTS = 5  # The run fails if its fleets start this often each without finishing a trial.
# With fewer trials than this, starting another fleet costs more than it saves.
FEWEST_JOBS_PER_FLEET = 8
ACTOR_BYTES = 80_000_000  # A node actor's process was measured at 60 to 80 MB of private memory.
# A fleet holds at most this many trials with a prediction. Each of their turns has so much work
# that a few trials keep the fleet busy, and more trials would only take more memory.
MOST_PREDICTED = 8
FEWEST_ACTORS = 10  # A fleet may always have this many node actors, whatever memory Ray reports.

_sweep_numbers = count(1)
_record_decoder = msgspec.msgpack.Decoder(Record)


class Fleet:
    """The Ray driver's handle on a group of actors that run trials together.

    One actor simulates the network, and the other actors host the database's nodes.
    """

    def __init__(
        self,
        nodes_per_actor: int = 1,
        placement: str = "pack",
        title: str = "",
        machine: str = "",
        ray_calls: bool = False,
    ) -> None:
        """Start a network actor and reserve CPUs on the Ray node whose id is `machine`.

        If `machine` is empty, Ray chooses the machine and no CPU is reserved. The other arguments
        are those of `NetworkActor`.
        """
        self.nodes_per_actor = nodes_per_actor
        self.placement = placement
        self.title = title
        self.machine = machine
        self.ray_calls = ray_calls
        self.reservation: Any = None  # The placement group, if the fleet has one.
        self.restarts = 0
        self.unfinished: dict[int, Job] = {}
        self.unsent: list[Job] = []  # The jobs that are assigned but not sent yet.
        self.predictions: dict[int, Prediction] = {}  # The predicted arrivals by job key.
        self.calls: deque[Any] = deque()
        self.network = self._start_network_actor()

    def _start_network_actor(self) -> Any:
        title = self.title
        if title and self.restarts:
            title += f" start {self.restarts + 1}"
        options: dict[str, Any] = {"name": title.replace("{}", "network")} if title else {}
        if self.machine:
            self.reservation = reserve_cpus(self.machine, CPUS_PER_FLEET)
            options |= actor_placement_options(self.machine, self.reservation)
        return (
            ray.remote(NetworkActor)
            .options(num_cpus=0, **options)
            .remote(self.nodes_per_actor, self.placement, title, self.ray_calls)
        )

    def estimated_load(self) -> float:
        """Return the estimated CPU cost of the unfinished trials on this group of actors."""
        return sum(estimate_trial_cost(scenario) for _, scenario, _ in self.unfinished.values())

    def assign(self, job: JobTuple, prediction: Prediction | None = None) -> None:
        """Add `job` to the jobs that `submit_waiting_jobs` will send to this fleet's actors."""
        named = Job(*job)
        self.unfinished[named.key] = named
        self.unsent.append(named)
        if prediction:
            self.predictions[named.key] = prediction

    def submit_waiting_jobs(self, in_flight: int) -> None:
        """Send the newly assigned jobs to the network actor, and request more results.

        While jobs are unfinished, more than one Ray call is kept pending, so that the actor never
        waits for the Ray driver.
        """
        while self.unfinished and len(self.calls) < PENDING_CALLS:
            known = self.predictions
            predictions = {job.key: known[job.key] for job in self.unsent if job.key in known}
            self.calls.append(
                self.network.run_jobs_until_one_finishes.remote(self.unsent, in_flight, predictions)
            )
            self.unsent = []

    def restart(self) -> list[Job]:
        """Replace the dead or unreachable network actor, and return its unfinished jobs."""
        lost = list(self.unfinished.values())
        self.unfinished = {}
        self.unsent = []
        self.predictions = {}
        self.calls = deque()
        self.restarts += 1
        self.close()
        if self.machine and self.machine not in {node["NodeID"] for node in machines()}:
            self.machine = choose_machines_for_fleets(1)[0]
        self.network = self._start_network_actor()
        return lost

    def run(
        self, jobs: Iterable[JobTuple], in_flight: int = DEFAULT_IN_FLIGHT
    ) -> Iterator[JobResult]:
        """Run all `jobs` on this group of actors, and yield each result when it is ready."""
        return drive_runs_and_yield_finished_jobs(FleetRun([self], jobs, in_flight))

    def close(self) -> None:
        """Stop the network actor and its node actors, and release their reserved CPUs."""
        self.calls.clear()  # A pending call would fail, which a run would take for a death.
        if ray.is_initialized():
            ray.kill(self.network)
        release_cpus(self.reservation)
        self.reservation = None


class Fleets:
    """All groups of actors (fleets) of an engine, which are reused until `close` stops them."""

    def __init__(
        self,
        number: int = 0,
        nodes_per_actor: int = 1,
        placement: str = "pack",
        title: str = "",
        ray_calls: bool = False,
    ) -> None:
        """Plan `number` groups of actors, or as many as the CPUs allow if `number` is 0."""
        self.number = number
        self.nodes_per_actor = nodes_per_actor
        self.placement = placement
        self.title = title
        self.ray_calls = ray_calls

    def limit_actors_to_jobs_and_memory(self, jobs: list[Job], memory_share: float = 0.5) -> None:
        """Reduce the planned number of actors to what `jobs` need and what fits into memory.

        The default engine (`mixed`) calls this method, so that it does not start hundreds of
        processes unasked. If the user has chosen the number of actor groups (`--fleets`), that
        number is kept. The actors may use the fraction `memory_share` of Ray's memory.
        """
        hosts = max(scenario.hosts for _, scenario, _ in jobs)
        memory = sum(float(node["Resources"].get("memory", 0)) for node in machines())
        most_actors = max(FEWEST_ACTORS, int(memory * memory_share / ACTOR_BYTES))
        if hosts > self.nodes_per_actor * most_actors:
            self.nodes_per_actor = -(-hosts // most_actors)
            note = f"{hosts} node actors do not fit into memory, so each actor hosts up to"
            note += f" {self.nodes_per_actor} nodes."
            print(f"capray: note: {note}", file=sys.stderr, flush=True)
        actors_per_fleet = -(-hosts // self.nodes_per_actor)
        if not self.number:
            limit_by_cpus = len(choose_machines_for_fleets())
            limit_by_memory = most_actors // actors_per_fleet
            limit_by_jobs = -(-len(jobs) // FEWEST_JOBS_PER_FLEET)
            self.number = min(limit_by_cpus, limit_by_memory, limit_by_jobs)

    @cached_property
    def fleets(self) -> list[Fleet]:
        """Return the groups of actors, starting their network actors on first use."""
        machine_ids = choose_machines_for_fleets(self.number)
        title = self.title
        sweep_number = next(_sweep_numbers)
        if title:
            # Ray may not have released the actor names of this process's previous sweep yet.
            title += " {}" + (f" sweep {sweep_number}" if sweep_number > 1 else "")
        needs_numbers = title and len(machine_ids) > 1
        titles = [f"{title} fleet {i}" if needs_numbers else title for i in range(len(machine_ids))]
        return [
            Fleet(self.nodes_per_actor, self.placement, fleet_title, machine, self.ray_calls)
            for fleet_title, machine in zip(titles, machine_ids)
        ]

    def run(
        self,
        jobs: Iterable[JobTuple],
        in_flight: int = DEFAULT_IN_FLIGHT,
        then: Then | None = None,
        sites: dict[int, Site] | None = None,
    ) -> Iterator[JobResult]:
        """Run all `jobs`, and yield their results in the order in which they finish.

        The arguments are those of `FleetRun`. Raises InputError if the actors keep dying.
        """
        return drive_runs_and_yield_finished_jobs(
            FleetRun(self.fleets, jobs, in_flight, then, sites)
        )

    def close(self) -> None:
        """Stop all network actors and node actors that have been started."""
        for fleet in vars(self).pop("fleets", ()):
            fleet.close()


def choose_machines_for_fleets(number: int = 0) -> list[str]:
    """Choose a machine for each of `number` groups of actors (fleets), and return their Ray ids.

    Each fleet goes to the machine with the most CPUs per fleet. If `number` is 0, there is one
    fleet for every two CPUs of a machine (see `CPUS_PER_FLEET`), and at least one fleet.
    """
    cpus = {
        str(machine["NodeID"]): float(machine["Resources"].get("CPU", 0)) for machine in machines()
    }
    number = number or max(1, sum(int(count // CPUS_PER_FLEET) for count in cpus.values()))
    fleet_counts = dict.fromkeys(cpus, 0)
    machine_ids = []
    for _ in range(number):
        chosen = max(
            cpus, key=lambda machine: cpus[machine] / (fleet_counts[machine] + 1), default=""
        )
        if chosen:
            fleet_counts[chosen] += 1
        machine_ids.append(chosen)
    return machine_ids


class FleetRun:
    """A queue of trials that are distributed over groups of actors (fleets).

    `drive_runs_and_yield_finished_jobs` alternately submits waiting jobs and collects results.
    """

    def __init__(
        self,
        fleets: list[Fleet],
        jobs: Iterable[JobTuple],
        in_flight: int = DEFAULT_IN_FLIGHT,
        then: Then | None = None,
        sites: dict[int, Site] | None = None,
        predictions: dict[int, Prediction] | None = None,
    ) -> None:
        """Queue the trials `jobs` for the groups of actors in `fleets`.

        The groups share the limit of `in_flight` concurrent trials, but each may run at least one.
        The Ray driver applies the function `then` to each trial's record, and stores in `sites`
        where the trial ran. `predictions` maps a job's key to the message arrivals from an earlier
        run of the same trial, with which the actors need to synchronize less often.
        """
        self.fleets = fleets
        self.predictions = predictions or {}
        # Trials without a prediction go first, because they need by far the most turns. Larger
        # clusters go next, because a fleet can add node actors only while it runs no trial.
        self.waiting = deque(
            sorted(
                as_jobs(jobs),
                key=lambda job: (
                    job.key in self.predictions,
                    -job.scenario.hosts,
                    -estimate_trial_cost(job.scenario),
                    job.key,
                ),
            )
        )
        self.in_flight_per_fleet = max(1, in_flight // len(fleets))
        self.then = then
        self.sites = sites
        self.job_deaths: dict[int, int] = {}
        self.fleet_deaths = 0  # The deaths of fleets since a trial last finished.
        self.suspect_tasks = TaskRun([], 1, then, sites)

    def submit_waiting_jobs(self) -> list[Any]:
        """Assign waiting jobs to the least loaded actors, and return the pending Ray calls."""
        # A fleet gets a few spare jobs, so that it can continue without waiting for the driver.
        most_jobs = self.in_flight_per_fleet + self.in_flight_per_fleet // 8 + 1
        while self.waiting:
            with_room = [
                fleet
                for fleet in self.fleets
                if len(fleet.unfinished) < most_jobs and len(fleet.predictions) < MOST_PREDICTED
            ]
            if not with_room:
                break
            job = self.waiting.popleft()
            min(with_room, key=Fleet.estimated_load).assign(job, self.predictions.get(job.key))
        for fleet in self.fleets:
            fleet.submit_waiting_jobs(self.in_flight_per_fleet)
        oldest_calls = [fleet.calls[0] for fleet in self.fleets if fleet.calls]
        return oldest_calls + self.suspect_tasks.submit_waiting_jobs()

    def collect_finished_trials(self, call: Any) -> Iterator[JobResult]:
        """Yield the trials that the completed Ray call `call` has finished.

        Raises InputError if the actors keep dying.
        """
        if call in self.suspect_tasks.running:
            yield from self.suspect_tasks.collect_finished_trials(call)
            return
        fleet = next(fleet for fleet in self.fleets if fleet.calls and fleet.calls[0] == call)
        try:
            results = ray.get(fleet.calls.popleft())
        except RayTaskError:
            raise  # The actor's code raised an exception, so a restart would not help.
        except RayError as error:
            self._restart_fleet(fleet, error)
            return
        for result in results:
            job = fleet.unfinished.pop(result.key, None)
            fleet.predictions.pop(result.key, None)
            self.predictions.pop(result.key, None)
            if job is not None and result.given_back:
                self.suspect_tasks.waiting.append(job)
            elif job is not None:
                self.fleet_deaths = 0
                if self.sites is not None:
                    nodes_per_actor = min(fleet.nodes_per_actor, job.scenario.hosts)
                    machine_ids = frozenset(result.machines)
                    self.sites[job.key] = Site(
                        "actors", machine_ids, nodes_per_actor, result.predicted
                    )
                outcome = self._decode_outcome(job.scenario, result.record, result.error)
                yield JobResult(job.key, outcome, result.rounds)

    def _decode_outcome(self, scenario: Scenario, record: bytes, failure: str) -> Outcome:
        if failure:
            return trial_failure(failure)
        return apply_postprocess(scenario, _record_decoder.decode(record), self.then)

    def _restart_fleet(self, fleet: Fleet, error: RayError) -> None:
        """Replace a group of actors that has died, and queue its unfinished jobs again."""
        self.fleet_deaths += 1
        if self.fleet_deaths >= MOST_STARTS * len(self.fleets):
            raise InputError(
                f"engine: The Ray actors keep dying ({first_line_of_error(error)}). "
                "The finished trials are kept, and the same command resumes the sweep."
            )
        time.sleep(0.1 * self.fleet_deaths)
        for job in fleet.restart():
            self.job_deaths[job.key] = self.job_deaths.get(job.key, 0) + 1
            if self.job_deaths[job.key] >= SUSPECT_AFTER_DEATHS:
                self.suspect_tasks.waiting.append(job)
            else:
                self.waiting.appendleft(job)
