"""Find how long each client took to be served again after the last fault.

The time is measured for each unit of requests, which is a node's own client, a named client, or a
named client's requests to one shard (see capray.measures.inputs.request_units). All units count,
because every side of a partition is expected to serve once the partition has healed.

A unit with a low request rate may fail once just after the heal, and then send no further request of
that kind. Such a unit has not been seen to stay unavailable, so its recovery is unresolved.
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from capray.measures.inputs.history_columns import Flags, Times
from capray.measures.inputs.request_units import RequestUnits
from capray.measures.inputs.request_waits import request_ends, time_to_first_success_us
from capray.measures.service.request_gaps import UnitRequests

STABLE_US = 30_000_000  # A client without a failure in this last part of a trial works again.


class Recovery(NamedTuple):
    """The longest recovery time of any unit, which is None if some unit had no success.

    With `is_unresolved`, no such unit was asked in the second half of the time after the heal.
    """

    time_us: int | None
    is_unresolved: bool = False


def find_recovery(units: RequestUnits, kind: str, heal_us: int, prompt_us: int) -> Recovery:
    """Return how long it took until every unit had a request of this `kind` served after `heal_us`.

    If a unit's first success took at most `prompt_us`, the idle time before it is subtracted.
    """
    ops = units.seen.history
    times = list(_recovery_times(units, kind, heal_us, prompt_us))
    failing = [int(ops.due[sent].max()) for time_us, sent in times if time_us is None]
    if not failing:
        return Recovery(max(time_us or 0 for time_us, _ in times))
    return Recovery(None, 2 * max(failing) < heal_us + int(ops.due[ops.of[""]].max()))


def _recovery_times(
    units: RequestUnits, kind: str, heal_us: int, prompt_us: int
) -> Iterator[tuple[int | None, Times]]:
    """Yield the recovery time of each unit, with the positions of its requests after the heal."""
    ops = units.seen.history
    of_nodes = (ops.invoke >= heal_us) & ops.of[kind] & ~units.is_named
    for node in set(ops.node[of_nodes].tolist()):
        positions = np.flatnonzero(of_nodes & (ops.node == node))
        yield time_to_first_success_us(ops, positions, heal_us, prompt_us), positions
    for _, own in units.by_client():
        yield from _recovery_times_of_client(units, own, kind, heal_us, prompt_us)


def _recovery_times_of_client(
    units: RequestUnits, own: Flags, kind: str, heal_us: int, prompt_us: int
) -> Iterator[tuple[int | None, Times]]:
    """Yield a named client's recovery time, first for all its requests and then per shard.

    A shard may get no further request of this `kind` after a failure, so that no success shows its
    recovery. It is taken to have recovered at the end of that failure in two cases. Either the
    client's other shards recovered, or the client used the shard in the workload's last `STABLE_US`
    and had no failure at all in that period.
    """
    ops = units.seen.history
    sent = own & ops.of[kind] & (ops.invoke >= (units.seen.calendar.begins or 0))
    unverified = np.zeros(len(ops), bool)
    healthy = UnitRequests(units, sent & ops.ok, sent, sent & ~ops.ok, unverified).healthy_periods()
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
        yield time_us, selected
