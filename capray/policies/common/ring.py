"""Cassandra's token ring, which decides where a key is stored and how many replicas must respond.

These pure functions follow Cassandra 5.0: dht.Murmur3Partitioner (the first half of MurmurHash3 x64
128), calculateNaturalReplicas of locator.SimpleStrategy and locator.NetworkTopologyStrategy, and
db.ConsistencyLevel.blockFor. The `dynamo` policy uses the same ring.

Several tokens per node (virtual nodes) are random, as in dht.BootStrapper.getRandomTokens. With one
token per node, the tokens are evenly spaced, which matches `num_tokens: 1` with `initial_token`.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from functools import lru_cache
from itertools import accumulate, pairwise, tee
from typing import NamedTuple

from capray.replica import Stream, majority
from capray.replica.sites import Layout, site_count, site_members, site_of

MASK = 0xFFFFFFFFFFFFFFFF
C1 = 0x87C37B91114253D5
C2 = 0x4CF5AD432745937F
TOP = 1 << 63

LOCAL_LEVELS = ("LOCAL_ONE", "LOCAL_QUORUM", "LOCAL_SERIAL")
COUNTS = {"ANY": 1, "ONE": 1, "LOCAL_ONE": 1, "TWO": 2, "THREE": 3}
Needs = tuple[tuple[int, int], ...]  # (data centre, number of responses needed from it) pairs
EVERY = -1  # the data centre of a requirement that any replica can satisfy


def _rotate(x: int, by: int) -> int:
    return ((x << by) | (x >> (64 - by))) & MASK


def _finish(h: int) -> int:
    h = ((h ^ (h >> 33)) * 0xFF51AFD7ED558CCD) & MASK
    h = ((h ^ (h >> 33)) * 0xC4CEB9FE1A85EC53) & MASK
    return h ^ (h >> 33)


def _scramble_first(k: int) -> int:
    return (_rotate((k * C1) & MASK, 31) * C2) & MASK


def _scramble_second(k: int) -> int:
    return (_rotate((k * C2) & MASK, 33) * C1) & MASK


def _signed_tail(tail: bytes) -> tuple[int, int]:
    """Return the last bytes of a key as the two 64-bit words that Cassandra's Murmur3 hashes.

    Cassandra shifts Java's signed bytes, so a byte of 128 or more also flips all higher bits.
    """
    words = [0, 0]
    for index, byte in enumerate(tail):
        signed = byte - 256 if byte > 127 else byte
        words[index >> 3] ^= (signed << (8 * (index & 7))) & MASK
    return words[0], words[1]


@lru_cache(maxsize=65536)
def token(key: str | bytes) -> int:
    """Return a key's position on the ring, in [-2**63, 2**63), as Murmur3Partitioner computes it.

    A string is hashed as its UTF-8 bytes.
    """
    data = key.encode() if isinstance(key, str) else key
    h1 = h2 = 0
    whole = len(data) & ~15
    for at in range(0, whole, 16):
        h1 ^= _scramble_first(int.from_bytes(data[at : at + 8], "little"))
        h1 = ((_rotate(h1, 27) + h2) * 5 + 0x52DCE729) & MASK
        h2 ^= _scramble_second(int.from_bytes(data[at + 8 : at + 16], "little"))
        h2 = ((_rotate(h2, 31) + h1) * 5 + 0x38495AB5) & MASK
    k1, k2 = _signed_tail(data[whole:])
    h1 ^= _scramble_first(k1) ^ len(data)
    h2 ^= _scramble_second(k2) ^ len(data)
    h1 = (h1 + h2) & MASK
    h2 = (h2 + h1) & MASK
    h1, h2 = _finish(h1), _finish(h2)
    h1 = (h1 + h2) & MASK
    return h1 - (1 << 64) if h1 >= TOP else h1


@lru_cache(maxsize=256)
def initial_tokens(nodes: int) -> tuple[int, ...]:
    """Return evenly spaced tokens for the nodes, by the formula in Cassandra's manual.

    Node i gets the token 2**64 / nodes * i - 2**63.
    """
    return tuple((1 << 64) // nodes * i - TOP for i in range(nodes))


class TokenRing(NamedTuple):
    """All tokens of a cluster in ascending order. Range i is the token range that ends at token i.

    Attributes:
        tokens: The sorted tokens.
        owners: The node that each token was created for.
    """

    tokens: tuple[int, ...]
    owners: tuple[int, ...]

    def range_of(self, key: str, partitioner: str) -> int:
        """Return the number of the token range that contains `key`.

        With the partitioner `key_number`, the number at the end of the key selects the range. For
        example, k7 is in range 2 of 5. This imitates a test that picks one key for each range.
        """
        if partitioner == "key_number":
            digits = key[len(key.rstrip("0123456789")) :]
            return int(digits or "0") % len(self.tokens)
        return bisect_left(self.tokens, token(key)) % len(self.tokens)

    def ranges_of(self, node: int) -> list[int]:
        """Return the numbers of the token ranges that end at the tokens of `node`."""
        return [number for number, holder in enumerate(self.owners) if holder == node]


@lru_cache(maxsize=32)
def build_token_ring(nodes: int, num_tokens: int, seed: int) -> TokenRing:
    """Return the ring on which each node has `num_tokens` tokens. `seed` selects random tokens."""
    if num_tokens == 1:
        return TokenRing(initial_tokens(nodes), tuple(range(nodes)))
    stream = Stream(seed, "tokens")
    owner_of = {stream.bits() - TOP: node for node in range(nodes) for _ in range(num_tokens)}
    tokens = tuple(sorted(owner_of))
    return TokenRing(tokens, tuple(owner_of[each] for each in tokens))


def owner(key: str, nodes: int, partitioner: str = "murmur3") -> int:
    """Return the number of the token range that contains `key`, if each node has one token."""
    return build_token_ring(nodes, 1, 0).range_of(key, partitioner)


def datacenter(node: int, datacenters: Layout) -> int:
    """Return a node's data centre. Nodes are assigned in turn, as they are to a link's regions."""
    return site_of(node, datacenters)


def rack(node: int, datacenters: Layout, racks: Layout) -> int:
    """Return a node's rack. Within a data centre, nodes are assigned to the racks in turn.

    `racks` is the number of racks in each data centre, or the sizes of all racks.
    """
    if isinstance(datacenters, int) and isinstance(racks, int):
        return node // datacenters % racks
    return _assign_racks(datacenters, racks)[node]


@lru_cache(maxsize=32)
def _assign_racks(datacenters: Layout, racks: Layout) -> dict[int, int]:
    """Return the rack of each node, if at least one of the two layouts lists sizes."""
    nodes = max(sum(sizes) for sizes in (datacenters, racks) if isinstance(sizes, tuple))
    centres = site_members(datacenters, nodes)
    layouts = split_racks(racks, [len(members) for members in centres])
    return {
        node: site_of(position, layout)
        for members, layout in zip(centres, layouts)
        for position, node in enumerate(members)
    }


def split_racks(racks: Layout, datacenter_sizes: Sequence[int]) -> list[Layout]:
    """Return the layout of each data centre's racks, or [] if the racks do not fill the centres.

    >>> split_racks((2, 1, 2), [3, 2]), split_racks((2, 2, 1), [3, 2])
    ([(2, 1), (2,)], [])
    """
    if isinstance(racks, int):
        return [racks for _ in datacenter_sizes]
    rack_ends = list(accumulate(racks, initial=0))
    centre_ends = list(accumulate(datacenter_sizes, initial=0))
    if rack_ends[-1] != centre_ends[-1] or not set(centre_ends) <= set(rack_ends):
        return []
    return [racks[start:end] for start, end in pairwise(map(rack_ends.index, centre_ends))]


def pick_replicas_across_racks(
    order: Iterable[int], factor: int | tuple[int, ...], datacenters: Layout, racks: Layout
) -> tuple[int, ...]:
    """Pick `factor` replicas in each data centre from the nodes in `order`, spread over the racks.

    `factor` may list a number for each data centre. A rack gets a second replica only if its data
    centre has fewer racks than replicas. `order` is read only as far as necessary, so the cost does
    not grow with the cluster.
    """
    factors = (factor,) * site_count(datacenters) if isinstance(factor, int) else factor
    chosen: list[int] = []
    used: list[set[int]] = [set() for _ in factors]
    count = [0] * len(factors)
    candidates, members = tee(order)
    rack_counts = _count_racks(members, max(factors), datacenters, racks)
    spare = [max(0, wanted - found) for wanted, found in zip(factors, rack_counts)]
    for node in candidates:
        dc = datacenter(node, datacenters)
        node_rack = rack(node, datacenters, racks)
        if count[dc] == factors[dc]:
            continue
        if node_rack in used[dc]:
            if not spare[dc]:
                continue
            spare[dc] -= 1
        used[dc].add(node_rack)
        count[dc] += 1
        chosen.append(node)
        if len(chosen) == sum(factors):
            break
    return tuple(chosen)


def _count_racks(nodes: Iterable[int], limit: int, datacenters: Layout, racks: Layout) -> list[int]:
    """Return how many racks of each data centre contain any of `nodes`, counting up to `limit`."""
    limit = min(limit, site_count(racks))
    found: list[set[int]] = [set() for _ in range(site_count(datacenters))]
    for node in nodes:
        found[datacenter(node, datacenters)].add(rack(node, datacenters, racks))
        if min(map(len, found)) >= limit:
            break
    return [min(limit, len(dc_racks)) for dc_racks in found]


quorum = majority  # A quorum is a majority of a key's replicas.


def block_for(level: str, factors: tuple[int, ...]) -> int:
    """Return how many replicas must respond at a consistency level.

    `factors` holds the replication factor of each data centre.
    """
    return sum(count for _, count in requirements(level, factors, 0))


def requirements(level: str, factors: tuple[int, ...], local: int) -> Needs:
    """Return the responses that a consistency level needs, as (data centre or EVERY, count) pairs.

    Every pair must be satisfied. QUORUM and ALL count replicas in all data centres. `local` is the
    coordinator's data centre.
    """
    if level == "EACH_QUORUM":
        return tuple((dc, quorum(factor)) for dc, factor in enumerate(factors))
    is_local = level in LOCAL_LEVELS
    replicas = factors[local] if is_local else sum(factors)
    needed = replicas if level == "ALL" else quorum(replicas)
    return ((local if is_local else EVERY, COUNTS.get(level, needed)),)
