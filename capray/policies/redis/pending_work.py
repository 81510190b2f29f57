"""What a Redis node still has to do after a fault, which keeps a trial running."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.redis.failover import NONE
from capray.policies.redis.messages import NOBODY
from capray.policies.redis.replication import ONLINE
from capray.policies.redis.sentinel_watched_process import PING_PERIOD_US
from capray.replica import PendingWork

if TYPE_CHECKING:
    from capray.policies.redis.replica import Redis


def work_of_sentinel(node: Redis) -> PendingWork | None:
    """Return the failover that a node's Sentinel runs or is about to start, or None."""
    sentinel = node.sentinel
    primary = sentinel.redis[sentinel.master]
    if sentinel.failover.state != NONE:
        return PendingWork("was still running a failover")
    if sentinel.o_down:
        return PendingWork("was still waiting for the Sentinels' next attempt at a failover")
    if primary.s_down:
        return PendingWork("was still waiting for enough Sentinels to see the primary as down")
    is_suspect = primary.silence(node.now) > PING_PERIOD_US or primary.master != NOBODY
    if is_suspect and node.settings.fails_over:
        return PendingWork("was still waiting for down_after to expire")
    return None


def work_of_server(node: Redis) -> PendingWork | None:
    """Return the reason why a node's Redis has not settled into the role that Sentinel gives it."""
    server = node.server
    primary = node.sentinel.current_master
    if not server.is_running:
        return None
    if server.has_disk_error:
        return PendingWork("was still rejecting writes after a disk error")
    if server.master == NOBODY and primary != node.node:
        return PendingWork("was still acting as a primary, although it had been replaced")
    if server.master == NOBODY:
        return None
    if server.master != primary:
        what = "was still following a former primary"
    elif server.link != ONLINE:
        what = "was still resynchronizing with the primary"
    else:
        return None
    return PendingWork(what, can_lose_writes=False, can_cause_outage=server.needed > 0)
