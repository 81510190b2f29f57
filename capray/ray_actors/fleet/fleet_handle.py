"""Start, feed and stop one fleet, which is a network actor with its node actors.

No step of a fleet's start blocks the driver. A fleet passes through the states of `FleetState`:

    PENDING -> VERIFYING -> READY <-> STARTING_NODES

A fleet without a reservation begins as READY. From any state, `close` leads to CLOSED, and `restart`
leads back to the beginning.
"""

import time
from collections import deque
from enum import Enum, auto
from math import ceil
from typing import Any

import ray
from ray.util import placement_group, placement_group_table, remove_placement_group

from capray.ray_actors.cluster.call_results import get_result
from capray.ray_actors.cluster.placement import actor_placement_options
from capray.ray_actors.cluster.ray_internals import current_client
from capray.ray_actors.cluster.worker_bootstrap import loaded_source_digest
from capray.ray_actors.cluster.worker_code import (
    get_verified_result,
    verify_machine,
    with_current_workers,
)
from capray.ray_actors.fleet.reservation import Reservation
from capray.ray_actors.jobs.trial_jobs import (
    Job,
    JobTuple,
    RecordProcessor,
    Work,
    estimate_trial_cost,
)
from capray.ray_actors.network_actor import NetworkActor

# With this many calls pending, a fleet does not have to wait for a driver that is computing metrics,
# or that needs several round trips through ray:// to react.
PENDING_CALLS = 8


class FleetState(Enum):
    """What a fleet is doing, which also says what its pending Ray calls are."""

    PENDING = auto()  # Ray has not found room for the fleet's placement group yet.
    VERIFYING = auto()  # A task in each bundle verifies the code on its machine (`worker_code.py`).
    READY = auto()  # The network actor exists, and runs the trials that it has been sent.
    STARTING_NODES = auto()  # The network actor starts the node actors that the next trials need.
    CLOSED = auto()


