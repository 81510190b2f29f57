"""Find how long each client took to be served again after the last fault.

The time is measured for each unit of requests, which is a node's own client, a named client, or a
named client's requests to one shard (see capray.measures.inputs.request_units). All units count,
because every side of a partition is expected to serve once the partition has healed.
"""

from collections.abc import Iterator

import numpy as np

from capray.measures.inputs.history_columns import Flags
from capray.measures.inputs.request_units import RequestUnits
from capray.measures.inputs.request_waits import request_ends, time_to_first_success_us
from capray.measures.service.request_gaps import UnitRequests

STABLE_US = 30_000_000  # A client without a failure in this last part of a trial works again.


def recovery_times_us(
    units: RequestUnits, kind: str, heal_us: int, prompt_us: int
) -> Iterator[int | None]:
    """Yield the recovery time of each unit that sent a request of this `kind` after `heal_us`.

    The time is None if the unit never recovered. If the first success took at most `prompt_us`, the
    idle time before that request is subtracted.
    """
    ops = units.seen.history
    of_nodes = (ops.invoke >= heal_us) & ops.of[kind] & ~units.is_named
    for node in set(ops.node[of_nodes].tolist()):
        positions = np.flatnonzero(of_nodes & (ops.node == node))
        yield time_to_first_success_us(ops, positions, heal_us, prompt_us)
    for _, own in units.by_client():
        yield from _recovery_times_of_client(units, own, kind, heal_us, prompt_us)


def _recovery_times_of_client(
    units: RequestUnits, own: Flags, kind: str, heal_us: int, prompt_us: int
) -> Iterator[int | None]:
    """Yield a named client's recovery time, first for all its requests and then per shard.

    A shard may get no further request of this `kind` after a failure, so that no success shows its
    recovery. It is taken to have recovered at the end of that failure in two cases. Either the
    client's other shards recovered, or the client used the shard in the workload's last `STABLE_US`
    and had no failure at all in that period.
    """
    ops = units.seen.history
    sent = own & ops.of[kind] & (ops.invoke >= (units.seen.calendar.begins or 0))
    healthy = UnitRequests(units, sent & ops.ok, sent, sent & ~ops.ok).healthy_periods()
    has_recovered = any(since >= heal_us for since, _ in healthy)
    later = own & ops.of[""] & (ops.invoke >= heal_us)
    at_end = later & (ops.due >= int(ops.due[ops.of[""]].max()) - STABLE_US)
    is_stable = ops.ok[at_end].all()
    for _, positions in units.whole_and_shards(np.flatnonzero(later)):
        selected = positions[sent[positions]]
        if not len(selected):
            continue
        time_us = time_to_first_success_us(ops, selected, heal_us, prompt_us)
        if time_us is None and (has_recovered or is_stable and at_end[positions].any()):
            time_us = int(request_ends(ops, selected).max()) - heal_us
        yield time_us
