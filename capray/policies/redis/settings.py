"""The settings of the `redis` policy, named after the options in redis.conf and sentinel.conf.

The defaults are those of redis.conf, sentinel.conf and sentinel.c in Redis 7.0. To model Redis 2.6
as Jepsen tested it in 2013, set `down_after` to 5 s, `quorum` to 3, `failover_delay` to 5 s and
`failover_delay_jitter` to 10 s. The last two are SENTINEL_FAILOVER_FIXED_DELAY and
SENTINEL_FAILOVER_MAX_RANDOM_DELAY in sentinel.c of version 2.6.
"""

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.errors import Check, describe_failed_checks
from capray.replica import SECOND, Settings

Count = Annotated[int, Meta(ge=1)]
Time = Annotated[int, Meta(ge=1)]  # a duration in microseconds
Pause = Annotated[int, Meta(ge=0)]  # a duration in microseconds that may be 0
NO_FAILOVER_US = 24 * 3600 * SECOND  # This `down_after` stands for a cluster without Sentinel.


class RedisSettings(Settings, frozen=True):
    """The configuration of one Redis primary, its replicas, their Sentinels and the local clients.

    primary: The number of the node that is the primary at the start. The default is node 0, chosen
        for capray.
    down_after: How long a process must be unresponsive before a Sentinel considers it down.
        Sentinel calls it `down-after-milliseconds`. The default is 30 s, as in sentinel.conf of
        Redis 7.0. Jepsen used 5 s with Redis 2.6.
    quorum: The number of Sentinels that must agree that the primary is down. A failover also needs
        the votes of a majority of all Sentinels. It is the last argument of `sentinel monitor`. The
        default is 2, as in sentinel.conf of Redis 7.0. Jepsen used 3.
    failover_timeout: The time after which a Sentinel gives up a step of a failover. The Sentinel
        waits twice this time before it tries another failover. Sentinel calls it
        `failover-timeout`. The default is 180 s, as in sentinel.conf of Redis 7.0.
    parallel_syncs: The number of replicas that are reconfigured to follow a new primary at the same
        time. Sentinel calls it `parallel-syncs`. The default is 1, as in sentinel.conf of Redis
        7.0.
    ping_phase: How long after the start of a trial the Sentinels send their first pings, modulo the
        second between two pings. A failure is noticed from the first unanswered ping, so this phase
        can delay a failover by up to a second. By default the trial's seed selects it, and it is 0
        in a story.
    failover_delay: A fixed time that a Sentinel waits before it carries out a failover. The default
        is 0, as in sentinel.c of Redis 7.0. Redis 2.6 waited 5 s.
    failover_delay_jitter: The upper limit of a uniformly random wait that is added to
        `failover_delay`. The default is 0, as in sentinel.c of Redis 7.0. Redis 2.6 used 10 s.
    replica_priorities: The promotion priority of each node. Sentinel prefers lower numbers, and
        never promotes a replica with priority 0. Redis calls it `replica-priority`. By default
        every node has 100, as in redis.conf of Redis 7.0.
    min_replicas_to_write: The number of replicas that must be connected, with a lag within
        `min_replicas_max_lag`, for the primary to accept writes. Redis calls it
        `min-replicas-to-write`. The default is 0, which disables the check, as in redis.conf of
        Redis 7.0.
    min_replicas_max_lag: How recently a replica must have sent an acknowledgement to count for
        `min_replicas_to_write`. It is rounded down to whole seconds, and 0 disables the check.
        Redis calls it `min-replicas-max-lag`. The default is 10 s, as in redis.conf of Redis 7.0.
    repl_timeout: The time without traffic after which the primary or the replica closes a
        replication link. Redis calls it `repl-timeout`. The default is 60 s, as in redis.conf of
        Redis 7.0.
    repl_ping_replica_period: How often the primary pings its replicas. Redis calls it
        `repl-ping-replica-period`. The default is 10 s, as in redis.conf of Redis 7.0.
    repl_backlog_size: The number of bytes of the replication stream that are kept for partial
        resynchronization. Each write counts as 100 bytes. Redis calls it `repl-backlog-size`. The
        default is 1 MB, as in redis.conf of Redis 7.0.
    repl_diskless_sync_delay: How long the primary waits for more replicas before it starts a full
        resynchronization. It is rounded down to whole seconds. Redis calls it
        `repl-diskless-sync-delay`. The default is 5 s, as in redis.conf of Redis 7.0.
    appendonly: Whether Redis writes an append-only file, and whether it syncs that file every
        second or before every response. It combines the Redis options `appendonly` and
        `appendfsync`. The default is `no`, which leaves only RDB snapshots, as in redis.conf of
        Redis 7.0.
    save: Whether Redis has its default save points, at which it writes an RDB snapshot. It then also
        writes one when it shuts down. False stands for `save ""`. The default is true, as in
        redis.conf of Redis 7.0.
    stop_writes_on_bgsave_error: Whether Redis rejects writes after a snapshot has failed. Redis
        calls it `stop-writes-on-bgsave-error`. The default is true, as in redis.conf of Redis 7.0.
    shutdown_timeout: How long a Redis that has got SIGTERM waits for lagging replicas. Redis calls
        it `shutdown-timeout`. The default is 10 s, as in redis.conf of Redis 7.0.
    shutdown_on_sigterm: Whether Redis writes a snapshot at SIGTERM. Redis calls it
        `shutdown-on-sigterm`. By default it does so if it has save points, as in redis.conf of
        Redis 7.0.
    stop_hook: The script that runs on a primary before a clean stop. `failover` runs SENTINEL
        FAILOVER, as the chart redis-ha 4.39 does. `pause-and-failover` pauses writes first, as
        Bitnami's chart does. By default there is no script.
    stop_hook_timeout: How long the stop hook waits for the failover. The default is 30 s, as in the
        chart redis-ha 4.39. Bitnami's chart waits 20 s.
    sentinel_outlives_hook: Whether the node's Sentinel keeps running until the hook `failover` has
        ended. The default is true, chosen for capray. In the chart redis-ha 4.39, it does so only
        if `sentinel.lifecycle` delays its SIGTERM.
    query_timeout: How long a client on a node waits for the response to a command that it has sent.
        The default is 1 s, as in the runs on real servers in real_servers.toml.
    connect_timeout: How long a client on a node waits for a connection before its command fails.
        The default is 900 ms, chosen for capray to be shorter than the clients' deadline of 1 s.
    reset_sentinels: Whether the operator sends `SENTINEL RESET` to all Sentinels after removing a
        node, as the Sentinel documentation recommends. Otherwise the removed Sentinel still counts
        when a majority is computed. The default is false, chosen for capray because the step is
        easy to forget.
    sentinel_only: The numbers of the nodes that run a Sentinel and no Redis server. By default
        there are no such nodes.
    kill_at: The time at which one Redis server is killed while the Sentinel on its node keeps
        running. The default is 0, which means never.
    kill_for: How long the killed Redis server stays down before it restarts from its files. The
        default is 0, which means that it stays down until its whole node restarts.
    kill_node: The number of the node whose Redis server `kill_at` kills. The default is the first
        primary.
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
    save: bool = True
    ping_phase_us: Pause | None = None
    stop_writes_on_bgsave_error: bool = True
    shutdown_timeout_us: Pause = 10_000_000
    shutdown_on_sigterm: Literal["default", "save", "nosave"] = "default"
    stop_hook: Literal["none", "failover", "pause-and-failover"] = "none"
    stop_hook_timeout_us: Pause = 30_000_000
    sentinel_outlives_hook: bool = True

    @property
    def fails_over(self) -> bool:
        """Whether the Sentinels ever give up on a primary."""
        return self.down_after_us < NO_FAILOVER_US

    @property
    def required_replicas(self) -> int:
        """The number of replicas that a write needs. A lag of 0 whole seconds disables the check."""
        return self.min_replicas_to_write if self.min_replicas_max_lag_us >= SECOND else 0

    @property
    def saves_at_shutdown(self) -> bool:
        """Whether SIGTERM makes Redis write a snapshot (finishShutdown in server.c)."""
        if self.shutdown_on_sigterm == "default":
            return self.save
        return self.shutdown_on_sigterm == "save"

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
        per_node = f"an empty list, or {nodes} non-negative integers (one per node)"
        checks = [
            ("primary", self.primary, 0 <= self.primary < nodes, f"a node from 0 to {nodes - 1}"),
            ("quorum", self.quorum, 1 <= self.quorum <= most, sentinels),
            ("min_replicas_to_write", copies, 0 <= copies < most, replicas),
            ("replica_priorities", priorities, fits, per_node),
        ]
        return describe_failed_checks([*checks, *self._process_checks(nodes)])

    def _process_checks(self, nodes: int) -> Iterator[Check]:
        """Yield the checks of `sentinel_only` and of the settings that kill only a Redis server."""
        is_valid = set(self.sentinel_only) <= set(range(nodes)) - {self.primary}
        accepts = f"nodes from 0 to {nodes - 1} other than the primary, which is {self.primary}"
        yield "sentinel_only", list(self.sentinel_only), is_valid, accepts
        if self.kill_node is not None:
            has_redis = 0 <= self.kill_node < nodes and self.kill_node not in self.sentinel_only
            accepts = f"a node from 0 to {nodes - 1} that runs a Redis server"
            yield "kill_node", self.kill_node, has_redis, accepts
        if self.kill_for_us or self.kill_node is not None:
            accepts = "a duration above 0 if kill_for or kill_node is set"
            yield "kill_at_us", self.kill_at_us, self.kill_at_us > 0, accepts
