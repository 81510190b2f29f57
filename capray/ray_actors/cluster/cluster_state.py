"""Follow the machines of a Ray cluster, and tell the user what a sweep uses or waits for.

A cluster can grow, shrink and fill up at any time, so the engines call `read_cluster` whenever they
decide how much work to request.
"""

import time
from collections.abc import Callable
from functools import lru_cache
from typing import NamedTuple

import ray

from capray.errors import InputError, print_note
from capray.ray_actors.cluster.connection_owner import CONNECTION
from capray.ray_actors.cluster.ray_cluster import cluster_can_grow
from capray.ray_actors.cluster.ray_internals import DRAINED_WHILE_IDLE
from capray.ray_actors.cluster.worker_starts import explain_dead_raylet

READ_EVERY_S = 1.0  # The driver asks Ray about the cluster at most this often.
SILENT_WAIT_S = 3.0  # A shorter wait for resources is normal, and is not reported.


class Machine(NamedTuple):
    """The resources that a machine has declared to Ray."""

    cpus: int
    memory_bytes: float


class ClusterState(NamedTuple):
    """A Ray cluster at one moment.

    Attributes:
        machines: The live machines that have CPUs, by Ray's id.
        free_cpus: The CPUs that no task, actor or placement group of any job holds.
        dead: The addresses of the machines that have died, by Ray's id.
    """

    machines: dict[str, Machine]
    free_cpus: float
    dead: dict[str, str]

    @property
    def cpus(self) -> int:
        """The number of CPUs on all live machines."""
        return sum(machine.cpus for machine in self.machines.values())


def read_cluster() -> ClusterState:
    """Return the state of the Ray cluster. The result is cached for about `READ_EVERY_S`."""
    return _read(_ask_ray)


def _read[Answer](question: Callable[[float], Answer]) -> Answer:
    """Return a recent result of `question`, which is a cached query about the cluster.

    The query's argument is a number that changes every `READ_EVERY_S` and so expires the cache. On
    a `ray://` connection, the query runs in the background.
    """
    period = time.monotonic() // READ_EVERY_S
    link = CONNECTION.link
    return question(period) if link is None else link.recent_answer(question, period)


@lru_cache(maxsize=1)
def _ask_ray(period: float) -> ClusterState:
    machines = {}
    dead = {}
    for node in ray.nodes():
        cpus = int(node["Resources"].get("CPU", 0))
        if node["Alive"] and cpus:
            machines[node["NodeID"]] = Machine(cpus, node["Resources"].get("memory", 0))
        elif not node["Alive"] and node.get("DeathReason") != DRAINED_WHILE_IDLE:
            dead[node["NodeID"]] = node["NodeManagerAddress"]
    return ClusterState(machines, ray.available_resources().get("CPU", 0), dead)


def read_reserved_cpus() -> dict[str, float]:
    """Return the CPUs that each placement group of any job holds, by the group's id."""
    return _read(_ask_for_groups)


@lru_cache(maxsize=1)
def _ask_for_groups(period: float) -> dict[str, float]:
    return {
        group_id: sum(bundle.get("CPU", 0) for bundle in group["bundles"].values())
        for group_id, group in ray.util.placement_group_table().items()
        if group["state"] == "CREATED"
    }


class MachineMonitor:
    """Reports the CPUs in use, the resources that a run waits for, and the machines that die."""

    def __init__(self, show_status: Callable[[str], None] | None = None) -> None:
        """Create a monitor that passes the progress line's text to `show_status` every second."""
        self.show_status = show_status
        self.known_dead: set[str] | None = None
        self.next_check = 0.0
        self.last_unblocked = time.monotonic()
        self.reported_wait = ""

    def report(self, awaited: str = "", activity: str = "") -> None:
        """Update the progress line, and print notes on dead machines and long waits for resources.

        `awaited` names the resources that the run is waiting for, if any. `activity` is a text such
        as `6 actors running`, which the progress line shows instead of the CPUs in use. Raises
        InputError if the cluster has no CPU and cannot get one.
        """
        now = time.monotonic()
        if not awaited:
            self.last_unblocked = now
        if now < self.next_check:
            return
        self.next_check = now + READ_EVERY_S
        cluster = read_cluster()
        if not cluster.cpus and not cluster_can_grow():
            if cluster.dead:
                raise explain_dead_raylet()
            raise InputError(
                "engine: The Ray that capray started on this machine has no CPU, so no trial can "
                "run. Run the command again, or use --engine local, which runs without Ray."
            )
        self.report_dead_machines()
        if not cluster.cpus:
            awaited = "a machine with CPUs"
        elif now - self.last_unblocked < SILENT_WAIT_S:
            awaited = ""
        if awaited and awaited != self.reported_wait:
            print_note(f"The trials are waiting until the Ray cluster has {awaited}.")
        self.reported_wait = awaited
        if self.show_status is not None:
            in_use = f"{max(0, cluster.cpus - cluster.free_cpus):.0f}/{cluster.cpus} CPUs in use"
            self.show_status(f"waiting for {awaited}" if awaited else activity or in_use)

    def report_dead_machines(self) -> None:
        """Print a note for each machine that has left the cluster since the previous call."""
        dead = read_cluster().dead
        for machine in () if self.known_dead is None else dead.keys() - self.known_dead:
            # Ray does not tell a death from a shutdown by the first version of its autoscaler.
            print_note(
                f"The machine {dead[machine]} has left the cluster. If it had unfinished trials, "
                "they will run again."
            )
        self.known_dead = set(dead)
