"""Find the placements of keys and roles with which a fault of several nodes can do the most harm.

If a cluster has more nodes than replicas, the same fault stops some keys and spares others. Simply
using hundreds of keys would blur every outage, because each key would be written too rarely. This
module instead computes the replicas of many keys, and gives a trial just enough keys to include
each way in which the fault can divide a key's replicas.

The minority that holds the most replicas of one key is isolated too. Patroni chooses its
synchronous standby regardless of zones, so one case loses that standby together with the primary.
Likewise, each fault is also tried with Kafka's active controller among the nodes that it strikes.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace

from capray.addons.configs.advice import advice_of
from capray.explaining.trial.placements import placements_of
from capray.record.record import FaultWindow
from capray.replica import SECOND
from capray.replica.sites import DATACENTER
from capray.scenario.scenario import Scenario
from capray.simulation.trial import Trial

EXAMINED_KEYS = 1000
Nodes = tuple[int, ...]


class FaultCase(NamedTuple):
    """One way in which a row's fault can strike.

    Attributes:
        nodes: The nodes that crash or are isolated.
        keys: The least number of keys that the trial needs.
        settings: The settings that place a role which the database assigns at run time.
        condition: A clause that describes this placement, or "" if `settings` is empty.
    """

    nodes: Nodes
    keys: int = 1
    settings: Mapping[str, Any] = {}
    condition: str = ""


def sites_of(scenario: Scenario, external_nodes: Collection[int] = ()) -> dict[str, list[Nodes]]:
    """Return the cluster's own nodes in each site, for each kind that has at least two sites."""
    datacenters = advice_of(scenario.policy).datacenters(scenario.policy_settings, scenario.nodes)
    sites: dict[str, list[Nodes]] = {}
    for kind, groups in {DATACENTER: datacenters, **scenario.sites}.items():
        own = (tuple(node for node in group if node not in external_nodes) for group in groups)
        occupied = sorted(filter(None, own))
        if len(groups) > 1 and occupied not in sites.values():
            sites[kind] = occupied
    return sites


def replica_sets(scenario: Scenario) -> dict[Nodes, int]:
    """Return each list of replicas with the least number of keys among which it occurs."""
    counts: dict[Nodes, int] = {}
    for index in range(EXAMINED_KEYS):
        counts.setdefault(tuple(scenario.placement(f"k{index}")), index + 1)
    return counts


def is_sharded(scenario: Scenario) -> bool:
    """Return whether the keys differ in the nodes that store them."""
    return len(set(map(frozenset, replica_sets(scenario)))) > 1


def preview_faults(scenario: Scenario, seed: int) -> list[FaultWindow]:
    """Simulate a scenario without its workload, to find the nodes that each of its faults strikes."""
    last_us = max(fault.at_us for fault in scenario.faults)
    idle = replace(
        scenario,
        workload=replace(scenario.workload, rate=0),
        duration_us=scenario.load_us,
        until_settled=False,
        final_reads=False,
    )
    trial = Trial(idle, seed)
    trial.advance(min(last_us + SECOND, idle.end_us))
    return trial.build_record(trial.now).faults


def without_chance(scenario: Scenario) -> Scenario:
    """Return a scenario in which the seed selects no setting, so that all seeds have one placement.

    The settings keep their fields' defaults, with which the kernel's writeback comes as late as it can.
    """
    defaults = scenario.settings_with_defaults
    fixed = {name: getattr(defaults, name) for name in scenario.chance_settings}
    return replace(scenario, settings=scenario.settings | fixed).resolved() if fixed else scenario


def move_elected_roles(scenario: Scenario, seed: int) -> dict[str, int]:
    """Return the settings that move each elected role to a node that the first fault strikes.

    A role is left out if the fault strikes it already, or if the user has placed it.
    """
    roles = advice_of(scenario.policy).elected_roles(scenario.policy_settings, scenario.nodes)
    open_roles = [name for name in roles if scenario.is_pinned_to_default(name)]
    if not (open_roles and (faults := preview_faults(scenario, seed))):
        return {}
    struck = min(faults[0].groups, key=len, default=faults[0].nodes)
    holders = {it.setting: it.nodes for it in placements_of(scenario)}
    return {
        name: candidates[0]
        for name in open_roles
        if (candidates := [node for node in roles[name] if node in struck])
        and set(holders.get(name, struck)).isdisjoint(struck)
    }


