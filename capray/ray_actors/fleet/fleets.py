"""Request as many fleets of actors as a run can use, and let Ray place them.

A fleet is one network actor with its node actors (`fleet_handle.py`). `Fleets` decides only how many
fleets to request, and decides again whenever the work or the cluster changes. `reservation.py`
computes the resources of each fleet, and `fleet_run.py` distributes the trials.
"""

import secrets
import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing
from itertools import count
from math import ceil

from capray.errors import InputError, print_note
from capray.ray_actors.cluster.cluster_state import (
    ClusterState,
    Machine,
    read_cluster,
    read_reserved_cpus,
)
from capray.ray_actors.cluster.placement import machine_of_calling_worker
from capray.ray_actors.cluster.ray_cluster import cluster_can_grow
from capray.ray_actors.fleet.cpu_demand import CpuDemand
from capray.ray_actors.fleet.fleet_handle import FleetHandle
from capray.ray_actors.fleet.fleet_run import Demand, FleetRun
from capray.ray_actors.fleet.reservation import (
    CPUS_PER_FLEET,
    Reservation,
    bytes_per_actor,
    format_memory,
    plan_reservation,
)
from capray.ray_actors.jobs.driver_loop import drive_runs_and_yield_finished_jobs
from capray.ray_actors.jobs.trial_jobs import (
    DEFAULT_IN_FLIGHT,
    Job,
    JobResult,
    JobTuple,
    RecordProcessor,
    Site,
)

# With fewer trials than this, starting another fleet costs more than it saves.
FEWEST_JOBS_PER_FLEET = 8
FLEETS_FOR_EMPTY_CLUSTER = 4  # The most fleets that are requested from a cluster without CPUs.
# A fleet without trials keeps its CPUs this long, because the engine's next run may reuse it.
IDLE_S = 10.0


