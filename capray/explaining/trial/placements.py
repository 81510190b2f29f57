"""Describe where a trial's nodes are: in which zone, and on which side of its faults.

Some roles exist on only a few nodes, such as a failover tool or Kafka's controllers. The same
partition can then end in a failover or in an outage, so the output says where those roles were.
"""

import warnings
from collections.abc import Collection, Iterator, Sequence

import msgspec

from capray.common.addon_hooks import AddonHook
from capray.common.theme import bracket_qualifier, join_names
from capray.errors import InputWarning
from capray.explaining.trial.headline import is_partial_partition
from capray.measures.inputs.leadership_spans import LEADER, promotions
from capray.measures.side_names import (
    name_nodes,
    name_side_by_nodes,
    name_side_in_words,
    side_order,
)
from capray.policies.common.ring_sampling import ENOUGH_KEYS
from capray.policies.profiles import profile_of
from capray.record.record import FaultWindow, Record
from capray.replica.profile import Placement
from capray.replica.sites import ZONE
from capray.scenario.faults import Fault
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Sweep, build_trial_scenario, points


def name_zones(nodes: Collection[int], scenario: Scenario | None) -> str:
    """Return a name such as `zones b,c` if `nodes` are exactly those zones, and otherwise ""."""
    if scenario is None or not scenario.zones:
        return ""
    members = dict(zip(scenario.regions, scenario.sites[ZONE]))
    zones = [name for name, own in members.items() if own[0] in nodes]
    if set(nodes) != {node for name in zones for node in members[name]}:
        return ""
    names = ",".join(zones)
    return f"{'zone' if len(zones) == 1 else 'zones'} {names}"


def find_only_fault(scenario: Scenario, record: Record) -> Fault | None:
    """Return the entry of the schedule that caused a trial's only fault, if there is just one."""
    kinds = [window.kind for window in record.faults]
    return next((fault for fault in scenario.faults if [fault.kind] == kinds), None)


def find_degraded_nodes(scenario: Scenario, record: Record) -> tuple[int, ...]:
    """Return the nodes whose links a trial's only fault degraded, or () if it names none.

    The record lists the nodes at both ends of those links, so the roles in the schedule are resolved
    as `Network.targeted_leader` did when the fault began.
    """
    fault = find_only_fault(scenario, record)
    if fault is None or not fault.nodes or "loss" not in fault.what.takes:
        return ()
    shard = min(record.shard_roles, default=-1) if fault.shard is None else fault.shard
    changes = record.shard_roles.get(shard, record.roles or [])
    earlier = [change for change in changes if change[0] < record.faults[0].at]
    roles = {node: role for _, node, role in earlier}
    promoted = [node for _, node in promotions(msgspec.structs.replace(record, roles=earlier))]
    leaders = [node for node in promoted if roles[node] == LEADER] or promoted or [0]
    return fault.targets(leaders[-1], roles, scenario.nodes, scenario.regions)


def placements_of(scenario: Scenario) -> tuple[Placement, ...]:
    """Return the roles that only some of the scenario's nodes have."""
    return profile_of(scenario.policy_class).placements(scenario.policy_settings, scenario.nodes)


def placements_in_trial(scenario: Scenario, record: Record) -> tuple[Placement, ...]:
    """Return the placements of one trial, in which real servers may have chosen a role by chance."""
    if record.real and record.real.cluster:
        scenario = AddonHook.REAL_SCENARIO.load()(scenario, record)
    return placements_of(scenario.for_seed(record.seed))


def describe_placements(scenario: Scenario, record: Record) -> Iterator[str]:
    """Yield a phrase for each role whose place can decide the outcome of the trial's faults.

    If the trial has a single fault, the phrase also says how that fault divided the role's nodes.
    """
    faults = record.scheduled_faults
    if not faults:
        return
    struck = find_degraded_nodes(scenario, record) or faults[0].nodes
    for placement in placements_in_trial(scenario, record):
        text = f"{placement.role} on {name_nodes(placement.nodes)}"
        if len(faults) == 1 and (sides := _describe_sides(placement.nodes, faults[0], struck)):
            text += f": {sides}"
        if placement.setting and placement.alternatives:
            text += f" (an assumption that you can change with {placement.setting})"
        elif placement.setting in scenario.chance_settings and record.real is None:
            text += f" (selected by the seed, unless you set {placement.setting})"
        elif placement.setting and record.real is None:  # Real servers may ignore the setting.
            text += f" (set by {placement.setting})"
        yield text


