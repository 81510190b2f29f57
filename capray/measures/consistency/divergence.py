"""The distance between replicas over time, and when they agreed again.

Decides: divergence and convergence, from the versions that replicas applied.
May not know: clients' answers, policies.

Two replicas of a key differ at an instant iff their newest versions differ, both among all writes
and among those older than the grace. So what is under way is no divergence, a lag that lasts is
(even if each newest version is young), and so are two sides that each go on writing. Where a
replica held several newest at once (siblings), the order is partial: then they differ iff one holds
a write older than the grace that the other neither holds nor has replaced, step by step; where
updates commute (a counter, a set), likewise, and none replaces another. A write's age counts from
its invocation. A replica that is down is left out while it is.

The curve is sampled every SAMPLE_US (in long trials: as many whole SAMPLE_US as keep it within
MOST_SAMPLES), so the area is a sum of integers.

divergence_area: share of live replicas' pairs that differ, but for writes younger than 0.2 s; times
    seconds
divergence_final: that share at the end
convergence: from heal until every live replica has each key's newest write acknowledged before, or
    a later one
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Mapping
from fractions import Fraction
from functools import reduce
from operator import or_
from typing import NamedTuple

import numpy as np

from capray.checkers.verdict import NEVER_US
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.history_columns import Flags, Times
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.replica_version_intervals import Held, KeyVersions
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("divergence_area", "V", how="count", line="divergence (fraction x seconds)"),
    Definition("divergence_final", "V"),
    Definition("convergence", "V", how="us", line="convergence after healing"),
)
# replication within it is no divergence; above the round trip of the presets, and TCP's least
# retransmission time-out
GRACE_US = 200_000
SAMPLE_US = 100_000
MOST_SAMPLES = 2_000


def measure(seen: TrialData) -> Row:
    """`divergence_columns` and `convergence_columns`, of a trial."""
    end = seen.record.end
    return {
        **divergence_columns(seen.keys, seen.calendar, end),
        **convergence_columns(seen.keys, seen.calendar, end, seen.kept),
    }


class Sample(NamedTuple):
    """One point of the divergence curve: at `at` microseconds `differing` of `pairs` (key, pair of
    live replicas) differ."""

    at: int
    differing: int
    pairs: int


def sampling_times(end: int) -> tuple[int, list[int]]:
    """The curve's step, and its instants from 0 to `end`; the last is `end` itself."""
    step = _step(end)
    return step, [*range(0, end, step), end]


