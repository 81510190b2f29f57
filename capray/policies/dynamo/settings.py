"""The settings of the `dynamo` policy, with defaults from DeCandia et al., "Dynamo" (SOSP 2007)."""

from functools import lru_cache
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.replica import Settings, Stream

Time = Annotated[int, Meta(ge=1000)]  # microseconds


@lru_cache(maxsize=512)
def _order_nodes(nodes: int, seed: int) -> tuple[int, ...]:
    if seed == -1:
        return tuple(range(nodes))
    stream = Stream(seed, "ring order")
    return tuple(sorted(range(nodes), key=lambda _: stream.bits()))


class DynamoSettings(Settings, frozen=True):
    """The quorum sizes and timeouts of Dynamo. Section numbers refer to the Dynamo paper.

    n: The number of replicas of each key, which the paper calls N. The default of 0 means 3, as in
        section 6, or all nodes in a smaller cluster.
    r: The number of nodes that must respond to a read, which the paper calls R. The default of 0
        means 2, as in section 6, or n if n is smaller.
    w: The number of nodes that must store a write, which the paper calls W. The default of 0 means
        2, as in section 6, or n if n is smaller.
    client: How concurrent versions (siblings) are reconciled. With merging, the default, the client
        reads the siblings and supersedes them. With last-write-wins, the highest timestamp wins.
        Section 6 describes both.
    sloppy_quorum: Whether other nodes stand in for unreachable replicas and keep hints (hinted
        handoff, section 4.6). The default is true. If false, only the key's n replicas count.
    read_repair: Whether the coordinator updates the replicas that returned stale versions to a read
        (section 5). The default is true.
    clock_threshold: The number of entries at which a vector clock drops its oldest entry. The
        default is 10, the example in section 4.4.
    response_timeout: How long a node waits for a response before it suspects the peer. The paper
        gives no value. The default of 400 ms is chosen for capray to exceed the paper's 300 ms
        service level.
    request_timeout: How long a coordinator works on a request before it gives up. The paper gives
        no value, and the default of 2 s is chosen for capray.
    retry_interval: How often a node retries a suspected peer. The paper gives no value, and the
        default of 1 s is chosen for capray.
    gossip_interval: How often a node gossips with a random peer. The default is 1 s, as in section
        4.8.1.
    handoff_interval: How often a node tries to deliver its hints. The paper gives no value, and the
        default of 5 s is chosen for capray.
    anti_entropy_interval: How often a node compares Merkle trees with a random peer. The value 0
        turns anti-entropy off. The paper gives no value, and the default of 10 s is chosen for
        capray.
    partitioner: How keys are placed on the ring. The default, murmur3, hashes the key as the
        cassandra policy does, whereas the paper uses MD5. With key_number, the number in the key's
        name decides the place.
    ring_seed: The number that selects the order of the nodes on the ring, which is random in the
        paper (section 4.2). By default it is the trial's seed. With -1, the nodes are in the order
        of their numbers, which is the default in a story and with the partitioner key_number.
    """

    usual: ClassVar = {"w r": ("2 2", "1 1", "1 3", "3 1"), "sloppy_quorum": ("true", "false")}

    former_defaults: ClassVar = {3: {"ring_seed": -1}}

    n: Annotated[int, Meta(ge=0)] = 0
    r: Annotated[int, Meta(ge=0)] = 0
    w: Annotated[int, Meta(ge=0)] = 0
    client: Literal["merging", "last-write-wins"] = "merging"
    sloppy_quorum: bool = True
    read_repair: bool = True
    clock_threshold: Annotated[int, Meta(ge=2)] = 10
    response_timeout_us: Time = 400_000
    request_timeout_us: Time = 2_000_000
    retry_interval_us: Time = 1_000_000
    gossip_interval_us: Time = 1_000_000
    handoff_interval_us: Time = 5_000_000
    anti_entropy_interval_us: Annotated[int, Meta(ge=0)] = 10_000_000
    partitioner: Literal["murmur3", "key_number"] = "murmur3"
    ring_seed: Annotated[int, Meta(ge=-1)] = -1

    def left_to_chance(self, seed: int, nodes: int) -> dict[str, int]:
        """Let the seed select the order of the nodes, unless the keys' numbers name the nodes."""
        return {"ring_seed": seed} if self.partitioner == "murmur3" else {}

    def clockwise(self, place: int, nodes: int, count: int) -> tuple[int, ...]:
        """Return `count` consecutive nodes of the ring, beginning with the key range `place`."""
        order = _order_nodes(nodes, self.ring_seed)
        return tuple(order[(place + step) % nodes] for step in range(count))

    def place_of(self, node: int, nodes: int) -> int:
        """Return the number of the key range that `node` owns."""
        return _order_nodes(nodes, self.ring_seed).index(node)

    def replicas(self, nodes: int) -> int:
        """Return N, the number of replicas of each key, in a cluster of `nodes` nodes."""
        return self.n or min(3, nodes)

    def quorums(self, nodes: int) -> tuple[int, int]:
        """Return the read quorum R and the write quorum W in a cluster of `nodes` nodes."""
        least = min(2, self.replicas(nodes))
        return self.r or least, self.w or least

    def problems(self, nodes: int) -> list[str]:
        count = self.replicas(nodes)
        read, write = self.quorums(nodes)
        checks = [
            ("n", count, nodes, "the number of nodes"),
            ("r", read, count, "the number of replicas (n)"),
            ("w", write, count, "the number of replicas (n)"),
        ]
        return [
            f"{name}: {value!r} is not accepted; it takes at most {most}, which is {what}"
            for name, value, most, what in checks
            if value > most
        ]
