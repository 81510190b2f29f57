"""The configuration lines of Redis and Sentinel for each of the policy's settings."""

from capray.policies.common.render_config_files import Files, Line, renamed_line

FILES: Files = {
    "redis.conf": {
        "min_replicas_to_write": renamed_line("min-replicas-to-write {}", "min-slaves-to-write {}"),
        "min_replicas_max_lag": renamed_line("min-replicas-max-lag {s}", "min-slaves-max-lag {s}"),
        "repl_timeout": "repl-timeout {s}",
        "repl_backlog_size": "repl-backlog-size {}",
        "repl_ping_replica_period": renamed_line(
            "repl-ping-replica-period {s}", "repl-ping-slave-period {s}"
        ),
        "repl_diskless_sync_delay": "repl-diskless-sync-delay {s}",
        "shutdown_on_sigterm": "shutdown-on-sigterm {}",
        "shutdown_timeout": "shutdown-timeout {s}",
        "stop_writes_on_bgsave_error=true": "stop-writes-on-bgsave-error yes",
        "stop_writes_on_bgsave_error=false": "stop-writes-on-bgsave-error no",
        "appendonly=no": Line("appendonly no", ("aof_enabled",), {"true": "everysec"}),
        "appendonly": Line("appendonly yes\nappendfsync {}", needs="appendonly"),
    },
    "sentinel.conf": {
        "quorum": Line("sentinel monitor mymaster HOST 6379 {}", ("quorum",)),
        "down_after": Line(
            "sentinel down-after-milliseconds mymaster {ms}", ("SENTINEL_DOWN_AFTER",)
        ),
        "failover_timeout": Line("sentinel failover-timeout mymaster {ms}", ("SENTINEL_FAILOVER",)),
        "parallel_syncs": "sentinel parallel-syncs mymaster {}",
    },
}