def placement_notes(scenario: Scenario, record: Record) -> list[str]:
    """Return one note with all placements for an HTML report, or no note if there are none."""
    phrases = "; ".join(describe_placements(scenario, record))
    return [f"Placement: {phrases}"] if phrases else []


def _describe_sides(nodes: Sequence[int], fault: FaultWindow, struck: Sequence[int]) -> str:
    """Say how many of `nodes` were on each side of a partition, or were hit by another fault."""
    counts = [
        (count, place)
        for side, place in _name_places(fault, struck)
        if (count := len(set(side).intersection(nodes)))
    ]
    if counts and counts[0][0] == len(nodes):
        return counts[0][1] if len(nodes) == 1 else f"all {counts[0][1]}"
    return join_names([f"{count} {place}" for count, place in counts]) if counts else ""


def _name_places(fault: FaultWindow, struck: Sequence[int]) -> Iterator[tuple[Sequence[int], str]]:
    """Yield each set of nodes that a fault sets apart, with a phrase for being in that set."""
    if not fault.groups:
        yield struck, "hit by the fault"
    if is_partial_partition(fault):
        return
    for group in sorted(fault.groups, key=side_order):
        if name := fault.name_of(group):
            yield group, f"in {name}"
        elif name := name_side_in_words(group, fault):
            yield group, f"on the {name} side"
        else:
            yield group, f"on the side of {name_side_by_nodes(group)}"


def describe_sampling(scenario: Scenario, seeds: int = 1) -> str:
    """Return a warning if too few keys or tokens make the effect of faults unrepresentative.

    If each of several `seeds` places the keys anew, the interval over the seeds covers that choice.
    """
    if not scenario.faults or not any(scenario.rates):
        return ""
    profile = profile_of(scenario.policy_class)
    keys = scenario.workload.keys
    if seeds > 1 and profile.placement_setting in scenario.chance_settings:
        keys = max(keys, ENOUGH_KEYS, scenario.nodes)
    return profile.sampling_warning(scenario.policy_settings, scenario.nodes, keys)


def describe_sweep_placements(sweep: Sweep, nodes: int | None) -> list[str]:
    """Return the placements of a sweep's configurations on `nodes` nodes, and their warnings.

    A configuration gets the sampling warning of its largest cluster that has one. Configurations
    with the same text share a line. If `nodes` is None, the result has only the warnings.
    """
    placed: dict[str, str] = {}
    warned: dict[str, str] = {}
    for name, scenario in _one_faulty_scenario_per_size(sweep):
        fixed = (it for it in placements_of(scenario) if it.setting not in scenario.chance_settings)
        roles = [f"{it.role} on {name_nodes(it.nodes)}" for it in fixed]
        if roles and scenario.nodes == nodes:
            placed[name] = f"{'; '.join(roles)}."
        if warning := describe_sampling(scenario, sweep.seeds):
            warned[name] = warning
    lines = []
    for opening, texts in (("Placement in", placed), ("Warning for", warned)):
        for text in dict.fromkeys(texts.values()):
            names = [name for name in texts if texts[name] == text]
            lines.append(f"{opening} {join_names(names)}: {text}")
    return lines


def _one_faulty_scenario_per_size(sweep: Sweep) -> Iterator[tuple[str, Scenario]]:
    """Yield each configuration's name and a scenario with faults, for its sizes in rising order."""
    done: set[tuple[str, int]] = set()
    for point in sorted(points(sweep), key=lambda point: point.nodes):
        if (point.variant.label, point.nodes) in done:
            continue
        with warnings.catch_warnings():  # The sweep has already printed the scenario's notes.
            warnings.simplefilter("ignore", InputWarning)
            scenario = build_trial_scenario(sweep, point, sweep.first_seed)
        if scenario.faults:
            done.add((point.variant.label, point.nodes))
            yield bracket_qualifier(point.variant.name_at(point.nodes)), scenario
