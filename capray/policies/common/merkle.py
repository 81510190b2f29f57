"""Merkle trees, with which two replicas find the parts of the token ring where their data differs.

The trees follow Cassandra's repair (utils.MerkleTree), after Merkle, "A digital signature based on
a conventional encryption function" (CRYPTO 1987). Each leaf covers an equal part of the ring. A
leaf's hash is the XOR of its rows' hashes (MerkleTree.TreeRange.addHash), and a parent's hash is
computed from its two children.
"""

import zlib
from collections.abc import Iterable

from capray.policies.common.lww_cells import Cell, value_bytes
from capray.policies.common.ring import TOP, token

MASK = 0xFFFFFFFFFFFFFFFF


def _mix(x: int) -> int:
    """Scramble 64 bits with the finalizer of SplitMix64."""
    x = ((x ^ (x >> 30)) * 0xBF58476D1CE4E5B9) & MASK
    x = ((x ^ (x >> 27)) * 0x94D049BB133111EB) & MASK
    return x ^ (x >> 31)


def row_hash(key: str, cell: Cell) -> int:
    """Return a 64-bit hash of a row's key, timestamp and value or tombstone."""
    content = 0 if cell[1] is None else 1 + zlib.crc32(value_bytes(cell[1]))
    return _mix(_mix((zlib.crc32(key.encode()) << 32) ^ content) ^ (cell[0] & MASK))


def leaf(key: str, depth: int) -> int:
    """Return the index of the leaf that covers `key` in a Merkle tree with 2**depth leaves."""
    return (token(key) + TOP) >> (64 - depth)


def build(rows: Iterable[tuple[str, Cell]], depth: int) -> tuple[int, ...]:
    """Return the Merkle tree of `rows` as a flat tuple in heap order.

    The root comes first, the children of node i are at 2i + 1 and 2i + 2, and the last 2**depth
    items are the leaves.
    """
    leaves = [0] * (1 << depth)
    for key, cell in rows:
        leaves[leaf(key, depth)] ^= row_hash(key, cell)
    return build_from_leaves(leaves)


def build_from_leaves(leaves: list[int]) -> tuple[int, ...]:
    """Return the Merkle tree with the given hashes of its leaves, in the form that `build` has."""
    levels = [leaves]
    while len(levels[-1]) > 1:
        below = levels[-1]
        levels.append([_mix((below[i] * 3 + below[i + 1]) & MASK) for i in range(0, len(below), 2)])
    return tuple(h for level in reversed(levels) for h in level)


def difference(one: tuple[int, ...], other: tuple[int, ...]) -> tuple[int, ...]:
    """Return the leaves in which two Merkle trees of equal depth differ, skipping equal
    subtrees.
    """
    first_leaf = len(one) // 2
    leaves: list[int] = []
    pending = [0]
    while pending:
        node = pending.pop()
        if one[node] == other[node]:
            continue
        if node >= first_leaf:
            leaves.append(node - first_leaf)
        else:
            pending += [2 * node + 2, 2 * node + 1]
    return tuple(leaves)
