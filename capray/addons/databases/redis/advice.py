"""The faults and fixes that `capray run --config` tries for Redis with Sentinel."""

from collections.abc import Sequence
from typing import ClassVar

from capray.addons.configs.advice import Advice, Change, Settings
from capray.addons.configs.advice.placed_lines import key_value_pairs
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults.usual_faults import MAX_LENGTH_US
from capray.policies.redis.settings import RedisSettings

ON_SERVERS = "redis-cli on every server, followed by CONFIG REWRITE"
ON_SENTINELS = "redis-cli on every Sentinel"
FENCED = {"min_replicas_to_write": "1", "min_replicas_max_lag": "2s"}


class RedisAdvice(Advice):
    follower = "replica"
    read_routing = ("reads",)
    has_manual_promotion = True
    example_names = ("mymaster",)
    flag = "--{key} {value}"
    # These versions are from src/config.c of each release.
    renamed_in = (5, 0)
    added_in: ClassVar = {"shutdown_on_sigterm": (7, 0), "shutdown_timeout": (7, 0)}
    at_least = ("min_replicas_to_write",)
    at_most = ("down_after",)
    prices: ClassVar = {
        "min_replicas_to_write": "The primary rejects writes while too few replicas are running.",
        "min_replicas_to_write=0": "",
        "min_replicas_max_lag": (
            "Replicas report once a second, so one that stalls for about {value} no longer counts "
            "for min-replicas-to-write."
        ),
        "appendonly=always": "Each write waits for the disk, which lowers the write throughput.",
        "appendonly=no": "A server that restarts has only the data of its last snapshot.",
        "down_after": "A command or a pause that blocks the primary for {value} causes a failover.",
    }
    steps: ClassVar = {
        "appendonly": (
            "If the append-only file is off, run CONFIG SET appendonly yes, and wait until INFO "
            "shows no AOF rewrite in progress or scheduled, and aof_last_bgrewrite_status:ok. A "
            "server that restarts earlier with the new line can start empty."
        ),
        "appendonly=no": "Run BGSAVE on every server, because the next start loads the snapshot.",
    }
    file_steps: ClassVar = {
        "redis.conf": (
            "Change every server, because any of them can become the primary. Apply each line with "
            "CONFIG SET too, because a restart of a primary without persistence erases its replicas."
        ),
        "sentinel.conf": (
            "Stop one Sentinel at a time, replace its old line and start it again, because a "
            "running Sentinel rewrites its file. Keep your primary's name and address."
        ),
        ON_SENTINELS: "Replace mymaster with your primary's name.",
    }
    tried_on = "Redis 7.0"
    tried: ClassVar = {
        **dict.fromkeys(
            ("redis.conf", ON_SERVERS),
            """min_replicas_to_write min_replicas_max_lag repl_timeout repl_backlog_size
            repl_ping_replica_period repl_diskless_sync_delay shutdown_on_sigterm shutdown_timeout
            stop_writes_on_bgsave_error=true stop_writes_on_bgsave_error=false appendonly
            appendonly=no""",
        ),
        **dict.fromkeys(
            ("sentinel.conf", ON_SENTINELS), "quorum down_after failover_timeout parallel_syncs"
        ),
    }

    def fixes(self, settings: RedisSettings) -> Sequence[Settings]:
        # A cluster without Sentinel is read as one whose Sentinels never give up on the primary.
        has_sentinel = settings.down_after_us < MAX_LENGTH_US
        faster = [{**FENCED, "down_after": "5s"}] if has_sentinel else []
        return FENCED, {"appendonly": "always"}, *faster

    def describe_reads(self, settings: RedisSettings) -> str:
        return (
            "Reads go only to the primary. To read from replicas, add a client group with the "
            "setting reads=replica."
        )

    def describe_unsynced_default(self, settings: RedisSettings) -> str:
        return "" if settings.appendonly == "always" else "Redis does not sync each write"

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Use commands for a running server, and an operator's short form of Sentinel's lines."""
        pairs = [" ".join(pair) for pair in key_value_pairs(config.policy, change)]
        if change.setting == "quorum":  # Only the file has it as a part of `sentinel monitor`.
            pairs = [f"quorum {change.value}"]
        is_sentinel = change.file == "sentinel.conf"
        if is_sentinel and change.place and change.place.form == "list":
            return change._replace(lines=tuple(pairs))
        if not change.is_for_running_server:
            return change
        if is_sentinel:
            lines = tuple(f"SENTINEL SET mymaster {pair}" for pair in pairs)
            return change._replace(file=ON_SENTINELS, lines=lines)
        return change._replace(file=ON_SERVERS, lines=tuple(f"CONFIG SET {pair}" for pair in pairs))


ADVICE = RedisAdvice()
