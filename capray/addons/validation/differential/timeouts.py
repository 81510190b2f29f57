"""Read and change the timeout after which a database reacts to a failed leader.

The timeout sets the length of a schedule's main fault, and it is the rule of thumb for an outage.
A model with a doubled or halved timeout shows whether the schedules can refute a wrong model.
"""

from msgspec.structs import replace

from capray.policies.profiles import profile_of
from capray.scenario.scenario import Scenario

WRONG_TIMEOUTS = {"doubled": 2.0, "halved": 0.5}
# The lowest value that the product accepts for a setting, if a halved value can fall below it.
_LOWEST_VALUES = {"ttl_us": 20_000_000, "phi_convict_threshold": 5}


def failover_timeout_us(scenario: Scenario) -> int:
    """Return the configured time until a failover begins, or 0 for a database without a leader."""
    timeout = profile_of(scenario.policy_class).partition_timeout(scenario.policy_settings)
    return timeout.duration_us if timeout and scenario.policy_class.has_leader else 0


def with_scaled_timeout(scenario: Scenario, factor: float) -> Scenario | None:
    """Return the scenario with another timeout, or None if the product accepts no lower value."""
    name = profile_of(scenario.policy_class).reactions(scenario.policy_settings)[0].settings[0]
    lowest = _LOWEST_VALUES.get(name, 0)
    before = getattr(scenario.policy_settings, name)
    if (after := max(lowest, round(before * factor))) == before:
        return None
    others = {k: v for k, v in scenario.settings.items() if k != name.removesuffix("_us")}
    return replace(scenario, settings={**others, name: after}).resolved()