def count_needed_keys(scenario: Scenario, faults: Sequence[FaultWindow]) -> int:
    """Return the fewest keys that include each way in which `faults` can divide a key's replicas.

    Faults that overlap in time count together. The result is 1 if all keys have the same replicas.
    """
    if not is_sharded(scenario):
        return 1
    needed = 1
    sets = replica_sets(scenario)
    for at in {fault.at for fault in faults}:
        active = [it for it in faults if it.at <= at and (it.until is None or at <= it.until)]
        struck = [set(nodes) for fault in active for nodes in (fault.nodes, *fault.groups)]
        fates = [
            (_datacenter_of(scenario, node), *(node in nodes for nodes in struck))
            for node in range(scenario.nodes)
        ]
        keys_by_division: dict[object, int] = {}
        for replicas, keys in sets.items():
            of_leader = fates[replicas[0]] if scenario.policy_class.has_leader else None
            division = of_leader, *sorted(fates[node] for node in replicas)
            keys_by_division.setdefault(division, keys)
        needed = max(needed, *keys_by_division.values())
    return needed


def site_cases(scenario: Scenario, sites: Sequence[Nodes]) -> list[FaultCase]:
    """Return a case for each site, and another if a role can be placed badly in that site."""
    advice = advice_of(scenario.policy)
    cases = []
    for site, keys in _keys_by_site(scenario, sites).items():
        cases.append(FaultCase(site, keys))
        placements = advice.roles_in_site(scenario.policy_settings, scenario.nodes, site)
        cases += [FaultCase(site, keys, settings, text) for text, settings in placements.items()]
    return cases


def _keys_by_site(scenario: Scenario, sites: Sequence[Nodes]) -> dict[Nodes, int]:
    """Return how many keys the trials of each site need.

    Sites of one size in one data centre are alike, so a rare division of the replicas is tried
    only in the site that has it with the fewest keys. Every site is also tried with a key that it
    leads, because it may hold another role, such as Kafka's active controller.
    """
    needed = dict.fromkeys(sites, 1)
    datacenters = {site: _datacenter_of(scenario, site[0]) for site in sites}
    covered: set[object] = set()
    for replicas, keys in replica_sets(scenario).items():
        for site in sites:
            inside = len(set(replicas).intersection(site))
            leads = scenario.policy_class.has_leader and replicas[0] in site
            division = (datacenters[site], len(site), inside, leads)
            situations = {division, ("leads", site)} if leads else {division}
            if inside and not situations <= covered:
                covered |= situations
                needed[site] = keys
    return needed


def _datacenter_of(scenario: Scenario, node: int) -> int:
    groups = scenario.sites.get(DATACENTER, ())
    return next((number for number, group in enumerate(groups) if node in group), 0)


def replicas_by_datacenter(scenario: Scenario, replicas: Sequence[int]) -> list[list[int]]:
    """Group a key's replicas by their data centre, and keep their order."""
    groups: dict[int, list[int]] = {}
    for node in replicas:
        groups.setdefault(_datacenter_of(scenario, node), []).append(node)
    return list(groups.values())


def minority_cases(
    scenario: Scenario, roles: Sequence[Sequence[int]], with_leader: bool
) -> Iterator[FaultCase]:
    """Yield minorities that consist of two, three or more replicas of one key.

    Each is a minority of the nodes with data, and of each of the `roles`. Nothing is yielded if all
    keys are stored on the same nodes.
    """
    sets = replica_sets(scenario)
    servers = {node for replicas in sets for node in replicas}
    factor = max(map(len, sets))
    if len(servers) == factor:
        return
    for size in range(2, factor + 1):
        for replicas, keys in sets.items():
            ordered = [node for it in replicas_by_datacenter(scenario, replicas) for node in it]
            nodes = set(ordered[:size] if with_leader else ordered[1 : size + 1])
            fits = all(2 * len(nodes.intersection(it)) < len(it) for it in (servers, *roles))
            if fits and len(nodes) == size:
                yield FaultCase(tuple(sorted(nodes)), keys)
                break
