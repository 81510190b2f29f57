"""The settings of Redis with Sentinel that have no effect in some modes."""

from __future__ import annotations

from capray.scenario.setting_rules import Rule, lock_rule

RULES = (
    Rule(
        "min_replicas_max_lag",
        lambda settings, _: not settings.min_replicas_to_write,
        "min_replicas_to_write is 0",
    ),
)
LIBRARY_RULES = {"redis": (lock_rule("ttl retry"),)}
NODE_CLIENT_SETTINGS = ("query_timeout", "connect_timeout")
