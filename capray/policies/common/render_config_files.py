"""The table that maps capray's settings to lines in the products' configuration files.

The table serves both directions. `render_config_files` writes the lines that `capray choose`
recommends, and `capray.configs` uses `config_keys` to read a user's files and the products' own
names in `--set`. To support a new key, add its line to `FILES`. The key's name and unit are taken
from that line.

A setting that describes the topology (such as which node is the primary) or the simulation has no
line. The lines follow the sample files and manuals that each policy's `settings.py` cites.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from math import ceil
from types import MappingProxyType
from typing import NamedTuple

from capray.errors import duration_us


class Line(NamedTuple):
    """An entry of `FILES` that needs more than a template to be read back.

    Attributes:
        template: The text to write. `{}` is the value, `{ms}` and `{s}` are a duration in that
            unit, and `{on}` is `on` or `off`.
        names: Other names of the key, such as those of older versions or of a container image.
        words: The product's spellings of values, each with capray's value.
        needs: The name of a boolean key that must be true for this key to have an effect.
    """

    template: str
    names: tuple[str, ...] = ()
    words: Mapping[str, str] = MappingProxyType({})
    needs: str = ""


class ConfigKey(NamedTuple):
    """One entry of `FILES`, prepared for reading.

    Attributes:
        setting: The name of capray's setting, without `_us`.
        name: The product's name of the key. It is empty if the line is not a key with a value.
        unit: The unit of a bare number, `ms` or `s`. It is empty if the value is not a duration.
        line: The entry of the table.
        fixed: For an entry `setting=value`, the value that the line stands for. Otherwise empty.
        spelling: For an entry `setting=value`, how the product spells the value.
    """

    setting: str
    name: str
    unit: str
    line: Line
    fixed: str = ""
    spelling: str = ""


# A file's name -> a setting -> its line. An entry `setting=value` is the line for that one value.
Files = Mapping[str, Mapping[str, str | Line]]
SECOND_US, MILLISECOND_US = 1_000_000, 1_000
_KEY_AND_VALUE = re.compile(
    r"\s*(?:sentinel |ALTER TABLE t WITH )?'?([A-Za-z][\w.-]*)'?(?:\s*[=:]\s*| )"
    r"(?:mymaster (?:HOST 6379 )?)?('[^']*'|[^ ;]+);?"
)


def _mysql_names(name: str) -> tuple[str, ...]:
    """Return a MySQL variable's name before 8.0.26, and both names with the prefix `loose`."""
    old_name = name.replace("source", "master").replace("replica_", "slave_")
    return old_name, f"loose_{name}", f"loose_{old_name}"


def _cassandra_duration(name: str) -> Line:
    """Return the line of a duration whose name ended in `_in_ms` before Cassandra 4.1."""
    return Line(f"{name}: {{ms}}ms", (f"{name}_in_ms",))


