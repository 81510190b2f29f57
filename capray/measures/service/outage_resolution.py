"""Estimate the request rate that named clients need to measure an outage precisely.

An outage has a lower and an upper bound, and is measured for each unit, which is one client's
requests to one shard. The bounds differ by the idle time before a unit's first failure and after
its last. With Poisson arrivals, each of these two times is exponential. In 95% of trials, their sum
stays below about `5 + ln N` mean intervals between a unit's requests in all of N units.
"""

import numpy as np

from capray.measures.service.outages import OutageFinder

INTERVALS_OF_ONE_UNIT = 5


def count_requests_to_resolve(finder: OutageFinder, kind: str) -> int | None:
    """Return how many requests each named client must send within the desired precision.

    For example, a result of 60 means that at 60 requests/s the outage's bounds should differ by
    less than 1 s. The number covers all of a client's requests, although only some are of this
    `kind` and go to the least used shard that had failures.

    The result is None if no named client sent such a request. It is also None if some writes may or
    may not have been lost, because a higher rate may then not help.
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
