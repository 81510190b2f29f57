"""Pure functions on Redis replication IDs and offsets, and a primary's record of a replica.

A server starts a new replication ID when it becomes a primary. Its lineage lists each ID with the
first offset that was written under that ID. replication.py compares lineages to decide whether a
replica can resynchronize partially, and which writes a full resynchronization discards.

Source: "Replication ID explained" in the Redis documentation.
"""

from collections.abc import Iterable

import msgspec

from capray.policies.redis.messages import Lineage
from capray.replica import SECOND as SECOND_US


class Attached(msgspec.Struct):
    """A primary's record of a connected replica: its last acknowledged offset and the time.

    `online` is false while the replica waits for a full resynchronization.
    """

    acked: int
    acked_at: int
    online: bool = True


def count_good_replicas(replicas: Iterable[Attached], now: int, max_lag_us: int) -> int:
    """Count the online replicas whose last acknowledgement is at most `max_lag_us` old.

    All times are rounded down to whole seconds, as in refreshGoodSlavesCount.
    """
    second, lag = now // SECOND_US, max_lag_us // SECOND_US
    return sum(
        replica.online and second - replica.acked_at // SECOND_US <= lag for replica in replicas
    )


def max_psync_offset(lineage: Lineage, length: int, replid: int) -> int:
    """Return the highest offset from which a replica with ID `replid` may resync partially.

    For the server's current replication ID this is `length`, the server's own offset. For its
    previous ID it is the offset at which the server was promoted. For any other ID it is -1.
    """
    if replid == lineage[-1][0]:
        return length
    if len(lineage) > 1 and replid == lineage[-2][0]:
        return lineage[-1][1] - 1
    return -1


def branch_rank(promoted_at: int, started_at: int) -> int:
    """Return the number by which a trial's record orders the writes of a new replication ID.

    The time of the primary's promotion counts first, and the time at which the ID began second. A
    restarted primary thus outranks its own earlier writes, even if it has lost them, but never a
    primary that has replaced it. Both times count in steps of 0.1 s, so that a year fits 29 bits.
    """
    return (promoted_at // 100_000 << 29) + started_at // 100_000 + 2


def shared_offset(one: Lineage, length: int, other: Lineage, other_length: int) -> int:
    """Return the last offset that two replication histories have in common.

    `length` and `other_length` are the last offsets of the two histories.
    """
    shared = 0
    for i, branch in enumerate(one):
        if i >= len(other) or other[i] != branch:
            break
        ends = [
            line[i + 1][1] - 1 if i + 1 < len(line) else last
            for line, last in ((one, length), (other, other_length))
        ]
        shared = min(ends)
    return shared
