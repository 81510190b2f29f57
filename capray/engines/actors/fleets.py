"""Fleets of actors side by side, from the driver: each a network actor and its node actors.

Decides: how many fleets there are and on which machines, which fleet is given which trial, what is
run again when a process dies, and when a trial is given up.
May not know: windows, messages, measures.
- Trials wait in one queue, the largest clusters and the costliest first. The fleet with the least to
  do is given the next (list scheduling, longest first: Graham 1969).
- A fleet holds no more than its share of the trials in flight and answers when the driver asks, so
  that what has ended and is not yet measured stays bounded.
- A trial that processes died under again and again is run by itself, in a task: if that dies too, the
  trial has failed.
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

from capray.engines.actors.network_actor import SUSPECT, NetworkActor
from capray.engines.actors.reservation import release_cpus, reserve_cpus
from capray.engines.ray_cluster import actor_options, machines
from capray.engines.tasks import TaskRun, first_line, iter_finished_jobs
from capray.engines.trial_jobs import (
    DEFAULT_IN_FLIGHT,
    Ending,
    Job,
    Outcome,
    Site,
    Then,
    apply_postprocess,
    estimate_trial_cost,
)
from capray.errors import InputError, TrialFailure
from capray.record.record import Record
from capray.scenario.scenario import Scenario

# what one fleet keeps busy: its network actor a little less than one, its node actors together a
# little more
CPUS_A_FLEET = 2
CALLS = 2  # asked of a fleet at once, so that it need not wait for the driver
STARTS = 5  # of a fleet, without any trial ending in between
JOBS_A_FLEET = 8  # With fewer trials than this, starting another fleet costs more than it saves.
ACTOR_BYTES = 80_000_000  # A node actor's process was measured at 60 to 80 MB of private memory.
FEWEST_ACTORS = 10  # A fleet may always have this many node actors, whatever memory Ray reports.

_opened = count(1)
_record_decoder = msgspec.msgpack.Decoder(Record)


class Fleet:
    """One network actor and its node actors, from the driver's side."""

    def __init__(
        self,
        nodes_per_actor: int = 1,
        placement: str = "pack",
        title: str = "",
        machine: str = "",
        ray_calls: bool = False,
    ) -> None:
        """`machine`: the Ray id of the machine to start on; empty: wherever Ray likes."""
        self.nodes_per_actor = nodes_per_actor
        self.placement = placement
        self.title = title
        self.machine = machine
        self.ray_calls = ray_calls
        self.reservation: Any = None  # The placement group, if the fleet has one.
        self.restarts = 0
        self.given: dict[int, Job] = {}
        self.fresh: list[Job] = []  # given, but not yet sent
        self.calls: deque[Any] = deque()
        self.network = self._start()

    def _start(self) -> Any:
        title = self.title + (f" start {self.restarts + 1}" if self.restarts and self.title else "")
        options: dict[str, Any] = {"name": title.replace("{}", "network")} if title else {}
        if self.machine:
            self.reservation = reserve_cpus(self.machine, CPUS_A_FLEET)
            options |= actor_options(self.machine, self.reservation)
        return (
            ray.remote(NetworkActor)
            .options(num_cpus=0, **options)
            .remote(self.nodes_per_actor, self.placement, title, self.ray_calls)
        )

    def load(self) -> float:
        """What it still has to do."""
        return sum(estimate_trial_cost(scenario) for _, scenario, _ in self.given.values())

    def take(self, job: Job) -> None:
        """It is this fleet's to run."""
        self.given[job[0]] = job
        self.fresh.append(job)

    def ask(self, in_flight: int) -> None:
        """Send what is new, and keep CALLS calls under way as long as there is anything to do."""
        while self.given and len(self.calls) < CALLS:
            self.calls.append(self.network.work.remote(self.fresh, in_flight))
            self.fresh = []

    def restart(self) -> list[Job]:
        """Its network actor is dead or out of reach: another one takes its place. Returns what it
        had been given."""
        lost = list(self.given.values())
        self.given, self.fresh, self.calls = {}, [], deque()
        self.restarts += 1
        self.close()
        if self.machine not in {node["NodeID"] for node in machines()}:
            self.machine = place_fleets(1)[0]
        self.network = self._start()
        return lost

    def run(self, jobs: Iterable[Job], in_flight: int = DEFAULT_IN_FLIGHT) -> Iterator[Ending]:
        """Run every job on this fleet alone."""
        return iter_finished_jobs(FleetRun([self], jobs, in_flight))

    def close(self) -> None:
        """End the actors."""
        if ray.is_initialized():
            ray.kill(self.network)
        release_cpus(self.reservation)
        self.reservation = None


