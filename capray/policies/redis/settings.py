"""Settings of the `redis` policy: redis.conf and sentinel.conf by their names.

Defaults are those of Redis 7.0's redis.conf, sentinel.conf and sentinel.c. Redis 2.6, which Jepsen
cut in 2013: `down_after` 5 s, `quorum` 3, `failover_delay` 5 s, `failover_delay_jitter` 10 s
(sentinel.c 2.6: SENTINEL_FAILOVER_FIXED_DELAY, SENTINEL_FAILOVER_MAX_RANDOM_DELAY).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.errors import Check, describe_failed_checks
from capray.replica import Settings

Count = Annotated[int, Meta(ge=1)]
Time = Annotated[int, Meta(ge=1)]  # microseconds
Pause = Annotated[int, Meta(ge=0)]  # the same, or none


class RedisSettings(Settings, frozen=True):
    """One primary, replicas and Sentinels on all nodes, clients on all nodes.

    primary: the node that is primary at first; an index from 0; by choice: node 0
    down_after: silence after which a Sentinel takes a process for down; microseconds; sentinel.conf
        7.0: 30 s; Jepsen (2.6): 5 s
    quorum: Sentinels that must agree that the primary is down; a number; sentinel.conf 7.0: 2;
        Jepsen: 3
    failover_timeout: after which a failover's step is given up; twice it, the pause before the
        next; microseconds; sentinel.conf 7.0: 180 s
    parallel_syncs: replicas told of a new primary at the same time; a number; sentinel.conf 7.0: 1
    failover_delay: a fixed wait before a failover; microseconds; sentinel.c 7.0: none; 2.6: 5 s
    failover_delay_jitter: and a random one, uniform up to this; microseconds; sentinel.c 7.0: none;
        2.6: 10 s
    replica_priorities: replica-priority of each node, 0: never promoted, empty: 100 for all;
        numbers; redis.conf 7.0: 100
    min_replicas_to_write: a primary refuses writes with fewer replicas in touch; a number, 0: off;
        redis.conf 7.0: 0
    min_replicas_max_lag: a replica is in touch that acknowledged within it, in whole seconds (0: no
        minimum); microseconds; redis.conf 7.0: 10 s
    repl_timeout: silence after which a replication link is closed, by either side; microseconds;
        redis.conf 7.0: 60 s
    repl_ping_replica_period: a primary pings its replicas this often; microseconds; redis.conf 7.0:
        10 s
    repl_backlog_size: stream kept for partial resynchronisation; bytes, 100 for each write;
        redis.conf 7.0: 1 MB
    repl_diskless_sync_delay: a full resynchronisation waits so long for more replicas to come, in
        whole seconds; microseconds; redis.conf 7.0: 5 s
    appendonly: append-only file, and when it is synced; redis.conf 7.0: no (snapshots only)
    query_timeout: a client gives up a command that was sent; microseconds; 1 s as the measured
        run's (docs/measured-servers.md)
    connect_timeout: a client gives up a command that it could not send; microseconds; 0.9 s: within
        the clients' 1 s deadline
    reset_sentinels: SENTINEL RESET is sent to all after a server was taken away, as Sentinel's
        documentation asks; false: by choice, as it is forgotten
    sentinel_only: the nodes that run a Sentinel and no Redis server; node numbers from 0; by
        default none
    kill_at: the time at which one Redis server is killed while the Sentinel on its node keeps
        running; microseconds; by default 0, which means never
    kill_for: how long the killed Redis server stays down before it restarts from its files;
        microseconds; by default 0, which means until its whole node restarts
    kill_node: the node whose Redis server `kill_at` kills; a node number from 0; by default the
        first primary
    """

    usual: ClassVar = {
        "down_after": ("5s", "10s", "30s", "2s", "1s", "500ms"),
        "min_replicas_to_write min_replicas_max_lag": ("0 10s", "1 10s", "1 1s"),
    }

    primary: int = 0
    down_after_us: Time = 30_000_000
    quorum: int = 2
    failover_timeout_us: Time = 180_000_000
    parallel_syncs: Count = 1
    failover_delay_us: Pause = 0
    failover_delay_jitter_us: Pause = 0
    replica_priorities: tuple[int, ...] = ()
    min_replicas_to_write: int = 0
    min_replicas_max_lag_us: Pause = 10_000_000
    repl_timeout_us: Time = 60_000_000
    repl_ping_replica_period_us: Time = 10_000_000
    repl_backlog_size: Annotated[int, Meta(ge=0)] = 1_048_576
    repl_diskless_sync_delay_us: Pause = 5_000_000
    appendonly: Literal["no", "everysec", "always"] = "no"
    query_timeout_us: Time = 1_000_000
    connect_timeout_us: Time = 900_000
    reset_sentinels: bool = False
    sentinel_only: tuple[int, ...] = ()
    kill_at_us: Pause = 0
    kill_for_us: Pause = 0
    kill_node: int | None = None

    @property
    def killed_node(self) -> int:
        """The node whose Redis server `kill_at` kills."""
        return self.primary if self.kill_node is None else self.kill_node

    def problems(self, nodes: int) -> list[str]:
        most, copies = max(nodes, 2), self.min_replicas_to_write
        priorities = self.replica_priorities
        fits = len(priorities) in (0, nodes) and min(priorities, default=0) >= 0
        sentinels = f"a number of Sentinels from 1 to {most}"
        replicas = f"a number of replicas from 0 to {most - 1}"
        checks = [
            ("primary", self.primary, 0 <= self.primary < nodes, f"a node from 0 to {nodes - 1}"),
            ("quorum", self.quorum, 1 <= self.quorum <= most, sentinels),
            ("min_replicas_to_write", copies, 0 <= copies < most, replicas),
            ("replica_priorities", priorities, fits, f"nothing, or {nodes} whole numbers from 0"),
        ]
        return describe_failed_checks([*checks, *self._process_checks(nodes)])

    def _process_checks(self, nodes: int) -> Iterator[Check]:
        """Yield the checks of the settings that separate Redis from its Sentinel."""
        is_valid = set(self.sentinel_only) <= set(range(nodes)) - {self.primary}
        accepts = f"nodes from 0 to {nodes - 1} other than the primary, which is {self.primary}"
        yield "sentinel_only", list(self.sentinel_only), is_valid, accepts
        if self.kill_node is not None:
            has_redis = 0 <= self.kill_node < nodes and self.kill_node not in self.sentinel_only
            accepts = f"a node from 0 to {nodes - 1} that runs a Redis server"
            yield "kill_node", self.kill_node, has_redis, accepts
        if self.kill_for_us or self.kill_node is not None:
            accepts = "a time above 0 if kill_for or kill_node is set"
            yield "kill_at_us", self.kill_at_us, self.kill_at_us > 0, accepts
