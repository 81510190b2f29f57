"""Estimate the memory and the time that real trials need, and limit the cost of observing them.

The constants here and in each `Database` were measured on two cores of a 2 GHz Xeon.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from capray.addons.real_servers.database import Database
from capray.common.this_machine import free_bytes, usable_cpus
from capray.errors import invalid_value

if TYPE_CHECKING:
    from capray.addons.real_servers.plan import TrialPlan

SANDBOX_MB = 600  # This covers the private Ray cluster and the network actors.
ACTOR_MB = 80
SANDBOX_START_S = 10
ACTOR_START_CPU_S = 2
SHORTEST_POLL_INTERVAL_US = 100_000
MOST_QUICKLY_POLLED_NODES = 5
POLLS_PER_SECOND = 30  # A poll costs its node's client and server about 5 ms of CPU time.


def poll_interval_us(database: type[Database], nodes: int) -> int:
    """Return the pause between two readings of a server's role and log.

    All nodes of a large cluster share one budget, so that the readings do not overload the machine.
    """
    if nodes <= MOST_QUICKLY_POLLED_NODES:
        return SHORTEST_POLL_INTERVAL_US
    return nodes * database.node_load * 1_000_000 // POLLS_PER_SECOND


def node_memory_mb(database: type[Database]) -> int:
    """Return the megabytes that one node needs for its servers, their files and its actor."""
    return database.memory_mb + ACTOR_MB


def free_memory_for_nodes_mb() -> int:
    """Return the megabytes that would be left for the nodes of a new sandbox."""
    return max(0, free_bytes() // 1_000_000 - SANDBOX_MB)


def require_memory(database: type[Database], nodes: int) -> None:
    """Raise InputError, which names the largest size that fits, if a cluster is too large."""
    free_mb = free_memory_for_nodes_mb()
    node_mb = node_memory_mb(database)
    if nodes * node_mb > free_mb:
        accepts = (
            f"at most {free_mb // node_mb} for real {database.name} servers on this machine, because "
            f"each node needs about {node_mb} MB of memory and {free_mb:,} MB are free for them"
        )
        raise invalid_value("nodes", nodes, accepts)


def estimate_duration_us(plans: Sequence[TrialPlan]) -> int:
    """Return how long one sandbox needs to start these clusters and to run them side by side."""
    cpu_s = sum(it.scenario.nodes * (it.database.start_cpu_s + ACTOR_START_CPU_S) for it in plans)
    start_us = round((SANDBOX_START_S + cpu_s / usable_cpus()) * 1e6)
    warm_up_us = max(plan.database_on(0).warm_up_time_us() for plan in plans)
    return start_us + warm_up_us + max(plan.extended_scenario.end_us for plan in plans)