TRANSACTIONS = {
    "isolation=read-committed": "default_transaction_isolation = 'read committed'",
    "isolation=repeatable-read": "default_transaction_isolation = 'repeatable read'",
    "isolation=serializable": "default_transaction_isolation = 'serializable'",
    "deadlock_timeout": "deadlock_timeout = {ms}",
    "lock_timeout": "lock_timeout = {ms}",
    "idle_in_transaction_session_timeout": "idle_in_transaction_session_timeout = {ms}",
    "tcp_keepalives_idle": "tcp_keepalives_idle = {s}",
    "tcp_keepalives_interval": "tcp_keepalives_interval = {s}",
    "tcp_keepalives_count": "tcp_keepalives_count = {}",
    "tcp_user_timeout": "tcp_user_timeout = {ms}",
}
SERVER: dict[str, str | Line] = {
    **TRANSACTIONS,
    "synchronous_commit": Line(
        "synchronous_commit = {}", ("synchronous_commit_mode",), {"true": "on", "false": "off"}
    ),
    "max_standby_streaming_delay": "max_standby_streaming_delay = {ms}",
    "hot_standby_feedback": "hot_standby_feedback = {on}",
    "wal_receiver_timeout": "wal_receiver_timeout = {ms}",
    "wal_sender_timeout": "wal_sender_timeout = {ms}",
    "wal_receiver_status_interval": "wal_receiver_status_interval = {s}",
    "wal_retrieve_retry_interval": "wal_retrieve_retry_interval = {ms}",
}
MYSQL_VARIABLES = {  # the settings that are system variables, with the form of their values
    "transaction_isolation": "{}",
    "innodb_lock_wait_timeout": "{s}",
    "innodb_rollback_on_timeout": "{on}",
    "innodb_deadlock_detect": "{on}",
    "wait_timeout": "{s}",
    "max_connections": "{}",
    "rpl_semi_sync_source_timeout": "{ms}",
    "rpl_semi_sync_source_wait_for_replica_count": "{}",
    "rpl_semi_sync_source_wait_point": "{}",
    "replica_net_timeout": "{s}",
    "group_replication_consistency": "{}",
    "group_replication_member_expel_timeout": "{s}",
    "group_replication_unreachable_majority_timeout": "{s}",
    "group_replication_autorejoin_tries": "{}",
    "group_replication_exit_state_action": "{}",
    "group_replication_paxos_single_leader": "{on}",
}
FILES: dict[str, Files] = {
    "rdbms": {"postgresql.conf": TRANSACTIONS},
    "redis": {
        "redis.conf": {
            "min_replicas_to_write": Line("min-replicas-to-write {}", ("min-slaves-to-write",)),
            "min_replicas_max_lag": Line("min-replicas-max-lag {s}", ("min-slaves-max-lag",)),
            "repl_timeout": "repl-timeout {s}",
            "repl_backlog_size": "repl-backlog-size {}",
            "repl_ping_replica_period": Line(
                "repl-ping-replica-period {s}", ("repl-ping-slave-period",)
            ),
            "repl_diskless_sync_delay": "repl-diskless-sync-delay {s}",
            "appendonly=no": Line("appendonly no", ("aof_enabled",), {"true": "everysec"}),
            "appendonly": Line("appendonly yes\nappendfsync {}", needs="appendonly"),
        },
        "sentinel.conf": {
            "quorum": Line("sentinel monitor mymaster HOST 6379 {}", ("quorum",)),
            "down_after": Line(
                "sentinel down-after-milliseconds mymaster {ms}", ("SENTINEL_DOWN_AFTER",)
            ),
            "failover_timeout": Line(
                "sentinel failover-timeout mymaster {ms}", ("SENTINEL_FAILOVER",)
            ),
            "parallel_syncs": "sentinel parallel-syncs mymaster {}",
        },
    },
    "etcd": {
        "etcd.conf.yml": {
            "heartbeat_interval": "heartbeat-interval: {ms}",
            "election_timeout": "election-timeout: {ms}",
            "pre_vote": "pre-vote: {}",
            "snapshot_count": "snapshot-count: {}",
            "strict_reconfig_check": "strict-reconfig-check: {}",
            "initial_election_tick_advance": "initial-election-tick-advance: {}",
        },
        "etcdctl": {
            "read_consistency=linearizable": "get --consistency=l",
            "read_consistency=serializable": "get --consistency=s",
            "new_members=learner": "member add --learner",
        },
    },
    "zookeeper": {
        "zoo.cfg": {
            "tick_time": "tickTime={ms}",
            "init_limit": "initLimit={}",
            "sync_limit": "syncLimit={}",
            "reconfig_enabled": "reconfigEnabled={}",
            "connection_timeout": "cnxTimeout={ms}",
        },
        "your program": {
            "read_mode=sync": "sync(path) before each read",
            "session_timeout": "sessionTimeout = {ms}",
        },
    },
    "kafka": {
        "server.properties": {
            "default_replication_factor": "default.replication.factor={}",
            "min_insync_replicas": "min.insync.replicas={}",
            "unclean_leader_election_enable": "unclean.leader.election.enable={}",
            "replica_lag_time_max": "replica.lag.time.max.ms={ms}",
            "broker_heartbeat_interval": "broker.heartbeat.interval.ms={ms}",
            "broker_session_timeout": "broker.session.timeout.ms={ms}",
            "replica_socket_timeout": "replica.socket.timeout.ms={ms}",
            "replica_fetch_wait_max": "replica.fetch.wait.max.ms={ms}",
            "controller_quorum_fetch_timeout": "controller.quorum.fetch.timeout.ms={ms}",
            "controller_quorum_election_timeout": "controller.quorum.election.timeout.ms={ms}",
            "leader_imbalance_check_interval": "leader.imbalance.check.interval.seconds={s}",
        },
        "producer.properties": {
            "acks": Line("acks={}", words={"-1": "all"}),
            "enable_idempotence": "enable.idempotence={}",
            "linger": "linger.ms={ms}",
            "request_timeout": "request.timeout.ms={ms}",
            "delivery_timeout": "delivery.timeout.ms={ms}",
            "retry_backoff": "retry.backoff.ms={ms}",
            "metadata_max_age": "metadata.max.age.ms={ms}",
            "max_in_flight_requests_per_connection": "max.in.flight.requests.per.connection={}",
        },
    },
    "cassandra": {
        "cassandra.yaml": {
            "hinted_handoff": "hinted_handoff_enabled: {}",
            "max_hint_window": _cassandra_duration("max_hint_window"),
            "read_request_timeout": _cassandra_duration("read_request_timeout"),
            "write_request_timeout": _cassandra_duration("write_request_timeout"),
            "cas_contention_timeout": _cassandra_duration("cas_contention_timeout"),
            "hints_flush_period": _cassandra_duration("hints_flush_period"),
            "internode_timeout": Line("internode_timeout: {}", ("cross_node_timeout",)),
            "endpoint_snitch=simple": Line("endpoint_snitch: SimpleSnitch", ("snitch",)),
            "endpoint_snitch=gossiping_property_file": (
                "endpoint_snitch: GossipingPropertyFileSnitch"
            ),
            "dynamic_snitch": "dynamic_snitch: {}",
            "phi_convict_threshold": "phi_convict_threshold: {}",
            "commitlog_sync": "commitlog_sync: {}",
            "commitlog_sync_period": _cassandra_duration("commitlog_sync_period"),
        },
        "cqlsh": {
            "replication_factor": "-- in ALTER KEYSPACE, for each data centre:\n"
            "'replication_factor': {}",
            "gc_grace": "ALTER TABLE t WITH gc_grace_seconds = {s};",
            "write_consistency=SERIAL": "UPDATE ... IF ...;  -- for writes",
            "write_consistency": "CONSISTENCY {};  -- for writes",
            "read_consistency": "CONSISTENCY {};  -- for reads",
        },
    },
    "mongodb": {
        "the connection string": {
            "w=default": "",
            "w": "w={}",
            "j": "journal={}",
            "wtimeout": Line("wtimeoutMS={ms}", ("wtimeout",)),
            "read_concern=default": "",
            "read_concern": "readConcernLevel={}",
            "read_preference": "readPreference={}",
            "retry_writes": "retryWrites={}",
            "retry_reads": "retryReads={}",
            "server_selection_timeout": "serverSelectionTimeoutMS={ms}",
            "connect_timeout": "connectTimeoutMS={ms}",
            "socket_timeout": "socketTimeoutMS={ms}",
            "heartbeat_frequency": "heartbeatFrequencyMS={ms}",
        },
        "settings of rs.reconfig()": {
            "election_timeout": "electionTimeoutMillis: {ms}",
            "heartbeat_interval": "heartbeatIntervalMillis: {ms}",
            "heartbeat_timeout": "heartbeatTimeoutSecs: {s}",
            "catch_up_timeout=none": "catchUpTimeoutMillis: -1",
            "catch_up_timeout": "catchUpTimeoutMillis: {ms}",
            "chaining_allowed": "chainingAllowed: {}",
            "catch_up_takeover_delay": "catchUpTakeoverDelayMillis: {ms}",
        },
    },
    "mysql": {
        "my.cnf": {
            "replication=semisync": Line(
                "plugin_load_add = semisync_source.so;semisync_replica.so\n"
                "rpl_semi_sync_replica_enabled = ON\nrpl_semi_sync_source_enabled = ON",
                _mysql_names("rpl_semi_sync_source_enabled"),
                {"off": "async"},
            ),
            "replication=group": Line(
                "plugin_load_add = group_replication.so\n"
                "group_replication_single_primary_mode = ON",
                _mysql_names("group_replication_single_primary_mode"),
            ),
            **{
                name: Line(f"{name} = {unit}", _mysql_names(name))
                for name, unit in MYSQL_VARIABLES.items()
            },
        },
        "CHANGE REPLICATION SOURCE TO": {
            "source_connect_retry": "SOURCE_CONNECT_RETRY = {s}",
            "source_retry_count": "SOURCE_RETRY_COUNT = {}",
        },
        "your failover tool": {
            "promote_after=0s": "",
            "promote_after": "# promote a replica after {s} s without the source",
        },
        "sysctl.conf": {
            "tcp_keepalive_time": "net.ipv4.tcp_keepalive_time = {s}",
            "tcp_keepalive_intvl": "net.ipv4.tcp_keepalive_intvl = {s}",
            "tcp_keepalive_probes": "net.ipv4.tcp_keepalive_probes = {}",
        },
    },
    "dynamo": {
        "riak.conf": {
            "n": "buckets.default.n_val = {}",
            "w": "buckets.default.w = {}",
            "r": "buckets.default.r = {}",
            "client=merging": "buckets.default.allow_mult = true",
            "client=last-write-wins": "buckets.default.allow_mult = false",
        },
        "each request": {"sloppy_quorum": "sloppy_quorum={}"},
    },
    "postgres": {
        "postgresql.conf": {
            "synchronous=true": "synchronous_standby_names = '*'",
            "synchronous=false": "synchronous_standby_names = ''",
            "synchronous_standby_names": "synchronous_standby_names = '{}'",
            **SERVER,
        },
        "repmgr.conf": {
            "promotion": "failover={}",
            "replication_slots": "use_replication_slots={}",
            "monitor_interval": "monitor_interval_secs={s}",
            "reconnect_attempts": "reconnect_attempts={}",
            "reconnect_interval": "reconnect_interval={s}",
        },
    },
    "patroni": {
        "patronictl edit-config": {
            "ttl": "ttl: {s}",
            "loop_wait": "loop_wait: {s}",
            "retry_timeout": "retry_timeout: {s}",
            "primary_start_timeout": Line("primary_start_timeout: {s}", ("master_start_timeout",)),
            "maximum_lag_on_failover": "maximum_lag_on_failover: {}",
            "synchronous_mode": Line("synchronous_mode: {}", words={"quorum": "true"}),
            "synchronous_mode_strict": "synchronous_mode_strict: {}",
            "failsafe_mode": "failsafe_mode: {}",
            "use_pg_rewind": "postgresql:\n  use_pg_rewind: {}",
            "replication_slots": "postgresql:\n  use_slots: {}",
        },
        "postgresql.conf": SERVER,
    },
}


