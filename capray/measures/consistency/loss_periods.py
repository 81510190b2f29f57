"""Find the periods in which writes were acknowledged and then lost, whose length is the RPO.

The time between two consecutive lost writes belongs to such a period, unless the loss paused in
between. It paused if the client of either write sent another write to the same shard, and that
write failed or survived. The result is the union of the periods in three sequences of lost writes:

- The writes of each client. No failure of another client can interrupt this sequence.
- The writes of each client to one shard, which is a log or a set of keys with the same replicas. A
  client can lose all writes to one shard while its writes to other shards fail or survive.
- The writes of all clients together, because many slow clients may each lose only a single write.

The last two sequences can be sparse, so they never join writes that were lost to different faults.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from capray.measures.inputs.phases import Span
from capray.measures.inputs.trial_data import TrialData
from capray.record.operation_kinds import DELETES
from capray.record.record import Operation
from capray.scenario.fault_kinds import kind_named

Route = tuple[Hashable, Hashable]  # a client, and the shard to which it writes


class LostWrite(NamedTuple):
    """An acknowledged write that was lost, with its times in microseconds."""

    invoked_us: int
    acknowledged_us: int
    route: Route


def lost_write_time_us(seen: TrialData, lost: Sequence[int]) -> int:
    """Return the length of time in which the writes of some client were being lost.

    `lost` holds the positions of the lost writes in the history.
    """
    if not lost:
        return 0
    lost_positions = set(lost)
    writes: list[LostWrite] = []
    not_lost_us: dict[Route, list[int]] = defaultdict(list)
    for position in np.flatnonzero(seen.history.of["write"]).tolist():
        op = seen.history[position]
        if position in lost_positions:
            writes.append(LostWrite(op.invoke, op.complete or op.invoke, _route_of(op, seen)))
        elif op.f not in DELETES or op.type != "ok":  # A dropped delete may have done no harm.
            not_lost_us[_route_of(op, seen)].append(op.invoke)
    writes.sort(key=lambda write: write.invoked_us)
    for times in not_lost_us.values():
        times.sort()
    starts = sorted(fault.at for fault in seen.calendar.faults)
    ends = sorted(fault.until for fault in seen.calendar.faults if fault.until is not None)

    by_client, by_route = _group(writes)

    def paused(first: LostWrite, second: LostWrite) -> bool:
        between = first.invoked_us, second.invoked_us
        return any(_any_within(not_lost_us[write.route], between) for write in (first, second))

    def different_faults(first: LostWrite, second: LostWrite) -> bool:
        between = first.invoked_us, second.invoked_us
        return _any_within(starts, between) and _any_within(ends, between)

    pairs = [pair for own in by_client for pair in pairwise(own)]
    pairs += [
        pair for own in (writes, *by_route) for pair in pairwise(own) if not different_faults(*pair)
    ]
    periods = [(write.invoked_us, write.acknowledged_us) for write in writes]
    periods += [(a.invoked_us, b.invoked_us) for a, b in pairs if not paused(a, b)]
    return max(_covered_us(periods), 1)  # Even a write without latency must violate an RPO of 0.


def does_loss_reach_start(seen: TrialData, lost: Sequence[int]) -> bool:
    """Return whether a crash lost writes all the way back to the start of the trial.

    If so, a cluster that had run for longer could have lost more. `lost` holds the positions of the
    lost writes in the history.

    Only the shards that lost a write from before a crash are examined. The result is true if the
    earliest acknowledged write to any of them was lost. They are examined together, because a
    rarely written shard can get its first write at any time.
    """
    kinds = ((fault.at, kind_named(fault.kind)) for fault in seen.calendar.faults)
    crashes_us = [at for at, kind in kinds if kind.ends_process or kind.erases_disk]
    if not (lost and crashes_us):
        return False
    history = seen.history
    last_crash_us = max(crashes_us)
    earlier = {position for position in lost if history[position].invoke < last_crash_us}
    shards = {seen.shard_of(history[position].key) for position in earlier}
    writes = (
        position
        for position in np.flatnonzero(history.of["write"]).tolist()
        if history[position].type == "ok"
        and history[position].f not in DELETES  # A dropped delete may have done no harm.
        and seen.shard_of(history[position].key) in shards
    )
    return min(writes, key=lambda position: history[position].invoke, default=None) in earlier


def _route_of(op: Operation, seen: TrialData) -> Route:
    """Return the client that sent a write, and the shard that the write's key belongs to."""
    # A remote client keeps its session when it moves to another server.
    client = ("node", op.node) if op.session is None else ("session", op.session)
    return client, seen.shard_of(op.key)


def _group(writes: list[LostWrite]) -> tuple[list[list[LostWrite]], list[list[LostWrite]]]:
    """Group the lost `writes` in two ways, and return both lists of groups.

    The first list has a group for each client. The second has a group for each combination of a
    client and a shard.
    """
    by_client: dict[Hashable, list[LostWrite]] = defaultdict(list)
    by_route: dict[Route, list[LostWrite]] = defaultdict(list)
    for write in writes:
        by_client[write.route[0]].append(write)
        by_route[write.route].append(write)
    return list(by_client.values()), list(by_route.values())


def _any_within(times: Sequence[int], span: Span) -> bool:
    """Return whether any of the sorted `times` lies strictly inside `span`."""
    return bisect_right(times, span[0]) < bisect_left(times, span[1])


def _covered_us(periods: Iterable[Span]) -> int:
    """Return the total length of the union of `periods`."""
    total, counted_until = 0, None
    for start, end in sorted(periods):
        start = start if counted_until is None else max(start, counted_until)
        counted_until = max(start, end)
        total += counted_until - start
    return total
