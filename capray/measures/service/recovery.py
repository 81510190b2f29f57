"""Find how long each unit of clients took to be served again after the last fault.

The units are those of outages (see capray.measures.inputs.request_units). All of them count here,
because every side of a partition is expected to serve once the partition has healed.
"""

from __future__ import annotations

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
    """Yield the recovery time of each unit that sent a `read` or `write` after `heal_us`.

    None stands for a unit that never recovered. A request slower than `prompt_us` has waited.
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
    """Yield the recovery time of a named client, over all shards and for each shard.

    A shard may get no request of this kind after its last failure. It has then recovered with that
    failure if the client's other shards recovered, or if it served the client in a stable end.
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