class Fleets:
    """Several fleets side by side, over the cluster's machines by their processors. Serves any
    number of runs; `close` ends the actors."""

    def __init__(
        self,
        number: int = 0,
        nodes_per_actor: int = 1,
        placement: str = "pack",
        title: str = "",
        ray_calls: bool = False,
    ) -> None:
        """`number` 0: as many as the cluster's processors allow."""
        self.asked = number, nodes_per_actor, placement, title
        self.ray_calls = ray_calls

    def fit_to(self, jobs: list[Job]) -> None:
        """Limit the actors that will start to what `jobs` need and to what fits into memory.

        The engine `mixed` calls this, because its user did not ask for hundreds of processes.
        """
        number, nodes_per_actor, placement, title = self.asked
        hosts = max(scenario.hosts for _, scenario, _ in jobs)
        memory = sum(float(node["Resources"].get("memory", 0)) for node in machines())
        most_actors = max(FEWEST_ACTORS, int(memory / 2 / ACTOR_BYTES))
        if hosts > nodes_per_actor * most_actors:
            nodes_per_actor = -(-hosts // most_actors)
            note = f"{hosts} node actors do not fit into memory, so each actor hosts up to"
            print(f"capray: note: {note} {nodes_per_actor} nodes.", file=sys.stderr, flush=True)
        fitting = most_actors // -(-hosts // nodes_per_actor)
        number = number or min(len(place_fleets()), fitting, -(-len(jobs) // JOBS_A_FLEET))
        self.asked = number, nodes_per_actor, placement, title

    @cached_property
    def fleets(self) -> list[Fleet]:
        """Its fleets, whose actors start when they are first asked for."""
        number, nodes_per_actor, placement, title = self.asked
        places, turn = place_fleets(number), next(_opened)
        if title:
            # the names of an earlier sweep of this process may not be free yet
            title += " {}" + (f" sweep {turn}" if turn > 1 else "")
        several = title and len(places) > 1
        titles = [f"{title} fleet {i}" if several else title for i in range(len(places))]
        return [
            Fleet(nodes_per_actor, placement, fleet_title, machine, self.ray_calls)
            for fleet_title, machine in zip(titles, places)
        ]

    def run(
        self,
        jobs: Iterable[Job],
        in_flight: int = DEFAULT_IN_FLIGHT,
        then: Then | None = None,
        sites: dict[int, Site] | None = None,
    ) -> Iterator[Ending]:
        """Run every job; yield (key, outcome, rounds) as each ends, in no fixed order. Raises
        InputError where the actors do not stay alive."""
        return iter_finished_jobs(FleetRun(self.fleets, jobs, in_flight, then, sites))

    def close(self) -> None:
        """End the actors."""
        for fleet in vars(self).pop("fleets", ()):
            fleet.close()


def place_fleets(number: int = 0) -> list[str]:
    """The machine (its Ray id) of each fleet: one for each CPUS_A_FLEET processors of a machine, at
    least one in all; or so many as asked, each where most processors are left for it."""
    processors = {
        str(machine["NodeID"]): float(machine["Resources"].get("CPU", 0)) for machine in machines()
    }
    number = number or max(1, sum(int(count // CPUS_A_FLEET) for count in processors.values()))
    fleets = dict.fromkeys(processors, 0)
    out = []
    for _ in range(number):
        where = max(
            processors, key=lambda machine: processors[machine] / (fleets[machine] + 1), default=""
        )
        if where:
            fleets[where] += 1
        out.append(where)
    return out


class FleetRun:
    """Jobs on some fleets."""

    def __init__(
        self,
        fleets: list[Fleet],
        jobs: Iterable[Job],
        in_flight: int = DEFAULT_IN_FLIGHT,
        then: Then | None = None,
        sites: dict[int, Site] | None = None,
    ) -> None:
        """At most `in_flight` at once, over all fleets; `then` is applied to each record here."""
        self.fleets = fleets
        # clusters of one size together, the largest first, of each size the costliest
        priority = lambda job: (-job[1].hosts, -estimate_trial_cost(job[1]), job[0])
        self.waiting = deque(sorted(jobs, key=priority))
        self.share = max(1, in_flight // len(fleets))
        self.then = then
        self.sites = sites
        self.deaths: dict[int, int] = {}
        self.failures = 0  # of fleets, since a trial last ended
        self.alone = TaskRun([], 1, then, sites)

    def ask(self) -> list[Any]:
        """Give each next trial to the fleet with the least to do that still has room. Returns the
        calls under way."""
        # a few more than it may run at once: it goes on without asking
        ahead = self.share + self.share // 8 + 1
        while self.waiting:
            roomy = [fleet for fleet in self.fleets if len(fleet.given) < ahead]
            if not roomy:
                break
            min(roomy, key=Fleet.load).take(self.waiting.popleft())
        for fleet in self.fleets:
            fleet.ask(self.share)
        return [fleet.calls[0] for fleet in self.fleets if fleet.calls] + self.alone.ask()

    def take(self, call: Any) -> Iterator[Ending]:
        """The trials that have ended. Raises InputError where the actors do not stay alive."""
        if call in self.alone.running:
            yield from self.alone.take(call)
            return
        fleet = next(fleet for fleet in self.fleets if fleet.calls and fleet.calls[0] == call)
        try:
            answer = ray.get(fleet.calls.popleft())
        except RayTaskError:
            raise  # ours, not a machine's
        except RayError as error:
            self._replace(fleet, error)
            return
        for key, record, text, rounds, given_back, used_machines in answer:
            job = fleet.given.pop(key, None)
            if job is not None and given_back:
                self.alone.waiting.append(job)
            elif job is not None:
                self.failures = 0
                if self.sites is not None:
                    self.sites[key] = Site("actors", frozenset(used_machines))
                yield key, self._outcome(job[1], record, text), rounds

    def _outcome(self, scenario: Scenario, record: bytes, failure: str) -> Outcome:
        if failure:
            return TrialFailure(failure)
        return apply_postprocess(scenario, _record_decoder.decode(record), self.then)

    def _replace(self, fleet: Fleet, error: RayError) -> None:
        """A fleet is dead: start it anew, and run again what it had been given."""
        self.failures += 1
        if self.failures >= STARTS * len(self.fleets):
            raise InputError(
                f"engine: The Ray actors keep dying ({first_line(error)}). The finished trials are "
                "kept, and the same command resumes the sweep."
            )
        time.sleep(0.1 * self.failures)
        for job in fleet.restart():
            self.deaths[job[0]] = self.deaths.get(job[0], 0) + 1
            if self.deaths[job[0]] >= SUSPECT:
                self.alone.waiting.append(job)
            else:
                self.waiting.appendleft(job)
