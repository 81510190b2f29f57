"""The tables of unused settings that releases had, built from the databases' profiles."""

from __future__ import annotations

from capray.policies.clients import all_libraries
from capray.policies.profiles import NO_PROFILE, all_profiles
from capray.scenario.database_rules.postgres import SERVER_RULES
from capray.scenario.unused_settings import library_rules, policy_rules

POLICY_RULES = {name: rules for name, it in all_profiles().items() if (rules := policy_rules(it))}
LIBRARY_RULES = {name: it for name in all_libraries() if (it := library_rules(name, NO_PROFILE))}
NODE_CLIENT_SETTINGS = {
    name: settings
    for name, profile in all_profiles().items()
    if (settings := getattr(profile.part("unused_settings"), "NODE_CLIENT_SETTINGS", ()))
}
POSTGRES_SERVER_RULES = SERVER_RULES
(IDEMPOTENCE_RULE,) = LIBRARY_RULES["kafka"]
(NEAREST_MEMBER_RULE,) = POLICY_RULES["mongodb"]