def _step(end: int) -> int:
    return SAMPLE_US * max(1, -(-end // (SAMPLE_US * MOST_SAMPLES)))


def sample_divergence(
    keys: dict[str, KeyVersions], calendar: FaultTimeline, end: int, grace_us: int = GRACE_US
) -> list[Sample]:
    """The divergence curve from 0 to `end`."""
    points = _curve(keys, calendar, end, grace_us)
    return [Sample(*point) for point in zip(*[column.tolist() for column in points])]


def _curve(
    keys: dict[str, KeyVersions], calendar: FaultTimeline, end: int, grace_us: int = GRACE_US
) -> tuple[Times, Times, Times]:
    """The same as three columns."""
    at = np.append(np.arange(0, end, _step(end)), end)  # as `sampling_times` has it
    differing, pairs = np.zeros(len(at), np.int64), np.zeros(len(at), np.int64)
    live: dict[tuple[int, ...], tuple[Flags, Times]] = {}
    for holdings in keys.values():
        if holdings.replicas not in live:
            up = _up(holdings.replicas, calendar, at)
            count = up.sum(axis=0)
            live[holdings.replicas] = up, count * (count - 1) // 2
        up, both_up = live[holdings.replicas]
        pairs += both_up
        if holdings.siblings or holdings.merges:
            differing += _by_cover(holdings, at.tolist(), up, grace_us)
            continue
        rank, born = np.array(holdings.rank, np.int64), np.array(holdings.born, np.int64)
        if holdings.since is None or _lags(holdings.since, born + grace_us):
            newest, settled = (_highest(holdings, at, rank, old) for old in (born, born + grace_us))
            for i in range(len(up) - 1):
                differ = (newest[i] != newest[i + 1 :]) & (settled[i] != settled[i + 1 :])
                differing += (differ & up[i] & up[i + 1 :]).sum(axis=0, dtype=np.int32)
    return at, differing, pairs


def _up(replicas: tuple[int, ...], calendar: FaultTimeline, at: Times) -> Flags:
    """Which of the replicas are not down at each instant: a row a replica."""
    up = np.ones((len(replicas), len(at)), bool)
    for row, node in zip(up, replicas):
        if node in calendar.down:
            row[:] = [not calendar.failed_at(node, t) for t in at.tolist()]
    return up


def _lags(since: Times, old: Times) -> bool:
    """Whether some write was not everywhere by when it was old."""
    return bool(((since > old[:, None]).any(axis=1) & (since < NEVER_US).any(axis=1)).any())


def _highest(holdings: KeyVersions, grid: Times, rank: Times, old: Times) -> Times:
    """The highest rank that each replica holds (a row) at each instant, among writes that are `old`
    by then; -1 for nothing."""
    if holdings.since is not None:  # what is held stays
        order, end = np.argsort(rank, kind="stable"), int(grid[-1])  # the higher comes later
        when = np.maximum(holdings.since, old[:, None])[order]
        place = np.where(when > end, len(grid), -(-when // _step(end)))
        new = np.full(
            (len(grid) + 1, len(holdings.replicas)), -1, np.int64
        )  # the last: after the end
        new[place, np.arange(len(holdings.replicas))] = rank[order, None]
        return np.maximum.accumulate(new[:-1]).T
    instants = grid.tolist()
    highest = np.full((len(holdings.replicas), len(grid)), -1, np.int64)
    for row, node in zip(highest, holdings.replicas):
        for write, since, until in sorted(
            holdings.held.get(node, ()), key=lambda one: rank[one[0]]
        ):
            first = bisect_left(instants, max(since, old[write]))
            row[first : bisect_left(instants, until)] = rank[write]
    return highest


# ---- where the order is partial ------------------------------------------------------------------


def superseded_write_masks(found: KeyVersions) -> list[int]:
    """For each write, as bits: itself and all that it replaced, step by step."""
    cover = [1 << write for write in range(len(found.born))]
    steps = [step for replica in found.on.values() for step in replica.replaced.items()]
    changed = True
    while changed:
        changed = False
        for write, older in steps:
            new = cover[write]
            for one in older:
                new |= cover[one]
            changed = changed or new != cover[write]
            cover[write] = new
    return cover


def _changes(held: list[Held], cover: list[int]) -> list[tuple[int, int]]:
    """(instant, what the replica covers from then on), ascending."""
    events = [(start, True, write) for write, start, _ in held]
    events += [(end, False, write) for write, _, end in held if end != NEVER_US]
    out, bits, there = [], 0, set[int]()
    for at, begins, write in sorted(events):
        if begins:
            there.add(write)
            bits |= cover[write]
        else:
            there.discard(write)
            bits = _union(cover[one] for one in there)
        out.append((at, bits))
    return out


def _union(bits: Iterable[int]) -> int:
    return reduce(or_, bits, 0)


def _by_cover(holdings: KeyVersions, at: list[int], up: Flags, grace_us: int) -> Times:
    """Pairs of which one covers a write older than the grace that the other does not: all pairs but
    those in one class of equal covers."""
    cover = superseded_write_masks(holdings)
    lines = [_changes(holdings.held.get(node, []), cover) for node in holdings.replicas]
    births = sorted((born, write) for write, born in enumerate(holdings.born))
    place, bits = [0] * len(lines), [0] * len(lines)
    out, old, next_birth = [], 0, 0
    for column, t in enumerate(at):
        while next_birth < len(births) and births[next_birth][0] + grace_us <= t:
            old |= 1 << births[next_birth][1]
            next_birth += 1
        classes: dict[int, int] = {}
        for i, line in enumerate(lines):
            while place[i] < len(line) and line[place[i]][0] <= t:
                bits[i] = line[place[i]][1]
                place[i] += 1
            if up[i, column]:
                classes[bits[i] & old] = classes.get(bits[i] & old, 0) + 1
        count = sum(classes.values())
        out.append(count * (count - 1) // 2 - sum(n * (n - 1) // 2 for n in classes.values()))
    return np.array(out, np.int64)


# ---- convergence ---------------------------------------------------------------------------------


def converged_at(found: KeyVersions, kept: set[int], live: list[int], heal: int) -> int | None:
    """When, from heal on, the last live replica of a key came to hold the newest write acknowledged
    before heal, or one that replaces it.

    `heal` where that was so already, or nothing was asked for; null where it was not so at the end.
    Lost writes are not waited for.
    """
    due = [
        write
        for write, acked in enumerate(found.acked)
        if acked is not None and acked <= heal and write in kept and write not in found.removed
    ]
    if not due:
        return heal
    if found.siblings or found.merges:
        cover = superseded_write_masks(found)
        wanted = _union(1 << write for write in due)
        steps = [
            [(at, wanted & ~bits == 0) for at, bits in _changes(found.held.get(node, []), cover)]
            for node in live
        ]
    else:
        target = max([found.rank[write] for write in due])
        steps = [_reached(found, node, target) for node in live]
    return _settled(steps, heal)


def _reached(holdings: KeyVersions, node: int, target: int) -> list[tuple[int, bool]]:
    """(instant, does the replica hold the target or newer, or has forgotten it with a tombstone,
    from then on)."""
    deltas: dict[int, int] = {}
    purged = holdings.purged.get(node, ())
    for write, start, end in holdings.held.get(node, ()):
        if holdings.rank[write] >= target:
            deltas[start] = deltas.get(start, 0) + 1
            if end != NEVER_US and write not in purged:
                deltas[end] = deltas.get(end, 0) - 1
    out, count = [], 0
    for at in sorted(deltas):
        count += deltas[at]
        out.append((at, count > 0))
    return out


def _settled(steps: list[list[tuple[int, bool]]], heal: int) -> int | None:
    """When the last of several conditions became true for good; null where one is not true at the
    end."""
    latest = heal
    for line in steps:
        if not line or not line[-1][1]:
            return None
        since = next((i for i in range(len(line) - 1, -1, -1) if not line[i][1]), -1) + 1
        latest = max(latest, line[since][0])
    return latest


def convergence_columns(
    keys: dict[str, KeyVersions] | None,
    calendar: FaultTimeline,
    end: int,
    kept: Mapping[str, set[int]] | None = None,
) -> Row:
    """convergence_us, and convergence_censored: true (and convergence_us null) where the trial
    ended first. `kept`: by key the writes that are not lost; else what any live replica keeps."""
    heal = calendar.heals
    row: Row = {"convergence_us": None, "convergence_censored": None}
    if keys is None or heal is None or heal > end:
        return row
    live = calendar.up_at(end)
    times = [
        converged_at(
            holdings,
            holdings.kept(live) if kept is None else kept[key],
            [node for node in holdings.replicas if node in live],
            heal,
        )
        for key, holdings in keys.items()
    ]
    known = [at for at in times if at is not None]
    censored = len(known) < len(times)
    return {
        "convergence_us": None if censored or not times else max(known) - heal,
        "convergence_censored": censored,
    }


def divergence_columns(
    keys: dict[str, KeyVersions] | None, calendar: FaultTimeline, end: int
) -> Row:
    """divergence_area (share x seconds, over the whole trial) and divergence_final (the share at
    the end); null where versions are not known, or no key has two live replicas."""
    nothing: Row = {"divergence_area": None, "divergence_final": None}
    if keys is None:
        return nothing
    at, differing, pairs = _curve(keys, calendar, end)
    if not pairs.any():
        return nothing
    spans = differing[:-1] * np.diff(at)
    area = sum(
        (
            Fraction(int(spans[pairs[:-1] == count].sum()), count)
            for count in np.unique(pairs[:-1]).tolist()
            if count
        ),
        Fraction(0),
    )
    last = int(pairs[-1])
    return {
        "divergence_area": float(area / 1_000_000),
        "divergence_final": int(differing[-1]) / last if last else None,
    }
