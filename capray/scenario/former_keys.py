"""The number of keys that a workload had by default at revision 1 of the defaults.

That number depended on the cluster. Stored results and saved stories do not name it, so the rule in
this module must never change.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

import msgspec

from capray.errors import InputError
from capray.policies.profiles import built_in_parent, profile_of_settings
from capray.scenario.scenario import Scenario
from capray.scenario.toml_format import convert_units
from capray.scenario.zones import nodes_in_zones

LEAST_KEYS = 5
RING_KEYS = 100
LAYOUT = ("policy", "settings", "nodes", "zones", "link")


def keys_at_revision_1(raw: Mapping[str, Any]) -> int:
    """Return the default number of keys of a single trial, whose plain data must state a rate."""
    load, groups = raw["workload"], raw.get("clients")
    tables = groups if isinstance(groups, (list, tuple)) else ()
    has_own_rates = any(isinstance(group, dict) and group.get("rate") for group in tables)
    has_load = load.get("total_rate", load.get("rate")) or has_own_rates
    return max(LEAST_KEYS, _count_needed_keys(raw) if has_load else 0)


def count_shared_keys(scenarios: Iterable[Mapping[str, Any]]) -> int:
    """Return the most keys that one of a sweep's scenarios needed, or 0 if `LEAST_KEYS` sufficed.

    The scenarios are plain data. Those that give their number of keys, or have no load, are skipped.
    """
    needed = (
        _count_needed_keys(raw)
        for raw in scenarios
        if isinstance(load := raw.get("workload", {}), dict)
        and "keys" not in load
        and (load.get("rate") != 0 or raw.get("clients"))
    )
    most = max(needed, default=0)
    return most if most > LEAST_KEYS else 0


def _count_needed_keys(raw: Mapping[str, Any]) -> int:
    """Return how many keys a scenario's cluster needed. Invalid data is left for validation."""
    with suppress(InputError, msgspec.ValidationError):
        plain = convert_units({name: raw[name] for name in LAYOUT if name in raw})
        if nodes := nodes_in_zones(raw.get("zones")):
            plain.setdefault("nodes", nodes)
        scenario = msgspec.convert(plain, Scenario)
        if not scenario.policy_settings.problems(scenario.nodes):
            return _count_keys_of_cluster(scenario)
    return 0


def _count_keys_of_cluster(scenario: Scenario) -> int:
    """Return the keys of a cluster that stores each key on only some nodes, or else 0."""
    settings: Any = scenario.policy_settings
    nodes = scenario.nodes
    profile = profile_of_settings(scenario.policy_class)
    if own_rule := getattr(profile, "enough_keys", None):  # A user's profile could have its own.
        return int(own_rule(settings, nodes))
    match built_in_parent(scenario.policy_class):
        case "cassandra":
            return RING_KEYS if sum(settings.factors(nodes)) < settings.ring_nodes(nodes) else 0
        case "dynamo":
            return RING_KEYS if settings.replicas(nodes) < nodes else 0
        case "kafka":
            brokers = len(settings.servers(nodes))
            if brokers <= settings.default_replication_factor:
                return 0
            if not settings.broker_rack:
                return brokers
            return min(brokers, RING_KEYS) if settings.zones_as_racks else RING_KEYS
    return 0
