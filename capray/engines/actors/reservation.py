"""Reserve CPUs for a fleet of actors with a Ray placement group.

A fleet has more actors than it keeps CPUs busy, because its node actors take turns. So the actors
request no CPU individually, and `fleets.py` reserves the CPUs for the whole fleet instead. Ray's
scheduler and autoscaler then see the fleet's load, and `ray status` shows it.

A reservation must never block a sweep. One CPU of the cluster therefore always stays free for Ray
tasks, and a fleet for which no CPU is left runs without a reservation.
"""

from __future__ import annotations

import sys
from typing import Any, Final

import ray
from ray.util import placement_group, placement_group_table, remove_placement_group

from capray.engines.ray_cluster import machines

WAIT_S: Final = 20.0  # Running tasks get this long to give up the CPUs.
NODE_ID_LABEL: Final = "ray.io/node-id"


def count_reservable_cpus(machine: str) -> int:
    """Return how many CPUs of `machine` can be reserved while the cluster keeps one CPU free."""
    free = {str(node["NodeID"]): float(node["Resources"].get("CPU", 0)) for node in machines()}
    for group in placement_group_table().values():
        if group["state"] == "CREATED":
            for index, holder in group["bundles_to_node_id"].items():
                if holder in free:
                    free[holder] -= group["bundles"][index].get("CPU", 0)
    whole = {node: int(cpus) for node, cpus in free.items()}
    return max(0, min(whole.get(machine, 0), sum(whole.values()) - 1))


def reserve_cpus(machine: str, wanted: int) -> Any:
    """Reserve up to `wanted` CPUs on `machine`, which is Ray's id of a node.

    Returns the placement group, or None if no CPU can be spared or if other Ray tasks do not
    release the CPUs in time.
    """
    cpus = min(wanted, count_reservable_cpus(machine))
    if not cpus:
        return None
    group = placement_group([{"CPU": cpus}], bundle_label_selector=[{NODE_ID_LABEL: machine}])
    if group.wait(WAIT_S):
        return group
    remove_placement_group(group)
    note = "The cluster's CPUs are in use, so the node actors run without reserved CPUs."
    print(f"capray: note: {note}", file=sys.stderr, flush=True)
    return None


def release_cpus(group: Any) -> None:
    """Remove the placement group `group`, which also stops its actors. `group` may be None."""
    if group is not None and ray.is_initialized():
        remove_placement_group(group)
