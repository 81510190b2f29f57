"""The configuration lines of PostgreSQL and repmgr for each of the policy's settings."""

import re

from capray.policies.common.render_config_files import Files, Line

NO_STANDBYS = "''"  # This stands for an empty synchronous_standby_names that overrides another.
_STANDBY_NAMES = re.compile(r"(?i)(?:(first|any)? ?([0-9]{1,3}) ?\()?([^()${}]*)\)?")


def _number_standbys(text: str) -> str | None:
    """Replace the names in synchronous_standby_names with the nodes 1, 2 and so on."""
    if text == NO_STANDBYS:
        return ""
    match = _STANDBY_NAMES.fullmatch(" ".join(text.split()))
    if match is None:
        return None
    method, count, names = match.groups()
    numbers = ", ".join(str(number + 1) for number in range(names.count(",") + 1))
    listed = "*" if "*" in names else numbers
    return f"{(method or 'first').upper()} {count} ({listed})" if count else listed


TRANSACTIONS = {
    "isolation=read-committed": "default_transaction_isolation = 'read committed'",
    "isolation=repeatable-read": "default_transaction_isolation = 'repeatable read'",
    "isolation=serializable": "default_transaction_isolation = 'serializable'",
    "deadlock_timeout": "deadlock_timeout = {ms}",
    "max_pred_locks_per_page": "max_pred_locks_per_page = {}",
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
    "fsync": "fsync = {on}",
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
        "synchronous_standby_names": Line(
            "synchronous_standby_names = '{}'", convert=_number_standbys
        ),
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
