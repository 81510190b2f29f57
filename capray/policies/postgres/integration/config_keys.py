"""The configuration lines of PostgreSQL and repmgr for each of the policy's settings."""

from __future__ import annotations

from capray.policies.common.render_config_files import Files, Line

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
FILES: Files = {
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
}