class Fleet(FleetHandle):
    """A single fleet of actors, which can also run a list of trials by itself."""

    def run(
        self, jobs: Iterable[JobTuple], in_flight: int = DEFAULT_IN_FLIGHT
    ) -> Iterator[JobResult]:
        """Run all `jobs` on this fleet, and yield each result when it is ready."""
        return drive_runs_and_yield_finished_jobs(FleetRun([self], jobs, in_flight))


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
        """Create an empty pool that starts up to `number` fleets when trials need them.

        If `number` is 0, the amount of work and the size of the cluster decide how many fleets
        start.
        """
        self.number = number
        self.nodes_per_actor = nodes_per_actor
        self.placement = placement
        self.title = title
        self.ray_calls = ray_calls
        self.members: list[FleetHandle] = []  # The fleets that are running or requested.
        self.hosts = 0  # The size of the largest trial for which the members have memory.
        self.fleet_numbers = count()
        # Names must be unique in a Ray namespace, which several sweeps can share.
        self.sweep_id = secrets.token_hex(3)
        self.has_reported_shortage = False
        self.cpu_demand = CpuDemand()
        self.latest_run: FleetRun | None = None

    def run(
        self,
        jobs: Iterable[JobTuple],
        in_flight: int = DEFAULT_IN_FLIGHT,
        process_record: RecordProcessor | None = None,
        sites: dict[int, Site] | None = None,
        show_status: Callable[[str], None] | None = None,
    ) -> Generator[JobResult]:
        """Run all `jobs`, and yield their results in the order in which they finish.

        See `FleetRun` for the arguments. Raises InputError if no fleet fits into memory, if a
        machine has other code, or if the actors keep dying.
        """
        with closing(FleetRun(self, jobs, in_flight, process_record, sites)) as run:
            self.latest_run = run
            yield from drive_runs_and_yield_finished_jobs(run, show_status=show_status)

    def close(self) -> None:
        """Stop all actors, and withdraw the requests that Ray has not granted yet."""
        self._remove(self.members)

    def resize(self, demand: Demand) -> list[Job]:
        """Request and stop fleets to match `demand`, and return the jobs of the stopped fleets."""
        cluster = read_cluster()
        if demand.hosts > self.hosts:
            self._remove(fleet for fleet in self.members if fleet.reservation)
            self.hosts = demand.hosts
        lost: list[Job] = []
        granted = [fleet for fleet in self.members if not fleet.is_pending]
        while demand.has_tasks and sum(fleet.cpus for fleet in granted) >= max(1, cluster.cpus):
            lost += self._remove([granted.pop()])  # The task needs the last CPU.
        if demand.waiting:
            self._request(self._plan_further_fleets(demand, cluster, granted))
        elif not lost:
            now = time.monotonic()
            self._remove(
                fleet
                for fleet in self.members
                if not fleet.takes_jobs or (not fleet.unfinished and now > fleet.last_busy + IDLE_S)
            )
        # While a task runs, the fleets request only the CPUs that the cluster already has.
        asks_for_machines = not demand.has_tasks and cluster_can_grow()
        self.cpu_demand.follow(self.members if asks_for_machines else [], cluster)
        return lost

    def stop_spreading(self, reason: str) -> list[Job]:
        """Stop all fleets, and return their unfinished jobs.

        From now on, each new fleet stays on one machine. `reason` names the machines that cannot
        reach each other. Raises InputError if no machine can hold a whole fleet.
        """
        self.placement = "pack"
        try:
            self.plan_fleet(self.hosts, read_cluster())
        except InputError:
            raise InputError(
                f"engine: {reason}, and no machine has the memory for a whole fleet of actors. "
                "Repair the link, or use a larger --nodes-per-actor or --engine tasks. The finished "
                "trials are kept."
            ) from None
        print_note(
            f"{reason}, so each fleet of actors now stays on one machine (--placement pack)."
        )
        return self._remove(self.members)

    def plan_fleet(self, hosts: int, cluster: ClusterState, most_cpus: int = 1) -> Reservation:
        """Return the reservation of one fleet for trials of `hosts` simulated machines.

        Raises InputError if the cluster has machines with CPUs, but they cannot hold the fleet.
        """
        machines = list(cluster.machines.values())
        node_actors = ceil(hosts / self.nodes_per_actor)
        if planned := plan_reservation(node_actors, self.placement, machines, most_cpus):
            return planned
        actors = node_actors + 1
        sizes = [machine.memory_bytes for machine in machines]
        offer = f"the largest machine offers {format_memory(max(sizes))}"
        spread = "--placement spread on several machines"
        if self.placement == "spread":
            offer = f"that cannot be divided among the machines' {format_memory(sum(sizes))}"
            spread = "--placement spread on more machines"
        remedies = spread
        for shared in range(self.nodes_per_actor + 1, hosts + 1):
            if plan_reservation(ceil(hosts / shared), self.placement, machines, most_cpus):
                remedies = f"--nodes-per-actor {shared} or {remedies}"
                break
        raise InputError(
            f"engine: The {actors} actors for {hosts} nodes need "
            f"{format_memory(actors * bytes_per_actor())} of memory, but {offer}. "
            f"--engine tasks gives the same results sooner. To stay on actors, use {remedies}."
        )

    def _plan_further_fleets(
        self, demand: Demand, cluster: ClusterState, granted: list[FleetHandle]
    ) -> list[Reservation]:
        """Return one reservation of CPUs and memory for each further fleet that the run can use.

        `granted` lists the fleets that already have their resources.
        """
        smallest = self.plan_fleet(self.hosts, cluster)
        usual = self.plan_fleet(self.hosts, cluster, CPUS_PER_FLEET)
        machines = list(cluster.machines.values())
        if self.number > usual.count_fitting(machines):
            usual = smallest
        busy = sum(bool(fleet.unfinished) for fleet in granted)
        planned = [usual] * (self._count_fleets(demand, busy, usual, machines) - len(granted))
        # One fleet asks for a single CPU, so that a run starts as soon as any CPU is free.
        if planned and all(fleet.cpus > smallest.cpus for fleet in granted):
            planned[0] = smallest
        if planned and demand.has_tasks:
            own = {fleet.group.id.hex() for fleet in self.members if fleet.group is not None}
            of_others = sum(
                cpus for group, cpus in read_reserved_cpus().items() if group not in own
            )
            allowed = cluster.cpus - ceil(of_others) - 1  # The task needs one CPU.
            allowed -= sum(fleet.cpus for fleet in granted)
            while planned and sum(reservation.cpus for reservation in planned) > allowed:
                planned.pop()
        return planned

    def _count_fleets(
        self, demand: Demand, busy: int, reservation: Reservation, machines: list[Machine]
    ) -> int:
        """Return how many fleets the run should have, counting running and requested ones.

        `busy` is the number of fleets that have trials, and `reservation` is what one fleet needs.
        """
        fitting = reservation.count_fitting(machines)
        if 0 < fitting < self.number and not self.has_reported_shortage:
            self.has_reported_shortage = True
            print_note(
                f"The cluster has CPUs and memory for only {fitting} of {self.number} fleets."
            )
        most = max(1, fitting)  # Without a request, a run with waiting trials would seem finished.
        if cluster_can_grow() and not demand.has_tasks:
            # An autoscaler adds machines for the requests that do not fit.
            most = self.number or 2 * fitting or FLEETS_FOR_EMPTY_CLUSTER
        most = min(most, busy + demand.waiting)
        if self.number:
            return min(most, self.number)
        useful = busy + ceil(demand.waiting / FEWEST_JOBS_PER_FLEET)
        return min(most, useful, ceil(demand.jobs / FEWEST_JOBS_PER_FLEET))

    def _request(self, reservations: list[Reservation]) -> None:
        """Request a fleet for each of the `reservations`, and withdraw all other pending requests.

        A matching request that is already pending keeps its place in Ray's queue.
        """
        missing: Counter[Reservation | None] = Counter(reservations)
        for fleet in [fleet for fleet in self.members if fleet.is_pending]:
            missing[fleet.reservation] -= 1
            if missing[fleet.reservation] < 0:
                self._remove([fleet])
        for reservation in missing.elements():
            title = self._title_of_next_fleet()
            machine = "" if self.members else self._machine_without_reservation(reservation)
            options = self.nodes_per_actor, self.placement, title, machine, self.ray_calls
            self.members.append(Fleet(*options, reservation=None if machine else reservation))

    def _title_of_next_fleet(self) -> str:
        """Return a new pattern for the names of a fleet's actors, or "" if they have no names."""
        number = next(self.fleet_numbers)
        return self.title and f"{self.title} {{}} fleet {number} sweep {self.sweep_id}"

    def _machine_without_reservation(self, reservation: Reservation | None) -> str:
        """Return the id of a machine on which the first fleet may start unreserved, or else "".

        If the sweep runs inside a Ray task or actor, this is the caller's machine, provided that it
        has enough memory. A reservation could wait forever for the CPU that the caller itself
        holds.
        """
        here = machine_of_calling_worker()
        machine = read_cluster().machines.get(here)
        fits = machine and reservation and machine.memory_bytes >= reservation.bundle_bytes
        return here if fits else ""

    def _remove(self, fleets: Iterable[FleetHandle]) -> list[Job]:
        """Stop `fleets`, and return their unfinished jobs."""
        lost: list[Job] = []
        for fleet in list(fleets):
            lost += fleet.unfinished.values()
            fleet.close()
            self.members.remove(fleet)
        return lost
