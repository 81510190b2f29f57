"""Choose the machine of an actor or task, and return the Ray options that start it there."""

from typing import Any

import ray
from ray.util import get_current_placement_group
from ray.util.scheduling_strategies import (
    NodeAffinitySchedulingStrategy,
    PlacementGroupSchedulingStrategy,
)

from capray.ray_actors.cluster.ray_internals import is_ray_worker

# A bundle of a placement group admits 1,000 actors, and replaced actors leave it late.
MOST_IN_GROUP = 900


def current_ray_node_id() -> str:
    """Return Ray's id of the machine that runs this process, or "" outside a Ray cluster."""
    return str(ray.get_runtime_context().get_node_id()) if ray.is_initialized() else ""


def machines() -> list[dict[str, Any]]:
    """Return Ray's descriptions of the cluster's live nodes, ordered by id."""
    return sorted(
        (machine for machine in ray.nodes() if machine["Alive"]),
        key=lambda machine: str(machine["NodeID"]),
    )


def machine_of_calling_worker() -> str:
    """Return this machine's id if this process is a Ray task or actor, and "" in a driver."""
    return current_ray_node_id() if is_ray_worker() else ""


def node_actor_scheduling_strategy(placement: str, number: int) -> Any:
    """Return the Ray strategy that picks a node actor's machine if there is no placement group.

    With the placement `pack`, the actor runs on this process's machine. With `spread`, the actor's
    `number` selects one of the machines with CPUs, round-robin and with this machine last.
    """
    here = ray.get_runtime_context().get_node_id()
    if placement == "spread":
        with_cpus = [machine["NodeID"] for machine in machines() if machine["Resources"].get("CPU")]
        others = [machine for machine in with_cpus if machine != here]
        here = [*others, here][number % (len(others) + 1)]
    return NodeAffinitySchedulingStrategy(here, soft=True)


def actor_placement_options(machine: str, group: Any = None, bundle: int = 0) -> dict[str, Any]:
    """Return the Ray options that say where an actor starts.

    If the placement group `group` is given, the actor starts in the bundle number `bundle`.
    Otherwise, it prefers the machine whose Ray id is `machine`.
    """
    if group is not None:
        return {"scheduling_strategy": PlacementGroupSchedulingStrategy(group, bundle)}
    # Request one byte, because Ray ignores the affinity of an actor that requests nothing.
    return {"memory": 1, "scheduling_strategy": NodeAffinitySchedulingStrategy(machine, soft=True)}


def node_actor_options(placement: str, number: int) -> dict[str, Any]:
    """Return the Ray options with which the network actor starts its node actor `number`.

    The node actors are assigned round-robin to the bundles of the fleet's placement group, with the
    network actor's own bundle last. If there is no group, as for a network actor that a program has
    started by hand, `node_actor_scheduling_strategy` chooses the machine.
    """
    group = get_current_placement_group()
    if group is not None:
        bundles = group.bundle_count if placement == "spread" else 1
        if number < MOST_IN_GROUP * bundles:
            return actor_placement_options("", group, (number + 1) % bundles)
    return actor_placement_options(node_actor_scheduling_strategy(placement, number).node_id)
