"""Cassandra's last-write-wins rule for the versions of a cell (5.0, db.rows.Cells.reconcile).

The higher timestamp wins. On a tie, a tombstone wins, and then the larger value in byte order
(db.rows.Cells.resolveRegular). A coordinator compares replicas by digests of their cells
(db.SinglePartitionReadCommand).

A cell is the tuple (timestamp in microseconds, value, deleted_at). A tombstone has the value None,
and its deleted_at is the time of the deletion on the coordinator's clock, from which
gc_grace_seconds count. In a live cell, deleted_at is 0.
"""

import zlib
from functools import lru_cache
from typing import Any

import msgspec

Cell = tuple[int, Any, int]
ABSENT: Cell = (-1, None, 0)  # the cell of a replica that has no value for the key


def value_bytes(value: Any) -> bytes:
    """Return the bytes by which values are ordered: UTF-8 for text, and MessagePack otherwise."""
    return (
        value.encode()
        if isinstance(value, str)
        else msgspec.msgpack.encode(value, order="deterministic")
    )


def wins(new: Cell, old: Cell) -> bool:
    """Return whether the cell `new` replaces the cell `old`. A cell does not replace itself."""
    if new[0] != old[0]:
        return new[0] > old[0]
    if (new[1] is None) != (old[1] is None):
        return new[1] is None
    return new[1] is not None and new[1] != old[1] and value_bytes(new[1]) > value_bytes(old[1])


def is_same_write(a: Cell, b: Cell) -> bool:
    """Return whether two cells have the same timestamp and the same value."""
    return a[0] == b[0] and a[1] == b[1]


def _chunks(data: bytes) -> tuple[int, ...]:
    return tuple(
        int.from_bytes(data[i : i + 7].ljust(7, b"\0"), "big") for i in range(0, len(data), 7)
    )


@lru_cache(maxsize=8192)
def _cached_chunks(value: str | int) -> tuple[int, ...]:
    return _chunks(value_bytes(value))


@lru_cache(maxsize=8192)
def _cached_checksum(value: str | int) -> int:
    return zlib.crc32(value_bytes(value))


def cell_sort_key(cell: Cell) -> tuple[int, ...]:
    """Return a key that sorts cells in last-write-wins order.

    The key is the timestamp, a tombstone flag, and the value's bytes in groups of seven, so that
    every integer fits into 64 bits.
    """
    value = cell[1]
    if type(value) is str or type(value) is int:
        return (cell[0], 0, *_cached_chunks(value))
    if value is None:
        return (cell[0], 1)
    return (cell[0], 0, *_chunks(value_bytes(value)))


def digest(cell: Cell) -> int:
    """Return the checksum of a cell that a replica sends in a digest response.

    The digest consists of the lowest 31 bits of the timestamp and the CRC-32 of the value. The
    digest of an absent cell is 0.
    """
    timestamp, value, _ = cell
    if timestamp < 0:
        return 0
    if type(value) is str or type(value) is int:
        checksum = _cached_checksum(value)
    else:
        checksum = 0 if value is None else zlib.crc32(value_bytes(value))
    return (timestamp & 0x7FFFFFFF) << 32 | checksum
