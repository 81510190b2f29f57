"""Derive the heartbeat intervals that the failure detector of a running cluster has collected.

A heartbeat advances once in each round of gossip, but it reaches a peer on random paths, and the peer
skips a version that a newer one has overtaken. The mean interval is therefore one round on 3 nodes,
and about 1.4 rounds on 30. This module finds it by spreading one node's heartbeat under the rules of
Gossiper.GossipTask, which is far cheaper than simulating the cluster's past.
"""

from __future__ import annotations

from functools import cache

from capray.replica import Stream

WARM_UP_ROUNDS = 10  # A heartbeat crosses even 1,000 nodes in fewer rounds.
LEAST_ROUNDS = 10
OBSERVATIONS = 3_000  # This many rounds of all nodes together give the mean to about 2%.


@cache
def mean_heartbeat_interval_us(nodes: int, seeds: tuple[int, ...], round_us: int) -> int:
    """Return the mean time between two new heartbeats of a peer in a healthy cluster.

    >>> mean_heartbeat_interval_us(2, (0, 1), 1_000_000)
    1000000
    """
    if nodes < 2:
        return round_us
    stream = Stream(0, "past heartbeats", nodes)
    origin = nodes - 1
    rounds = max(LEAST_ROUNDS, OBSERVATIONS // nodes)
    versions = [0] * nodes
    arrivals = 0
    for number in range(-WARM_UP_ROUNDS, rounds):
        for node in range(nodes):
            if node == origin:
                versions[origin] += 1
            for partner in _choose_partners(node, nodes, seeds, stream):
                if number >= 0 and versions[node] != versions[partner]:
                    arrivals += 1
                versions[node] = versions[partner] = max(versions[node], versions[partner])
    return round_us * rounds * (nodes - 1) // arrivals


def _choose_partners(node: int, nodes: int, seeds: tuple[int, ...], stream: Stream) -> list[int]:
    """Return the peers with which `node` gossips in one round, as `Gossiper.round` chooses them."""
    peer = (node + 1 + stream.below(nodes - 1)) % nodes
    other_seeds = [seed for seed in seeds if seed != node]
    if peer in seeds or stream.below(nodes - 1) >= len(other_seeds):
        return [peer]
    return [peer, other_seeds[stream.below(len(other_seeds))]]
