"""Find the documented guarantee that applies to a policy's settings and a scenario's faults.

`capray search` derives its default claims from it. A summary uses it to warn that a trial was
linearizable only by chance.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from capray.addons.guarantees.database_guarantees import STRICTEST, PromiseEntry, guarantees_of
from capray.policies.profiles import profile_of
from capray.replica.messages import Settings
from capray.replica.replica import Replica, majority
from capray.scenario.parse_settings import settings_of
from capray.scenario.scenario import Scenario


def promises_linearizability(scenario: Scenario) -> bool:
    """Return whether a scenario's policy, with its settings, is linearizable under its faults."""
    guarantees, settings = guarantees_of(scenario.profile), scenario.policy_settings
    closest = find_closest_entry(scenario.policy_class, settings)
    entry = guarantees.for_settings(closest, settings, scenario.nodes)
    groups = find_fault_groups(scenario, entry)
    level = STRICTEST.level
    return (
        all((entry.claims.get(group) or entry.claims[""]).level == level for group in groups)
        and level in guarantees.revise_claims((level,), entry, scenario)
        and level not in list_unclaimed(entry, groups)
    )


def find_closest_entry(policy: type[Replica], settings: Settings) -> PromiseEntry:
    """Return the guarantees of the documented configuration that differs least from `settings`."""
    documented = guarantees_of(profile_of(policy)).documented
    if not documented:
        return PromiseEntry("", {"": STRICTEST})
    names = {name for it in documented for name in it.settings}
    closest = min(documented, key=lambda it: _differences(policy, settings, it.settings, names))
    return PromiseEntry(closest.name, closest.claims)


def list_unclaimed(entry: PromiseEntry, groups: set[str]) -> tuple[str, ...]:
    """Return the claims that `entry` gives up under these groups of faults."""
    has_restart = groups & {"crash", "crash-all-hosts"}
    return entry.unclaimed + (entry.unclaimed_after_restart if has_restart else ())


def find_fault_groups(scenario: Scenario, entry: PromiseEntry) -> set[str]:
    """Return the fault groups of a scenario, which always include "healthy".

    A crash of all hosts at once is in the group "crash-all-hosts" instead of "crash". If enough
    hosts crash in separate faults to lose writes according to `entry`, both groups apply.
    """
    nodes, dead = scenario.nodes, 0
    enough = entry.hosts or majority(nodes)
    groups = {"healthy"}
    for fault in scenario.faults:
        kind = fault.what
        hosts = len(fault.nodes) or 1 if kind.loses_unsynced_writes else 0
        dead += hosts
        groups.add("crash-all-hosts" if hosts == nodes > 1 else kind.guarantee_group)
    return groups | ({"crash-all-hosts"} if dead >= enough else set())


def _differences(
    policy: type[Replica], settings: Settings, known: Mapping[str, Any], names: Iterable[str]
) -> int:
    """Count the settings in `names` on which a documented configuration differs from `settings`, except durations."""
    theirs = settings_of(policy, dict(known))
    return sum(
        getattr(settings, name) != getattr(theirs, name)
        for name in names
        if hasattr(settings, name)
    )
