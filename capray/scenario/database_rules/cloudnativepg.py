"""The settings of PostgreSQL with CloudNativePG that have no effect in some modes."""

from capray.policies.cloudnativepg.settings import CloudNativePgSettings
from capray.scenario.database_rules.postgres import SERVER_RULES
from capray.scenario.setting_rules import Rule

RULES = (
    *SERVER_RULES,
    Rule[CloudNativePgSettings](
        "synchronous_method data_durability",
        lambda settings, _: not settings.synchronous_number,
        "synchronous_number is 0",
    ),
    Rule[CloudNativePgSettings](
        "lease_retry_period",
        lambda settings, _: not settings.lease_duration_us,
        "there is no lease (lease_duration is 0)",
    ),
    Rule[CloudNativePgSettings](
        "liveness_probe_timeout liveness_grace_period",
        lambda settings, _: not settings.isolation_check,
        "isolation_check is false",
    ),
    Rule[CloudNativePgSettings](
        "failover_delay data_durability",
        lambda settings, _: not settings.reconciliation_loop,
        "reconciliation_loop is false",
    ),
)
NODE_CLIENT_SETTINGS = ("query_timeout", "standby_reads")
