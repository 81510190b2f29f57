"""Find the documented guarantee that applies to a policy's settings and a scenario's faults.

`capray search` derives its default claims from it. A trial's result row lists the promises that its
configuration lacks, so that summaries and `--require` confirm no zero that was only luck.
"""

from collections.abc import Hashable, Iterator, Mapping
from functools import cache
from typing import Any, cast

from msgspec.structs import replace

from capray.addons.guarantees.database_guarantees import (
    STRICTEST,
    PromiseEntry,
    guarantees_of,
    may_lose_writes,
)
from capray.addons.guarantees.documented import LadderConfig
from capray.common.plain_data import Row
from capray.measures.promises import PROMISING_SETTINGS, UNPROMISED, Promise
from capray.policies.profiles import profile_of
from capray.replica.messages import Settings
from capray.replica.replica import Replica, majority
from capray.scenario.parse_settings import settings_of
from capray.scenario.scenario import Scenario

# The consistency levels that give each promise about reads.
LEVELS_OF = {
    Promise.LINEARIZABILITY: {STRICTEST.level},
    Promise.FRESH_READS: {STRICTEST.level, "regular"},
}


def promise_columns(scenario: Scenario) -> Row:
    """Return the result columns that say which promises a scenario's configuration lacks.

    A scenario with scripted requests lacks none, because it asks only about those requests.
    """
    missing = [] if scenario.requests else list_missing_promises(scenario, scenario.policy_settings)
    changes = find_promising_settings(scenario) if Promise.LINEARIZABILITY in missing else {}
    settings = " ".join(f"{name}={_format_value(value)}" for name, value in changes.items())
    return {UNPROMISED: " ".join(missing) or None, PROMISING_SETTINGS: settings or None}


def list_missing_promises(scenario: Scenario, settings: Settings) -> list[Promise]:
    """Return what a scenario's policy with `settings` does not promise under its faults and clocks."""
    guarantees = guarantees_of(scenario.profile)
    closest = find_closest_entry(scenario.policy_class, settings)
    entry = guarantees.for_settings(closest, settings, scenario.nodes)
    groups = find_fault_groups(scenario, entry)
    claims = [entry.claims.get(group) or entry.claims[""] for group in groups]
    if any(it.what.is_command and it.kind in guarantees.excluded_faults for it in scenario.faults):
        claims.append(may_lose_writes("an operator's command overrides the protocol"))
    kept = {*guarantees.revise_claims(tuple(claim.level for claim in claims), entry, scenario)}
    kept.difference_update(list_unclaimed(entry, groups))
    is_given = {
        promise: all(claim.level in levels & kept for claim in claims)
        for promise, levels in LEVELS_OF.items()
    }
    is_early = any(fault.at_us < entry.from_us for fault in scenario.faults)
    is_given[Promise.DURABILITY] = not (is_early or any(claim.loses for claim in claims))
    is_given[Promise.REPAIR] = guarantees.repairs_replicas(settings)
    return [promise for promise in Promise if not is_given[promise]]


def find_promising_settings(scenario: Scenario) -> dict[str, Any]:
    """Return the fewest changes towards a documented configuration that promise linearizability.

    The result is empty if no documented configuration promises it under the scenario's faults.
    """

    def is_enough(changes: Mapping[str, Any]) -> bool:
        changed = replace(scenario.policy_settings, **changes)
        return Promise.LINEARIZABILITY not in list_missing_promises(scenario, changed)

    found = []
    for changes in filter(is_enough, _list_documented_changes(scenario)):
        for name in list(changes):
            fewer = {other: value for other, value in changes.items() if other != name}
            changes = fewer if is_enough(fewer) else changes
        found.append(changes)
    # An empty value removes a part of the cluster, such as all standbys, which is no advice.
    usable = (it for it in found if not any(value in (None, ()) for value in it.values()))
    return min(usable, key=len, default={})


def _list_documented_changes(scenario: Scenario) -> Iterator[dict[str, Any]]:
    """Yield the changes that lead to each documented configuration that can be linearizable."""
    settings = scenario.policy_settings
    for config, values in _documented_values(cast(Hashable, scenario.policy_class)):
        if any(claim.level == STRICTEST.level for claim in config.claims.values()):
            yield {name: it for name, it in values.items() if getattr(settings, name) != it}


def _format_value(value: object) -> str:
    if isinstance(value, tuple):
        return ",".join(map(str, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


@cache
def _documented_values(policy: type[Replica]) -> list[tuple[LadderConfig, dict[str, Any]]]:
    """Return each documented configuration with its values of the settings that any of them sets.

    Durations are left out.
    """
    documented = guarantees_of(profile_of(policy)).documented
    names = dict.fromkeys(name for it in documented for name in it.settings)
    parsed = [settings_of(policy, dict(it.settings)) for it in documented]
    return [
        (config, {name: getattr(settings, name) for name in names if hasattr(settings, name)})
        for config, settings in zip(documented, parsed)
    ]


def find_closest_entry(policy: type[Replica], settings: Settings) -> PromiseEntry:
    """Return the guarantees of the documented configuration that differs least from `settings`."""
    if not (documented := _documented_values(cast(Hashable, policy))):
        return PromiseEntry("", {"": STRICTEST})
    closest, _ = min(
        documented,
        key=lambda it: sum(getattr(settings, name) != value for name, value in it[1].items()),
    )
    return PromiseEntry(closest.name, closest.claims)


def list_unclaimed(entry: PromiseEntry, groups: set[str]) -> tuple[str, ...]:
    """Return the claims that `entry` gives up under these groups of faults."""
    has_restart = groups & {"crash", "crash-all-hosts"}
    return entry.unclaimed + (entry.unclaimed_after_restart if has_restart else ())


def find_fault_groups(scenario: Scenario, entry: PromiseEntry) -> set[str]:
    """Return the fault groups of a scenario, which always include "healthy".

    A crash of all hosts at once is in the group "crash-all-hosts" instead of "crash". If enough
    hosts crash in separate faults to lose writes according to `entry`, both groups apply. Clocks
    that the scenario sets apart count as the faults "skew" and "drift".
    """
    nodes, dead = scenario.nodes, 0
    enough = entry.hosts or majority(nodes)
    groups = {"healthy"}
    if len(set(scenario.clock_offset_us)) > 1:
        groups.add("skew")
    if any(scenario.clock_drift_ppm):
        groups.add("drift")
    for fault in scenario.faults:
        kind = fault.what
        hosts = len(fault.nodes) or 1 if kind.loses_unsynced_writes else 0
        dead += hosts
        groups.add("crash-all-hosts" if hosts == nodes > 1 else kind.guarantee_group)
    return groups | ({"crash-all-hosts"} if dead >= enough else set())
