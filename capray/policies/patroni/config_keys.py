"""The configuration lines of Patroni for each of the policy's settings."""

from capray.policies.common.render_config_files import Files, Line, renamed_line
from capray.policies.postgres.config_keys import SERVER

FILES: Files = {
    "patronictl edit-config": {
        "ttl": "ttl: {s}",
        "loop_wait": "loop_wait: {s}",
        "retry_timeout": "retry_timeout: {s}",
        "primary_start_timeout": renamed_line(
            "primary_start_timeout: {s}", "master_start_timeout: {s}"
        ),
        "maximum_lag_on_failover": "maximum_lag_on_failover: {}",
        "synchronous_mode": Line("synchronous_mode: {}", words={"quorum": "true"}),
        "synchronous_mode_strict": "synchronous_mode_strict: {}",
        "failsafe_mode": "failsafe_mode: {}",
        "use_pg_rewind": "postgresql:\n  use_pg_rewind: {}",
        "replication_slots": "postgresql:\n  use_slots: {}",
    },
    "postgresql.conf": SERVER,
}
