"""Estimate how often named clients must send for the bounds of an outage to lie close together.

The bounds differ by the idle time before a unit's first failure and after its last. With Poisson
arrivals, each of these two times is exponential. In 95% of trials, their sum stays below about
`5 + ln N` mean intervals between a unit's requests in all of N units.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

import numpy as np

from capray.measures.service.outages import OutageFinder

INTERVALS_OF_ONE_UNIT = 5
LEAST_MARGIN_US = 500_000


def count_requests_to_resolve(finder: OutageFinder, kind: str) -> int | None:
    """Return how many requests each client must send within the wanted distance of the bounds.

    Only a part of those requests are of this `kind` and go to the least used shard that had
    failures. The result is None if a higher rate may not help, because some writes have an unknown
    outcome.
    """
    ops, units = finder.ops, finder.units
    counted = finder.of_counted_clients & ops.of[""]
    of_kind = counted & ops.of[kind]
    if not of_kind.any() or (of_kind & finder.unverified).any():
        return None
    _, shards = units.shards
    if shards is None:
        shards = np.zeros(len(ops), np.int64)
    if (failed := of_kind & ~ops.ok).any():
        of_kind &= np.bincount(shards[failed], minlength=int(shards.max()) + 1)[shards] > 0
    names = [client.group for client in units.clients]
    groups = np.array([*map(names.index, names), -1], np.int64)[units.sessions]
    interval = unit_count = 0
    for group in set(groups[of_kind].tolist()):
        is_member = groups == group
        by_shard = np.bincount(shards[of_kind & is_member])
        by_shard = by_shard[by_shard > 0]
        interval = max(interval, -(-int((counted & is_member).sum()) // int(by_shard.min())))
        unit_count += names.count(names[group]) * len(by_shard)
    # Three quarters of the bit length approximate ln N, and are the same on every platform.
    return interval * (INTERVALS_OF_ONE_UNIT + 3 * unit_count.bit_length() // 4)


def suggest_rate(row: Mapping[str, Any], column: str, limit_us: float) -> str:
    """Return a clause on the rate that should settle a limit between an outage's bounds, or "".

    At that rate, the bounds differ by half the distance from the present lower bound to the limit.

    >>> row = {"outage_lower_bound_write_us": 10_000_000, "requests_to_resolve_write": 62}
    >>> suggest_rate(row, "gap_write_us", 30_000_000)
    'a rate of about 7 requests/s for each client should settle it'
    """
    kind = column.removeprefix("gap_").removesuffix("_us")
    if not (requests := row.get(f"requests_to_resolve_{kind}")):
        return ""
    margin_us = max((limit_us - row[f"outage_lower_bound_{kind}_us"]) / 2, LEAST_MARGIN_US)
    rate = math.ceil(requests * 1_000_000 / margin_us)
    step = 10 ** max(len(str(rate)) - 2, 0)  # This rounds up to two significant digits.
    rate = -(-rate // step) * step
    unit = "request/s" if rate == 1 else "requests/s"
    return f"a rate of about {rate} {unit} for each client should settle it"
