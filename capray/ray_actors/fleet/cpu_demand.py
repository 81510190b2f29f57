"""Make an autoscaler start a machine for a pending fleet, even if no node type declares memory.

A fleet's placement group requests CPUs and memory, and an autoscaler starts only node types that
declare both. Ray's default types for Google Cloud and Azure declare only CPUs, although their
machines offer memory once they run. So an empty task requests the CPUs of one pending fleet.

There is only one such task at a time. An autoscaler that does serve the groups would otherwise
start twice as many machines as the fleets need. The task is never cancelled (see `task_permit.py`), so
it can outlast the need for it.
"""

from typing import Any

import ray

from capray.ray_actors.cluster.cluster_state import ClusterState
from capray.ray_actors.cluster.lost_tasks import options_after_deaths
from capray.ray_actors.cluster.worker_code import start_verified_task
from capray.ray_actors.fleet.fleet_handle import FleetHandle


class CpuDemand:
    """The empty task that waits for CPUs on behalf of the pending fleets."""

    def __init__(self) -> None:
        self.call: Any = None
        self.options: dict[str, Any] = {}
        self.situation: tuple[frozenset[str], int] | None = None

    def follow(self, fleets: list[FleetHandle], cluster: ClusterState) -> None:
        """Keep one empty task queued that requests the CPUs of a fleet that Ray has not placed yet.

        The task is submitted anew only if the machines or the number of placed fleets have changed,
        because it would otherwise just use the same free CPUs again. The previous task must have
        ended, unless a machine has died since, for which that task may still be waiting.
        """
        pending = [fleet.reservation for fleet in fleets if fleet.reservation and fleet.is_pending]
        situation = (frozenset(cluster.machines), len(fleets) - len(pending)) if pending else None
        if pending and situation != self.situation:
            options = options_after_deaths(cluster.dead)
            if self.call and options == self.options and ray.wait([self.call], timeout=0)[1]:
                return
            cpus = min(reservation.bundle_cpus for reservation in pending)
            self.call = start_verified_task(_do_nothing, num_cpus=cpus, **options)
            self.options = options
        self.situation = situation


def _do_nothing() -> None:
    pass
