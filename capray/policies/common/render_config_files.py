"""Settings as the real stores take them: the lines for their configuration files.

Decides: what a setting is called there, in which file it stands, and in which unit.
May not know: which settings are good, who asks.
Sources: the example files and manuals that each store's `settings.py` names.

What is part of a set-up (which node is the primary) or of the simulation has no line.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import ceil

from capray.errors import duration_us

Files = Mapping[str, Mapping[str, str]]  # a file -> a setting -> its line
SECOND_US, MILLISECOND_US = 1_000_000, 1_000
# In a line {} is the value; {ms} and {s} are a time in that unit; {on} is on or off.
TRANSACTIONS = {
    "isolation=read-committed": "default_transaction_isolation = 'read committed'",
    "isolation=repeatable-read": "default_transaction_isolation = 'repeatable read'",
    "isolation=serializable": "default_transaction_isolation = 'serializable'",
    "lock_timeout": "lock_timeout = {ms}",
    "idle_in_transaction_session_timeout": "idle_in_transaction_session_timeout = {ms}",
    "tcp_keepalives_idle": "tcp_keepalives_idle = {s}",
    "tcp_keepalives_interval": "tcp_keepalives_interval = {s}",
    "tcp_keepalives_count": "tcp_keepalives_count = {}",
    "tcp_user_timeout": "tcp_user_timeout = {ms}",
}
SERVER = {
    **TRANSACTIONS,
    "synchronous_commit": "synchronous_commit = {}",
    "max_standby_streaming_delay": "max_standby_streaming_delay = {ms}",
    "hot_standby_feedback": "hot_standby_feedback = {on}",
    "wal_receiver_timeout": "wal_receiver_timeout = {ms}",
    "wal_sender_timeout": "wal_sender_timeout = {ms}",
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
            "min_replicas_to_write": "min-replicas-to-write {}",
            "min_replicas_max_lag": "min-replicas-max-lag {s}",
            "repl_timeout": "repl-timeout {s}",
            "repl_backlog_size": "repl-backlog-size {}",
            "appendonly": "appendonly yes\nappendfsync {}",
            "appendonly=no": "appendonly no",
        },
        "sentinel.conf": {
            "quorum": "sentinel monitor mymaster HOST 6379 {}",
            "down_after": "sentinel down-after-milliseconds mymaster {ms}",
            "failover_timeout": "sentinel failover-timeout mymaster {ms}",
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
        },
        "producer.properties": {
            "acks": "acks={}",
            "enable_idempotence": "enable.idempotence={}",
            "linger": "linger.ms={ms}",
            "request_timeout": "request.timeout.ms={ms}",
            "delivery_timeout": "delivery.timeout.ms={ms}",
        },
    },
    "cassandra": {
        "cassandra.yaml": {
            "hinted_handoff": "hinted_handoff_enabled: {}",
            "max_hint_window": "max_hint_window: {ms}ms",
            "read_request_timeout": "read_request_timeout: {ms}ms",
            "write_request_timeout": "write_request_timeout: {ms}ms",
            "phi_convict_threshold": "phi_convict_threshold: {}",
            "commitlog_sync": "commitlog_sync: {}",
            "commitlog_sync_period": "commitlog_sync_period: {ms}ms",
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
            "wtimeout": "wtimeoutMS={ms}",
            "read_concern=default": "",
            "read_concern": "readConcernLevel={}",
            "read_preference": "readPreference={}",
            "retry_writes": "retryWrites={}",
            "connect_timeout": "connectTimeoutMS={ms}",
            "socket_timeout": "socketTimeoutMS={ms}",
            "heartbeat_frequency": "heartbeatFrequencyMS={ms}",
        },
        "settings of rs.reconfig()": {
            "election_timeout": "electionTimeoutMillis: {ms}",
            "heartbeat_timeout": "heartbeatTimeoutSecs: {s}",
            "catch_up_timeout=none": "catchUpTimeoutMillis: -1",
            "catch_up_timeout": "catchUpTimeoutMillis: {ms}",
            "chaining_allowed": "chainingAllowed: {}",
        },
    },
    "mysql": {
        "my.cnf": {
            "replication=semisync": "plugin_load_add = semisync_source.so;semisync_replica.so\n"
            "rpl_semi_sync_source_enabled = ON\nrpl_semi_sync_replica_enabled = ON",
            "replication=group": "plugin_load_add = group_replication.so\n"
            "group_replication_single_primary_mode = ON",
            **{name: f"{name} = {unit}" for name, unit in MYSQL_VARIABLES.items()},
        },
        "CHANGE REPLICATION SOURCE TO": {
            "source_connect_retry": "SOURCE_CONNECT_RETRY = {s}",
            "source_retry_count": "SOURCE_RETRY_COUNT = {}",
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
            "primary_start_timeout": "primary_start_timeout: {s}",
            "maximum_lag_on_failover": "maximum_lag_on_failover: {}",
            "synchronous_mode": "synchronous_mode: {}",
            "synchronous_mode_strict": "synchronous_mode_strict: {}",
            "failsafe_mode": "failsafe_mode: {}",
            "use_pg_rewind": "postgresql:\n  use_pg_rewind: {}",
            "replication_slots": "postgresql:\n  use_slots: {}",
        },
        "postgresql.conf": SERVER,
    },
}


def render_config_files(policy: str, settings: Mapping[str, object]) -> dict[str, list[str]]:
    """The lines that set a real store so, by the file in which they stand.

    `settings` are as they are typed or stand in a scenario: `"3s"`, `1`, `True`. A time that the
    store takes in whole seconds is rounded up. Raises InputError for a time that is none.
    """
    values = {name.removesuffix("_us"): _typed(value) for name, value in settings.items()}
    files = {}
    for file, known in FILES.get(policy, {}).items():
        lines: list[str] = []
        for key, form in known.items():
            name, _, only = key.partition("=")
            value = values.get(name)
            if value is not None and (only == value if only else f"{name}={value}" not in known):
                lines += _filled(form, name, value).splitlines()
        if lines:
            files[file] = list(dict.fromkeys(lines))
    return files


def _typed(value: object) -> str:
    text = str(value)
    return text.lower() if text.lower() in ("true", "false") else text


def _filled(form: str, name: str, value: str) -> str:
    is_time = "{ms}" in form or "{s}" in form
    us = duration_us(int(value) if value.lstrip("-").isdecimal() else value, name) if is_time else 0
    on = "on" if value in ("true", "1") else "off"
    return form.format(value, ms=ceil(us / MILLISECOND_US), s=ceil(us / SECOND_US), on=on)