class FleetHandle:
    """The Ray driver's handle on a group of actors that run trials together."""

    def __init__(
        self,
        nodes_per_actor: int = 1,
        placement: str = "pack",
        title: str = "",
        machine: str = "",
        ray_calls: bool = False,
        reservation: Reservation | None = None,
    ) -> None:
        """Begin to start a fleet, by asking Ray for the CPUs and memory in `reservation`.

        Without a reservation, the network actor starts at once on the Ray node whose id is
        `machine`, or on any node if that is empty. The other arguments are those of `NetworkActor`.
        """
        self.nodes_per_actor = nodes_per_actor
        self.placement = placement
        self.title = title
        self.machine = machine
        self.ray_calls = ray_calls
        self.reservation = reservation
        self.cpus = reservation.cpus if reservation else 0
        self.restarts = 0
        self.is_distant = current_client() is not None
        self._begin_start()

    @property
    def is_pending(self) -> bool:
        """Whether the fleet is waiting for Ray to grant its resources."""
        return self.state is FleetState.PENDING

    @property
    def takes_jobs(self) -> bool:
        """Whether the fleet has a network actor, so that jobs can be assigned to it."""
        return self.state in (FleetState.READY, FleetState.STARTING_NODES)

    @property
    def awaited_calls(self) -> list[Any]:
        """The fleet's pending Ray calls for which the driver should wait.

        This is normally only the oldest call. On a `ray://` connection, a started fleet gives all
        its calls, because fetching them together saves round trips.
        """
        return list(self.calls) if self.is_distant and self.takes_jobs else list(self.calls)[:1]

    def _begin_start(self) -> None:
        self.unfinished: dict[int, Job] = {}
        self.running_work = Work()  # The progress of the running trials, as last reported.
        self.unsent: list[Job] = []  # The jobs that are assigned but not sent yet.
        self.calls: deque[Any] = deque()  # The pending Ray calls, which complete in this order.
        self.machines: set[str] = set()  # Ray's ids of the machines that hold the group.
        self.last_busy = time.monotonic()
        self.group: Any = None
        self.network: Any = None
        self.wanted_node_actors = 0
        self.started_node_actors = 0
        if self.reservation is None:
            self._become_ready()
            return
        self.state = FleetState.PENDING
        bundle = {"CPU": self.reservation.bundle_cpus, "memory": self.reservation.bundle_bytes}
        name = self._name_pattern().replace("{}", "resources")
        self.group = placement_group(
            [bundle] * self.reservation.bundles,
            "SPREAD" if self.reservation.bundles > 1 else "PACK",
            name,
        )
        self.calls.append(self.group.ready())

    def continue_start(self, needed_code: object) -> None:
        """Advance the fleet's start by one step, after its oldest pending Ray call has completed.

        Raises InputError if a machine has other code than the driver or cannot unpickle
        `needed_code`, and RayError if the machine or its worker has died.
        """
        call = self.calls.popleft()
        if self.is_pending:
            get_result(call)
            self.state = FleetState.VERIFYING
            self.machines = set(placement_group_table(self.group)["bundles_to_node_id"].values())
            for bundle in range(self.group.bundle_count):
                options = actor_placement_options("", self.group, bundle)
                self.calls.append(verify_machine(needed_code, num_cpus=0, **options))
        elif self.state is FleetState.VERIFYING:
            self.machines.add(get_verified_result(call))
            if not self.calls:
                self._become_ready()
        else:
            self.started_node_actors = get_result(call)
            self._wait_for_node_actors()

    def _become_ready(self) -> None:
        self.network = self._start_network_actor()
        self.state = FleetState.READY

    def _wait_for_node_actors(self) -> None:
        """Submit a Ray call that completes when one more node actor has started.

        If all node actors have started, mark the fleet as ready instead.
        """
        if self.started_node_actors >= self.wanted_node_actors:
            self.state = FleetState.READY
            return
        self.state = FleetState.STARTING_NODES
        nodes = self.wanted_node_actors * self.nodes_per_actor
        wait = self.network.wait_for_more_node_actors
        self.calls.append(wait.remote(nodes, self.started_node_actors))

    def _name_pattern(self) -> str:
        """Return the pattern for the names of the fleet's actors, with a suffix after a restart.

        A restarted fleet needs new names, because Ray releases a dead actor's name only after a
        delay.
        """
        is_restart = self.title and self.restarts
        return f"{self.title} start {self.restarts + 1}" if is_restart else self.title

    def _start_network_actor(self) -> Any:
        title = self._name_pattern()
        options: dict[str, Any] = {"name": title.replace("{}", "network")} if title else {}
        if self.machine or self.group is not None:
            options |= actor_placement_options(self.machine, self.group)
        return (
            ray.remote(NetworkActor)
            .options(num_cpus=0, **with_current_workers(options))
            .remote(
                self.nodes_per_actor, self.placement, title, self.ray_calls, loaded_source_digest()
            )
        )

    def estimated_load(self) -> float:
        """Return the estimated CPU cost of this fleet's unfinished trials."""
        return sum(estimate_trial_cost(scenario) for _, scenario, _ in self.unfinished.values())

    def assign(self, job: JobTuple) -> None:
        """Add `job` to the jobs that `submit_waiting_jobs` will send to this fleet's actors."""
        named = Job(*job)
        self.unfinished[named.key] = named
        self.unsent.append(named)

    def submit_waiting_jobs(
        self, in_flight: int, process_record: RecordProcessor | None = None
    ) -> None:
        """Send the newly assigned jobs to the network actor, and request more results.

        While jobs are unfinished, more than one Ray call is kept pending, so that the actor never
        waits for the Ray driver. The actor applies `process_record` to the record of each finished
        trial.
        """
        if self.unfinished:
            self.last_busy = time.monotonic()
        if self.unsent and len(self.unsent) == len(self.unfinished) and not self.calls:
            # The network actor would start these node actors by itself, but without a report.
            hosts = max(job.scenario.hosts for job in self.unsent)
            self.wanted_node_actors = ceil(hosts / self.nodes_per_actor)
            self._wait_for_node_actors()
        while (
            self.state is FleetState.READY and self.unfinished and len(self.calls) < PENDING_CALLS
        ):
            self.calls.append(
                self.network.run_jobs_until_one_finishes.remote(
                    self.unsent, in_flight, process_record
                )
            )
            self.unsent = []

    def restart(self) -> list[Job]:
        """Replace the dead or unreachable actors, and return their unfinished jobs."""
        lost = list(self.unfinished.values())
        self.close()
        self.restarts += 1
        self._begin_start()
        return lost

    def close(self) -> None:
        """Stop the network actor and its node actors, and release or withdraw their resources."""
        self.calls.clear()  # A pending call would fail, which a run would take for a death.
        if ray.is_initialized():
            if self.network is not None:
                ray.kill(self.network)
            if self.group is not None:
                remove_placement_group(self.group)
        self.group = None
        self.state = FleetState.CLOSED
