"""The schedules with which `capray search` tests a cluster's recovery.

Ordinary schedules are short and busy, to provoke races. A recovery schedule instead has a light
workload that continues until the cluster has settled, so it can afford the slow procedures of
operators: clean stops, switchovers, rolling restarts and membership changes. A fault either
interrupts the previous one, or follows it once the cluster has had time to react.
"""

from collections.abc import Sequence
from contextlib import suppress

from capray.addons.searching.generate import (
    FAULTS,
    WHERE_NAMED,
    Schedule,
    SearchSpace,
    parse_scenario_quietly,
    pick_duration_ms,
    require_modelled_faults,
    sample_fault_kind,
    sample_permanent_crash,
)
from capray.addons.searching.recovery_claim import WITHOUT_MINORITY_US
from capray.addons.searching.workloads import pick_random
from capray.common.plain_data import Raw
from capray.errors import InputError
from capray.policies import load
from capray.replica import MS, Replica, Stream
from capray.scenario.fault_kinds import FaultKind, kind_named
from capray.scenario.faults import Fault
from capray.scenario.scenario import DEFAULT_AFTER_US

RECOVERY_PERIOD = 8  # By default, one in this many schedules tests recovery.
WORKLOAD = {"rate": 1, "keys": 2}
# A membership change leaves at least three members, so that the cluster tolerates another fault.
NODES_FOR_CHANGE = 4
CHANGE_MS = 100_000  # The slowest membership change, Cassandra's replacement, takes about 90 s.


def modelled_kinds(policy: str) -> tuple[str, ...]:
    """Return the values of `--fault` that a policy models. A lost disk needs its own `on_join`."""
    can_rejoin = load(policy).on_join is not Replica.on_join
    kinds = []
    for name, sampled in FAULTS.items():
        if can_rejoin or not any(kind_named(kind).erases_disk for kind in sampled):
            with suppress(InputError):
                require_modelled_faults([name], policy)
                kinds += [name] * len(sampled)
    # Ordinary schedules inject the other kinds too, so the procedures get the first turns.
    return tuple(sorted(kinds, key=lambda name: name not in WHERE_NAMED))


def generate_recovery_schedule(dice: Stream, plan: SearchSpace, turn: int) -> Schedule:
    """Sample a schedule with one to four faults that runs until it has settled.

    The kinds of fault take turns in the first place, so that even a short search injects them all.
    """
    kinds = plan.recovery_kinds
    if plan.short is not None and dice.below(8):
        plan = plan.short
    names = [kinds[turn % len(kinds)]]
    names += [pick_random(dice, kinds) for _ in range(pick_random(dice, (0, 1, 1, 2, 2, 3)))]
    resizes = any(_resizes(kind_named(kind)) for name in names for kind in FAULTS.get(name, ()))
    fewest = NODES_FOR_CHANGE if resizes else 3
    nodes = pick_random(dice, [size for size in plan.nodes if size >= fewest] or plan.nodes)
    faults = _sample_faults(dice, plan, nodes, names)
    last_us = max(fault["at_us"] + fault["for_us"] for fault in faults)
    duration_us = last_us + DEFAULT_AFTER_US
    needs_all = any(_kind_of(it).is_procedure or _kind_of(it).changes_members for it in faults)
    if plan.for_good and nodes > 2 and not needs_all and not dice.below(3):
        at_us = dice.below(last_us // MS) * MS
        faults.append(sample_permanent_crash(dice, plan, nodes, at_us))
        duration_us += WITHOUT_MINORITY_US
    raw = {"workload": WORKLOAD, **plan.base, "nodes": nodes, "faults": faults}
    raw["duration_us"] = max(duration_us, raw.get("duration_us", 0))
    raw["until_settled"] = True
    if not dice.below(4):
        raw = _with_remote_clients(raw, resizes)
    return Schedule(raw, dice.below(1_000))


def _sample_faults(dice: Stream, plan: SearchSpace, nodes: int, names: Sequence[str]) -> list[Raw]:
    """Sample a fault for each of `names`, except for a second change of the set of members."""
    faults: list[Raw] = []
    at_ms = dice.between(3_000, 10_000)
    for name in names:
        for_ms = pick_duration_ms(dice, plan) + pick_random(dice, (0, plan.takeover_ms))
        fault: Raw = {"at_us": at_ms * MS, "for_us": for_ms * MS}
        fault |= sample_fault_kind(dice, plan, nodes, name)
        kind = _kind_of(fault)
        if kind.erases_disk and plan.has_leader and dice.below(2):
            fault["nodes"] = ["leader"]
        if _resizes(kind) and any(_resizes(_kind_of(earlier)) for earlier in faults):
            continue
        faults.append(_with_last_node_joining(fault, nodes) if kind.adds_member else fault)
        busy_ms = CHANGE_MS if _resizes(kind) else fault["for_us"] // MS + plan.takeover_ms
        gaps_ms = (dice.below(2_000), dice.below(busy_ms + 1), busy_ms + dice.below(10_000))
        at_ms += pick_random(dice, gaps_ms)
    return faults


def _with_last_node_joining(fault: Raw, nodes: int) -> Raw:
    """Make the last node the new one, because settings usually give the first nodes a role."""
    last = nodes - 1
    if "by" not in fault:
        return {**fault, "nodes": [last]}
    return {**fault, "nodes": [fault["nodes"][0] % last], "by": last}


def _with_remote_clients(raw: Raw, resizes: bool) -> Raw:
    """Add two remote clients to a scenario, unless it has its own or does not allow any.

    If the members change, the clients know the future members too. A driver with a fixed list of
    hosts could otherwise never find a new member that has become the primary.
    """
    clients: Raw = {"count": 2}
    if resizes:
        clients["knows"] = list(range(raw["nodes"]))
    extended = {"clients": [clients], **raw}
    try:
        parse_scenario_quietly(extended)
    except InputError:
        return raw
    return extended


def _kind_of(fault: Raw) -> type[FaultKind]:
    return kind_named(fault.get("kind", Fault().kind))


def _resizes(kind: type[FaultKind]) -> bool:
    return kind.changes_members and not kind.erases_disk