@cache
def config_keys(policy: str) -> tuple[ConfigKey, ...]:
    """Return the keys of a policy's product in the order of the table.

    >>> [(key.name, key.unit) for key in config_keys("zookeeper")][:2]
    [('tickTime', 'ms'), ('initLimit', '')]
    """
    keys = []
    for entries in FILES.get(policy, {}).values():
        for label, entry in entries.items():
            setting, _, fixed = label.partition("=")
            line = Line(entry) if isinstance(entry, str) else entry
            unit = next((unit for unit in ("ms", "s") if f"{{{unit}}}" in line.template), "")
            pair = _KEY_AND_VALUE.fullmatch(line.template.rpartition("\n")[2])
            name, spelling = (pair[1], pair[2].strip("'")) if pair else ("", "")
            if line.template:
                keys.append(ConfigKey(setting, name, unit, line, fixed, spelling if fixed else ""))
    return tuple(keys)


def render_config_files(policy: str, settings: Mapping[str, object]) -> dict[str, list[str]]:
    """Return the lines that give the real product these settings, grouped by file.

    The values are as a user types them or as a scenario holds them, such as `"3s"`, `1` or `True`.
    A duration that the product takes in whole seconds is rounded up. Raises InputError for an
    invalid duration.
    """
    values = {name.removesuffix("_us"): format_value(value) for name, value in settings.items()}
    files = {}
    for file, entries in FILES.get(policy, {}).items():
        lines: list[str] = []
        for label, entry in entries.items():
            name, _, fixed = label.partition("=")
            value = values.get(name)
            if value is None:
                continue
            if fixed == value if fixed else f"{name}={value}" not in entries:
                template = entry if isinstance(entry, str) else entry.template
                lines += _fill_template(template, name, value).splitlines()
        if lines:
            files[file] = list(dict.fromkeys(lines))
    return files


def format_value(value: object) -> str:
    """Return the value of a setting as `--set` takes it, such as `true` or `1,2`."""
    if isinstance(value, (list, tuple)):
        return ",".join(map(str, value)) or "none"
    text = str(value)
    return text.lower() if text.lower() in ("true", "false", "none") else text


def _fill_template(template: str, name: str, value: str) -> str:
    is_time = "{ms}" in template or "{s}" in template
    us = duration_us(int(value) if value.lstrip("-").isdecimal() else value, name) if is_time else 0
    on = "on" if value in ("true", "1") else "off"
    return template.format(value, ms=ceil(us / MILLISECOND_US), s=ceil(us / SECOND_US), on=on)
