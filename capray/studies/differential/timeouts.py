"""Read and change the timeout after which a database reacts to a failed leader.

The timeout sets the length of a schedule's main fault, and it is the rule of thumb for an outage.
A model with a doubled or halved timeout shows whether the schedules can refute a wrong model.
"""

from __future__ import annotations

from msgspec.structs import replace

from capray.policies.profiles import profile_of
from capray.scenario.scenario import Scenario

WRONG_TIMEOUTS = {"doubled": 2.0, "halved": 0.5}
# The setting that decides when a failure is detected, and the lowest value that the product accepts
# if a halved value can fall below it.
_SETTINGS = {
    "etcd": ("election_timeout_us", 0),
    "redis": ("down_after_us", 0),
    "zookeeper": ("tick_time_us", 0),
    "mongodb": ("election_timeout_us", 0),
    "mysql": ("promote_after_us", 0),
    "patroni": ("ttl_us", 20_000_000),
    "cassandra": ("phi_convict_threshold", 5),
    "kafka": ("broker_session_timeout_us", 0),
}
_GROUP_SETTING = ("group_replication_member_expel_timeout_us", 0)


def failover_timeout_us(scenario: Scenario) -> int:
    """Return the configured time until a failover begins, or 0 for a database without a leader."""
    timeout = profile_of(scenario.policy_class).partition_timeout(scenario.policy_settings)
    return timeout.duration_us if timeout and scenario.policy_class.has_leader else 0


def with_scaled_timeout(scenario: Scenario, factor: float) -> Scenario | None:
    """Return the scenario with another timeout, or None if the product accepts no lower value."""
    is_group = getattr(scenario.policy_settings, "replication", "") == "group"
    name, lowest = _GROUP_SETTING if is_group else _SETTINGS[scenario.policy]
    before = getattr(scenario.policy_settings, name)
    if (after := max(lowest, round(before * factor))) == before:
        return None
    others = {k: v for k, v in scenario.settings.items() if k != name.removesuffix("_us")}
    return replace(scenario, settings={**others, name: after}).resolved()
