"""Vector clocks and siblings, as in section 4.4 of DeCandia et al., "Dynamo" (SOSP 2007).

The clocks go back to Lamport 1978 and Mattern 1989. A clock is a tuple of (node, counter,
timestamp) entries, sorted by node. Only the counters are compared. An entry's timestamp, in
microseconds, says when the entry last advanced. A version is (clock, value, timestamp), and two
versions with the same clock are the same version. Siblings are versions of which none descends from
another.

A clock has one entry per coordinator. If two writes with the same context use the same coordinator,
the later write therefore supersedes the earlier write, as in the Dynamo paper. Dotted version
vectors (Preguica et al. 2010) would avoid that, and are not modelled.
"""

from collections.abc import Iterable
from operator import itemgetter
from typing import Any

from capray.policies.common.lww_cells import value_bytes

Clock = tuple[tuple[int, int, int], ...]
Version = tuple[Clock, Any, int]


def counter(clock: Clock, node: int) -> int:
    """Return the counter of `node` in a vector clock, or 0 if the clock has no such entry."""
    for entry in clock:
        if entry[0] == node:
            return entry[1]
    return 0


def descends(a: Clock, b: Clock) -> bool:
    """Return whether clock `a` descends from clock `b`, meaning that no counter of `b` is
    higher.
    """
    if a is b:
        return True
    place, count = 0, len(a)
    for node, number, _ in b:
        while place < count and a[place][0] < node:
            place += 1
        if place == count or a[place][0] != node or a[place][1] < number:
            return False
    return True


def merge(clocks: Iterable[Clock]) -> Clock:
    """Return the smallest vector clock that descends from all `clocks`.

    Of two entries with equal counters, the entry with the later timestamp is kept.
    """
    best: dict[int, tuple[int, int, int]] = {}
    for clock in clocks:
        for entry in clock:
            known = best.get(entry[0])
            if known is None or entry > known:
                best[entry[0]] = entry
    return tuple(best[node] for node in sorted(best))


def advance(clock: Clock, node: int, number: int, stamp: int) -> Clock:
    """Return `clock` with the counter of `node` raised to `number`."""
    kept = [entry for entry in clock if entry[0] != node]
    kept.append((node, number, stamp))
    kept.sort()
    return tuple(kept)


def truncate(clock: Clock, threshold: int) -> Clock:
    """Drop the oldest entries of a vector clock until it has fewer than `threshold` entries.

    On equal timestamps, the entry of the higher node stays. `threshold` must be at least 2.
    """
    if len(clock) < threshold:
        return clock
    newest = sorted(clock, key=lambda entry: (entry[2], entry[0]))[len(clock) - threshold + 1 :]
    return tuple(sorted(newest))


def version_sort_key(version: Version) -> tuple[int, ...]:
    """Return a sort key that puts each version after its ancestors, unless a clock was truncated.

    Versions are ordered by the sum of their counters, then by timestamp, and then by the entry that
    advanced last.
    """
    total, last = 0, (0, 0, 0)
    for node, number, stamp in version[0]:
        if not total or (stamp, number, node) > last:
            last = stamp, number, node
        total += number
    return (total, version[2], last[2], last[1])


def add(
    siblings: tuple[Version, ...], new: Version
) -> tuple[tuple[Version, ...], tuple[Version, ...]]:
    """Add a version to `siblings`, and return the new siblings and the versions that it replaced.

    If a sibling already descends from `new`, return the same `siblings` object and no replaced
    versions.
    """
    clock = new[0]
    for version in siblings:
        if descends(version[0], clock):
            return siblings, ()
    kept: list[Version] = []
    replaced: tuple[Version, ...] = ()
    for version in siblings:
        if descends(clock, version[0]):
            replaced += (version,)
        else:
            kept.append(version)
    if not kept:
        return (new,), replaced
    kept.append(new)
    kept.sort(key=itemgetter(0))
    return tuple(kept), replaced


def reconcile(versions: Iterable[Version]) -> tuple[Version, ...]:
    """Return the versions that no other version descends from, sorted by their vector clocks."""
    siblings: tuple[Version, ...] = ()
    for version in versions:
        if not siblings:
            siblings = (version,)
        elif version not in siblings:
            siblings = add(siblings, version)[0]
    return siblings


def has(siblings: tuple[Version, ...], version: Version) -> bool:
    """Return whether one of `siblings` equals `version` or descends from it."""
    for held in siblings:
        if descends(held[0], version[0]):
            return True
    return False


def last_write(siblings: tuple[Version, ...]) -> Version:
    """Return the sibling with the highest timestamp ("last write wins", section 6 of the paper).

    The larger value in byte order breaks a tie. `siblings` must not be empty.
    """
    return max(siblings, key=lambda version: (version[2], value_bytes(version[1]), version[0]))
