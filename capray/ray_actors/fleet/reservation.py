"""Compute the CPUs and memory that a fleet of actors requests from Ray as a placement group.

A fleet has more actors than it keeps CPUs busy, because its node actors take turns. So the actors
request nothing individually, and the group reserves the resources of the whole fleet. Ray chooses
the machines, and an autoscaler sees the groups that are pending. Every bundle of a group has whole
CPUs, so that no actor runs on a machine without CPUs and no fraction of a CPU is lost to tasks.
"""

from collections.abc import Collection
from math import ceil
from typing import NamedTuple

from capray.ray_actors.cluster.cluster_state import Machine
from capray.ray_actors.cluster.ray_cluster import workers_are_forked

# A network actor uses a little less than one CPU, and its node actors together a little more.
CPUS_PER_FLEET = 2
ACTOR_BYTES = 80_000_000  # A node actor's process was measured at 60 to 80 MB of private memory.
# A forked actor shares its imports. Its proportional set size was measured at 20 MB with one trial of
# 48 nodes, and at 29 MB midway through 54 trials of up to 21 nodes.
FORKED_ACTOR_BYTES = 32_000_000


def bytes_per_actor() -> int:
    """Return the memory to reserve for each actor on the connected Ray."""
    return FORKED_ACTOR_BYTES if workers_are_forked() else ACTOR_BYTES


class Reservation(NamedTuple):
    """The resources of one fleet, as a number of equal bundles that each lie on one machine."""

    bundles: int
    bundle_cpus: int
    bundle_bytes: int

    @property
    def cpus(self) -> int:
        """The CPUs of all bundles."""
        return self.bundles * self.bundle_cpus

    def count_fitting(self, machines: Collection[Machine]) -> int:
        """Return how many fleets with this reservation fit on `machines` if those are idle."""
        bundles = sum(
            min(machine.cpus // self.bundle_cpus, int(machine.memory_bytes // self.bundle_bytes))
            for machine in machines
        )
        return bundles // self.bundles

    def describe(self) -> str:
        """Return a phrase such as `2 free CPUs and 0.48 GB of memory`."""
        cpus = "a free CPU" if self.cpus == 1 else f"{self.cpus} free CPUs"
        return f"{cpus} and {format_memory(self.bundles * self.bundle_bytes)} of memory"


def format_memory(size_bytes: float) -> str:
    """Format an amount of memory, for example as `8.08 GB`."""
    return f"{round(size_bytes / 1e9, 2):g} GB"


def plan_reservation(
    node_actors: int, placement: str, machines: Collection[Machine], most_cpus: int = CPUS_PER_FLEET
) -> Reservation | None:
    """Return the CPUs and memory to reserve for one fleet, or None if it does not fit.

    With the placement `pack`, the fleet has one bundle of up to `most_cpus` CPUs. With `spread`,
    each bundle has one CPU. The number of bundles is then that of the machines but at least
    `most_cpus`, or else the nearest number that fits. If `machines` is empty, the preferred
    reservation is returned, so that an autoscaler can provide it.
    """
    actors = node_actors + 1
    actor_bytes = bytes_per_actor()
    if placement == "pack":
        choices = [Reservation(1, cpus, actors * actor_bytes) for cpus in range(most_cpus, 0, -1)]
    else:
        usual = max(most_cpus, len(machines))
        counts = sorted(range(1, actors + 1), key=lambda count: abs(count - usual))
        choices = [Reservation(count, 1, ceil(actors / count) * actor_bytes) for count in counts]
    return next((it for it in choices if not machines or it.count_fitting(machines)), None)
