"""The settings of Redis with Sentinel that have no effect in some modes."""

from capray.policies.redis.settings import RedisSettings
from capray.scenario.setting_rules import Rule, lock_rule

RULES = (
    Rule[RedisSettings](
        "min_replicas_max_lag",
        lambda settings, _: not settings.min_replicas_to_write,
        "min_replicas_to_write is 0",
    ),
    Rule[RedisSettings](
        "stop_hook_timeout", lambda settings, _: settings.stop_hook == "none", "stop_hook is none"
    ),
    Rule[RedisSettings](
        "sentinel_outlives_hook",
        lambda settings, _: settings.stop_hook != "failover",
        "stop_hook is not failover",
    ),
    Rule[RedisSettings](
        "stop_writes_on_bgsave_error",
        lambda settings, _: settings.appendonly != "no" or not settings.save,
        "the model takes periodic snapshots only with save and without appendonly",
    ),
)
LIBRARY_RULES = {"redis": (lock_rule("ttl retry"),)}
NODE_CLIENT_SETTINGS = ("query_timeout", "connect_timeout")
