"""Derive the heartbeat intervals that the failure detector of a running cluster has collected.

A heartbeat advances once in each round of gossip, but it reaches a peer on random paths, and the peer
skips a version that a newer one has overtaken. The mean interval is therefore one round on 3 nodes,
and about 1.4 rounds on 30. This module finds it by spreading one node's heartbeat under the rules of
Gossiper.GossipTask, which is far cheaper than simulating the cluster's past.
"""

from collections import Counter
from functools import cache

from capray.replica import Stream

WARM_UP_ROUNDS = 10  # A heartbeat crosses even 1,000 nodes in fewer rounds.
LEAST_ROUNDS = 10
OBSERVATIONS = 3_000  # This many rounds of all nodes together give the mean to about 2%.


@cache
def mean_heartbeat_interval_us(
    nodes: int, seeds: tuple[int, ...], round_us: int, longest_us: int | None = None
) -> int:
    """Return the mean time between two new heartbeats of a peer in a healthy cluster.

    Intervals above `longest_us` are left out, as in ArrivalWindow.add. The result is 0 if all are.

    >>> mean_heartbeat_interval_us(2, (0, 1), 1_000_000)
    1000000
    >>> mean_heartbeat_interval_us(2, (0, 1), 1_000_000, longest_us=500_000)
    0
    """
    if nodes < 2:
        return round_us
    rounds = max(LEAST_ROUNDS, OBSERVATIONS // nodes)
    intervals = _spread_heartbeat(nodes, seeds, rounds)
    if longest_us is None or round_us * max(intervals) < longest_us * nodes:
        return round_us * rounds * (nodes - 1) // intervals.total()
    limit_turns, remainder = divmod(longest_us * nodes, round_us)
    kept = Counter({turns: count for turns, count in intervals.items() if turns <= limit_turns})
    if not remainder:
        # The latency of the messages pushes half of the intervals at the limit beyond it.
        kept[limit_turns] //= 2
    return round_us * sum(kept.elements()) // (nodes * max(1, kept.total()))


def _spread_heartbeat(nodes: int, seeds: tuple[int, ...], rounds: int) -> Counter[int]:
    """Count the intervals at which the last node's heartbeats reach its peers, by their length.

    The nodes take evenly spaced turns in each round, and an interval's length is a number of turns.
    """
    stream = Stream(0, "past heartbeats", nodes)
    origin = nodes - 1
    versions = [0] * nodes
    heard_in_turn = [-WARM_UP_ROUNDS * nodes] * nodes
    intervals: Counter[int] = Counter()
    for number in range(-WARM_UP_ROUNDS, rounds):
        for node in range(nodes):
            if node == origin:
                versions[origin] += 1
            for partner in _choose_partners(node, nodes, seeds, stream):
                if versions[node] == versions[partner]:
                    continue
                learner = node if versions[node] < versions[partner] else partner
                turn = number * nodes + node
                if number >= 0:
                    intervals[turn - heard_in_turn[learner]] += 1
                heard_in_turn[learner] = turn
                versions[learner] = max(versions[node], versions[partner])
    return intervals


def _choose_partners(node: int, nodes: int, seeds: tuple[int, ...], stream: Stream) -> list[int]:
    """Return the peers with which `node` gossips in one round, as `Gossiper.round` chooses them."""
    peer = (node + 1 + stream.below(nodes - 1)) % nodes
    other_seeds = [seed for seed in seeds if seed != node]
    if peer in seeds or stream.below(nodes - 1) >= len(other_seeds):
        return [peer]
    return [peer, other_seeds[stream.below(len(other_seeds))]]
