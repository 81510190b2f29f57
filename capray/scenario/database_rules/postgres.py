"""The settings of PostgreSQL with repmgr that have no effect in some modes."""

from capray.policies.postgres.server_settings import ServerSettings
from capray.policies.postgres.settings import PostgresSettings
from capray.scenario.scenario import Scenario
from capray.scenario.setting_rules import TRANSACTION_RULE, Rule


def _has_no_standby(settings: PostgresSettings, scenario: Scenario) -> bool:
    """Return whether the cluster has no standby. A node that a fault adds counts as a standby."""
    return settings.standby < 0 and not settings.standbys and not scenario.outsiders


# These rules also apply to the servers that Patroni manages.
SERVER_RULES = (
    TRANSACTION_RULE,
    Rule[ServerSettings]("writeback_seed", lambda settings, _: settings.fsync, "fsync is on"),
    Rule[ServerSettings](
        "query_at max_standby_streaming_delay hot_standby_feedback",
        lambda settings, _: not settings.query_for_us,
        "no long query runs on a standby (query_for is 0)",
    ),
    Rule[ServerSettings](
        "max_standby_streaming_delay hot_standby_feedback query_at query_for",
        lambda settings, _: not settings.vacuum_at_us,
        "no VACUUM conflicts with a standby's query (vacuum_at is 0)",
    ),
)
RULES = (
    *SERVER_RULES,
    Rule[PostgresSettings](
        "wal_receiver_timeout wal_sender_timeout wal_receiver_status_interval "
        "wal_retrieve_retry_interval replication_slots wal_kept",
        _has_no_standby,
        "there is no standby (see standby and standbys)",
    ),
    Rule[PostgresSettings](
        "reconnect_attempts reconnect_interval conninfo_timeout failover_timeout priorities locations",
        lambda settings, _: settings.promotion == "manual",
        "promotion is manual",
    ),
    Rule[PostgresSettings](
        "reconnect_attempts reconnect_interval",
        lambda settings, _: bool(settings.failover_timeout_us),
        "failover_timeout replaces the reconnection attempts of repmgr",
    ),
)
NODE_CLIENT_SETTINGS = ("query_timeout", "standby_reads")
