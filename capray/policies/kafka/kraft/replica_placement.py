"""The controller's placement of a topic's partitions on the brokers.

The source is StripedReplicaPlacer:

- A topic partition takes one broker from each rack in turn, and the first is its preferred leader.
- The next topic partition starts one rack further, and one broker further in each rack that was used.
- After as many topic partitions as there are brokers, the racks and their brokers are shuffled.
- Brokers without a `broker.rack` form one rack.

The real controller draws its starting points at random. The model shuffles the first round too,
because a broker's ID says nothing about its place in the network. With the seed -1, it starts with the
first broker instead, so that a story knows which broker leads the first key. The model ignores whether
a broker is fenced when a topic partition is created.
"""

from collections import deque
from functools import lru_cache
from itertools import islice, zip_longest

from capray.replica import Stream


@lru_cache(maxsize=256)
def place_round(
    brokers: tuple[int, ...],
    rack_of: tuple[str, ...],
    replication_factor: int,
    number: int,
    seed: int = -1,
) -> tuple[tuple[int, ...], ...]:
    """Return the replicas of the topic partitions that are placed after `number` shuffles.

    Node `i` is in the rack `rack_of[i % len(rack_of)]`.

    >>> place_round((0, 1, 2), ("a", "b", "c"), 2, 0)
    ((0, 1), (1, 2), (2, 0))
    """
    racks = _order_racks(brokers, rack_of, number, seed)
    assignments = []
    for _ in brokers:
        candidates = (node for row in zip_longest(*racks) for node in row if node is not None)
        assignments.append(tuple(islice(candidates, replication_factor)))
        for rack in islice(racks, replication_factor):
            rack.rotate(-1)
        racks.rotate(-1)
    return tuple(assignments)


@lru_cache(maxsize=256)
def place_round_without_racks(
    brokers: tuple[int, ...], replication_factor: int, number: int
) -> tuple[tuple[int, ...], ...]:
    """Return one round of placements with the seed -1, for brokers in zones without racks.

    The controller treats such brokers as one rack. Even the first round is shuffled here, because
    the model's consecutive nodes are always in different zones, whereas real ones need not be.
    """
    assignments = place_round(brokers, ("",), replication_factor, number + 1)
    first = [replicas[0] for replicas in assignments].index(brokers[0])
    return assignments[first:] + assignments[:first]


def _order_racks(
    brokers: tuple[int, ...], rack_of: tuple[str, ...], shuffles: int, seed: int
) -> deque[deque[int]]:
    """Return the brokers of each rack, in the order in which a round of placements uses them."""
    stream = Stream(max(seed, 0), "replica placement", shuffles)
    is_shuffled = shuffles > 0 or seed != -1
    if is_shuffled:
        brokers = tuple(sorted(brokers, key=lambda _: stream.bits()))
    racks: dict[str, deque[int]] = {}
    for node in brokers:
        racks.setdefault(rack_of[node % len(rack_of)], deque()).append(node)
    if is_shuffled:
        return deque(sorted(racks.values(), key=lambda _: stream.bits()))
    for rack in islice(racks.values(), 1, None):
        rack.rotate(stream.below(len(rack)))
    return deque(racks.values())
