"""Benchmark the CPU time per message of clusters that grow in the way that real ones do.

Each trial partitions the leader's zone from two others, and the whole cluster gets the same request
rate at every size. The time covers the whole simulation, including the creation of the nodes, but
not the metrics. At 300 nodes, a message of Kafka or ZooKeeper should cost at most 1.5 times as much
as at 30. Cassandra's messages do grow, because gossip carries a digest of every node.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any

from capray.addons.benchmarks.simpy_ray_baselines import Figure, make_growth_results
from capray.addons.benchmarks.timing import local_rate, measure_interleaved
from capray.scenario.scenario import Scenario, from_dict

SIZES = (30, 300)
REQUESTS_PER_SECOND = 25
TURNS = 3
DEPLOYMENTS: dict[str, dict[str, Any]] = {
    "kafka": {"controllers": [0, 1, 2]},
    "zookeeper": {"voters": 5},
    "cassandra": {"strategy": "network_topology"},
}


def large_cluster_scenario(policy: str, nodes: int) -> Scenario:
    """Build the benchmark's trial for one of the `DEPLOYMENTS`."""
    return from_dict(
        {
            "policy": policy,
            "settings": DEPLOYMENTS[policy],
            "nodes": nodes,
            "zones": 3,
            "workload": {"rate": REQUESTS_PER_SECOND / nodes, "keys": 30},
            "faults": [{"shape": "leader-zone", "at": "5s", "for": "20s"}],
            "duration": "30s",
        }
    )


def large_cluster_figures(sizes: tuple[int, ...] = SIZES, turns: int = TURNS) -> Iterator[Figure]:
    """Yield each deployment's CPU time per message, with its smallest cluster as the baseline."""
    for policy in DEPLOYMENTS:
        rates = measure_interleaved(
            {
                str(size): partial(local_rate, large_cluster_scenario(policy, size))
                for size in sizes
            },
            turns,
        )
        times_us = ((size, 1e6 / rate) for size, rate in rates.items())
        yield from make_growth_results(f"{policy}_{{}}_nodes", "us/message", "{} nodes", times_us)
