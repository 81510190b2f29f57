"""The random generation and mutation of schedules for `capray search`.

A schedule fixes the cluster size, the links, the disk, the workload and the faults. Three
heuristics make bugs more likely to show:

- Many faults last between half and three times as long as one of the policy's timeouts, which are
  read from its settings, because a protocol changes its behaviour when a timeout expires.
- A policy with a leader also gets sequences of faults that begin by disabling the leader and
  usually go on to hit the next leader. Such a trial lasts long enough for the failovers.
- After a schedule's first fault, most faults begin near the start or the end of another fault,
  because bugs often need two faults.
"""

import warnings
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from capray.addons.guarantees.database_guarantees import guarantees_of
from capray.addons.searching.short_timeouts import (
    CUT_US,
    LONGEST_US,
    short_timeout_settings,
    takeover_us,
)
from capray.addons.searching.workloads import (
    generate_lock_load,
    generate_transfer_load,
    generate_write_once_load,
    pick_random,
)
from capray.common.plain_data import Raw
from capray.errors import InputError, InputWarning, unknown_name
from capray.policies import load as load_policy
from capray.policies.profiles import profile_of_settings
from capray.replica import MS, SECOND, Replica, Stream
from capray.replica.sites import site_count
from capray.scenario.fault_kinds import (
    KINDS,
    FaultKind,
    FaultSampler,
    SearchChoice,
    kind_named,
    kinds_offering,
)
from capray.scenario.faults import Fault
from capray.scenario.parse_settings import settings_of
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.workload import CONTENDED_WORKLOAD, override_workload
from capray.scenario.zones import defaults_in_cluster, nodes_in_zones

LENGTHS_S = (6, 12, 24, 48)  # The possible durations of the workload.
OPERATIONS = 100  # The approximate number of requests in a trial.
# Faults usually begin after this time, so that the cluster can elect a leader first.
BOOT_MS = 1_500
# The cluster sizes to sample from. Small clusters reveal the most bugs and cost the least.
SIZES = (3, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 2, 1)
MORE = range(6, 13)  # The sizes to try if the settings allow none of SIZES.
MOST_FAULTS = 6
# If the user sets any of these fields, no special workload replaces it.
OF_THE_LOAD = ("workload", "requests", "clients", "transactions")
LOCKED_S = 24  # The least duration of a trial with locks, so that a session can expire.
EVENT = ("on", "nth", "on_node")  # The fields of a fault's trigger.
# With slow links or disks, clients and a policy's own driver use this longer timeout.
PATIENCE = 3 * SECOND
DRIVERS = {"query_timeout_us": PATIENCE, "connect_timeout_us": PATIENCE * 9 // 10}


class FaultOpportunity(NamedTuple):
    """A time in a trial at which a fault might do harm, and the node involved."""

    at_us: int
    node: int


class Schedule(NamedTuple):
    """A trial for a search to run: a scenario as plain data, and its seed."""

    raw: Raw
    seed: int


class SearchSpace(msgspec.Struct, frozen=True, kw_only=True):
    """The choices from which schedules are sampled. The scenario fields in `base` stay fixed."""

    base: Raw
    nodes: tuple[int, ...]
    kinds: tuple[str, ...]  # Keys of FAULTS, repeated according to their weights.
    timeouts_ms: tuple[int, ...]
    events: tuple[str, ...]  # The events that can trigger a fault.
    has_leader: bool
    deletes: bool
    checks: bool  # Whether the policy supports compare-and-set.
    for_good: bool  # Whether a node may crash permanently.
    patience: Raw  # The settings to use with slow links or disks.
    logs: bool = False  # Whether each key is a log.
    locks: int = 0  # One in this many schedules uses locks. 0 means none.
    transacts: int = 0  # One in this many schedules uses transactions. 0 means none.
    takeover_ms: int = 0  # The failover time, or 0 if the policy does not fail over.
    variants: tuple[Raw, ...] = ()  # Other values of settings, which weaken no guarantee.
    short: SearchSpace | None = None  # The same space with short timeouts, if the policy has any.
    processes: tuple[str, ...] = ()  # The processes that a fault can kill separately.
    recovery: int = 0  # One in this many schedules tests recovery. 0 means none.
    recovery_kinds: tuple[str, ...] = ()  # The keys of FAULTS that those schedules inject.

    def of(self, raw: Raw) -> SearchSpace:
        """Return the space that a scenario was sampled from: this one, or its `short` variant."""
        short = self.short
        is_short = short and short.base["settings"].keys() <= raw.get("settings", {}).keys()
        return short if short and is_short else self


def parse_scenario_quietly(raw: Raw) -> Scenario:
    """Parse a generated scenario without printing notes, because the user did not write it.

    Raises InputError if the scenario is invalid.
    """
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", InputWarning)
        return from_dict(raw)


def build_search_space(
    policy: type[Replica], base: Raw, kinds: Sequence[str], for_good: bool = False, **loads: int
) -> SearchSpace:
    """Build the search space for a policy, the fixed fields `base` and the fault `kinds`.

    `loads` sets the fields `locks` and `transacts`. A workload in `base` extends
    `CONTENDED_WORKLOAD`. Raises InputError if the settings are valid for no cluster size.
    """
    if isinstance(load := base.get("workload"), dict):
        base = {**base, "workload": override_workload(CONTENDED_WORKLOAD, load)}
    adds_members = any(kind_named(it).adds_member for name in kinds for it in _choices(name))
    if adds_members and (safe_joins := guarantees_of(profile_of_settings(policy)).safe_joins):
        base = {**base, "settings": {**safe_joins, **base.get("settings", {})}}
    plan = replace(_plan_for(policy, base, kinds, for_good), **loads)
    user_settings = base.get("settings", {})
    if short := short_timeout_settings(policy, user_settings):
        with suppress(InputError):  # The short timeouts may conflict with the user's settings.
            raw = {**base, "settings": {**short, **user_settings}}
            return replace(plan, short=replace(_plan_for(policy, raw, kinds, for_good), **loads))
    return plan


def _problems(policy: type[Replica], given: Raw, nodes: int) -> list[str]:
    """Return an error message for each of the settings `given` that is invalid on `nodes` nodes."""
    defaults = defaults_in_cluster(settings_of(policy, given), 0, nodes)
    return settings_of(policy, {**defaults, **given}).problems(nodes)


def _plan_for(
    policy: type[Replica], base: Raw, kinds: Sequence[str], for_good: bool
) -> SearchSpace:
    given = base.get("settings", {})
    settings = settings_of(policy, given)
    if total := nodes_in_zones(base.get("zones")):
        base = {"nodes": total, **base}
    zones = site_count(base.get("zones", 0))
    usual = [nodes for nodes in SIZES if nodes >= zones] or [zones]
    sizes = [base["nodes"]] if "nodes" in base else usual
    complaints = {nodes: _problems(policy, given, nodes) for nodes in (*sizes, *MORE)}
    fitting = tuple(nodes for nodes in sizes if not complaints[nodes])
    if "nodes" not in base:  # Prefer sizes that suit the settings, such as three per data centre.
        valid = [nodes for nodes in (*sizes, *MORE) if nodes >= zones and not complaints[nodes]]
        suitable = [nodes for nodes in valid if not any(settings.cluster_notes(nodes))]
        fitting = tuple(n for n in suitable if n in sizes) or tuple(suitable[:1]) or fitting
        fitting = fitting or tuple(valid[:1])
    if not fitting:
        raise InputError(complaints[sizes[-1]][0])
    lasts = [getattr(settings, name) for name in settings.__struct_fields__ if name[-3:] == "_us"]
    known = {us // MS for us in lasts if us is not None and 50 * MS <= us <= 30 * SECOND}
    weights = {name: max(1, *(it.weight for it in _choices(name).values())) for name in kinds}
    changes_members = any(kind_named(it).changes_members for name in kinds for it in _choices(name))
    return SearchSpace(
        base=base,
        nodes=fitting,
        kinds=tuple(kind for kind in kinds for _ in range(weights[kind])),
        timeouts_ms=tuple(sorted(known)) or (1_000,),
        events=(
            *[f"message:{message.__name__}" for message in policy.MESSAGES],
            *(["role:leader"] if policy.has_leader else []),
            "persisted",
        ),
        has_leader=policy.has_leader,
        deletes=bool(policy.deletes(settings)) and "transactions" not in base,
        checks="cas" in policy.answers(settings),
        patience={name: us for name, us in DRIVERS.items() if hasattr(settings, name)},
        for_good=for_good and bool(_crashes_among(kinds)) and not changes_members,
        logs=policy.keeps_logs(settings),
        takeover_ms=_takeover_ms(base, fitting) if policy.has_leader else 0,
        processes=policy.process_names,
    )


def _crashes_among(kinds: Sequence[str]) -> tuple[str, ...]:
    """Return the kinds of crash that these values of `--fault` aim at single nodes."""
    aimed = {kind for name in kinds for kind, choice in _choices(name).items() if choice.on_leader}
    return tuple(sorted(kind for kind in aimed if kind_named(kind).restarts_from_disk))


def parse_fault_kinds(names: Sequence[str], field: str = "fault") -> tuple[str, ...]:
    """Return the keys of FAULTS for the names that a user gave. Raises InputError."""
    kinds = tuple(names)
    if unknown := [kind for kind in kinds if not _choices(kind)]:
        raise unknown_name(field, unknown[0], SHOWN_FAULTS)
    return kinds


def _takeover_ms(base: Raw, sizes: Sequence[int]) -> int:
    nodes = 3 if 3 in sizes else max(sizes)
    cut = {"shape": "isolate-leader", "at_us": CUT_US}
    fixed: Raw = {name: base[name] for name in ("policy", "settings") if name in base}
    calm = {"faults": [cut], "duration_us": CUT_US + LONGEST_US, "workload": {"rate": 1, "keys": 1}}
    return (
        takeover_us(parse_scenario_quietly({**fixed, **calm, "nodes": nodes})) // MS
        if nodes > 1
        else 0
    )


# ---- a new schedule ------------------------------------------------------------------------------
def generate_schedule(dice: Stream, plan: SearchSpace, length_s: int) -> Schedule:
    """Sample a new schedule from the random stream `dice`, with about `length_s` seconds of load.

    Faults on the leader and workloads with locks may change that duration.
    """
    if plan.short is not None and dice.below(8):
        plan = plan.short
    nodes = pick_random(dice, plan.nodes)
    own_load = not plan.base.keys().isdisjoint(OF_THE_LOAD)
    locked = plan.locks and not own_load and not dice.below(plan.locks)
    leader_faults = (
        _leader_faults(dice, plan, nodes) if not dice.below(_leader_fault_period(plan)) else []
    )
    last_us = max((fault["at_us"] + fault["for_us"] for fault in leader_faults), default=0)
    if leader_faults:
        recovery_us = plan.takeover_ms * MS if len(leader_faults) > 1 else 0
        length_s = (last_us + recovery_us) // SECOND + 2
    length_s = max(length_s, LOCKED_S) if locked else length_s
    raw = {
        **_pick_environment(dice, plan, nodes, length_s),
        "duration_us": length_s * SECOND,
        **plan.base,
        "nodes": nodes,
    }
    if "deadline_us" in raw["workload"]:
        raw["settings"] = {**plan.patience, **raw.get("settings", {})}
    faults = [_clamp_to_load(fault, raw) for fault in leader_faults]
    while (
        plan.kinds
        and len(faults) < MOST_FAULTS
        and (not faults or dice.below(5) > 1 + bool(leader_faults))
    ):
        faults.append(_fault(dice, plan, raw, faults))
    if plan.for_good and nodes > 2 and not dice.below(4):
        gone = sample_permanent_crash(dice, plan, nodes, _pick_start_ms(dice, raw, faults) * MS)
        faults = [*faults[: MOST_FAULTS - 1], _clamp_to_load(gone, raw)]
    if locked:
        usual = {name: value for name, value in raw.items() if name not in ("link", "disk")}
        raw = {**usual, **plan.base, **generate_lock_load(dice, raw)}
    elif plan.transacts and not own_load and not dice.below(plan.transacts):
        raw |= generate_transfer_load(dice, raw)
    elif not own_load and "clients" not in raw and dice.below(6) < (4 if leader_faults else 1):
        raw |= generate_write_once_load(dice, raw, faults, plan.logs, plan.has_leader)
    return Schedule({**raw, "faults": faults}, dice.below(1_000))


def harmless_settings(policy: type[Replica]) -> tuple[Raw, ...]:
    """Return the changes of settings that a policy's profile lists as weakening no guarantee."""
    return tuple(
        getattr(profile_of_settings(policy).part("search_settings"), "HARMLESS_SETTINGS", ())
    )


def vary_schedule(dice: Stream, plan: SearchSpace, schedule: Schedule) -> Schedule:
    """Turn on torn writes in half of the schedules, and change harmless settings in half of them.

    Some bugs need a setting or a behaviour of the disk that the defaults never show. Fields and
    settings that the schedule already has stay as they are.
    """
    raw = {"torn_writes": True, **schedule.raw} if dice.below(2) else schedule.raw
    if plan.variants and dice.below(2):
        variant, given = pick_random(dice, plan.variants), raw.get("settings", {})
        if {name.removesuffix("_us") for name in given}.isdisjoint(variant):
            varied = {**variant, **given}
            with suppress(InputError):  # The policy's own `Settings` may lack one of the names.
                if not _problems(load_policy(raw["policy"]), varied, raw["nodes"]):
                    raw = {**raw, "settings": varied}
    return schedule._replace(raw=raw)


def _pick_environment(dice: Stream, plan: SearchSpace, nodes: int, length_s: int) -> Raw:
    """Sample the links, the disk and the workload. Links and disk often keep their defaults."""
    slow = {"shape": "exponential", "mean": pick_random(dice, ("5ms", "60ms"))}
    usual = {"floor": "500us", "latency": {"shape": "exponential", "mean": "500us"}}
    links: list[Raw] = [
        {"link": {**usual, "latency": slow}},
        {"link": {"floor": "20ms", "latency": {"shape": "exponential", "mean": "5ms"}}},
        {"link": {"floor": "100ms", "latency": {"shape": "exponential", "mean": "5ms"}}},
        {"link": {**usual, "by_class": {"write": slow}}},
    ]
    disks: list[Raw] = [
        {"disk": "disk"},
        {"disk": {"shape": "exponential", "mean": pick_random(dice, ("10ms", "100ms"))}},
    ]
    rate = OPERATIONS * pick_random(dice, (1, 2, 2)) / nodes / length_s
    load: Raw = {"rate": max(1, min(40, round(rate))), "keys": pick_random(dice, (1, 2, 4, 4, 12))}
    if "transactions" in plan.base:  # A transfer needs two accounts.
        load["keys"] = max(2, load["keys"])
    if plan.deletes and not dice.below(3):
        load["delete_share"] = 0.3
    clients: Raw = {}
    if plan.checks and not dice.below(8):  # These clients update with compare-and-set.
        load["update_share"] = 0.5
        clients = {"clients": [{"count": nodes}]}
    link = pick_random(dice, links) if not dice.below(3) else {}
    disk = pick_random(dice, disks) if dice.below(2) else {}
    if link or disk:  # Slow links or disks alone should not cause timeouts.
        load["deadline_us"] = PATIENCE
    return {"workload": load, **clients, **link, **disk}


# ---- faults --------------------------------------------------------------------------------------
def _fault(dice: Stream, plan: SearchSpace, raw: Raw, others: Sequence[Raw]) -> Raw:
    """Sample a fault with its start, its duration and sometimes a triggering event."""
    what = _fault_kind(dice, plan, raw["nodes"])
    at_ms = _pick_start_ms(dice, raw, others)
    fault = {"at_us": at_ms * MS, "for_us": pick_duration_ms(dice, plan) * MS, **what}
    if plan.events and not dice.below(4):
        fault |= {"on": pick_random(dice, plan.events), "nth": pick_random(dice, (1, 1, 2, 5))}
        if _can_move(fault) and dice.below(2):  # Hit the node that triggers it.
            fault["on_node"] = dice.below(raw["nodes"])
            fault["nodes"] = [fault["on_node"]]
    return _clamp_to_load(fault, raw)


def sample_permanent_crash(dice: Stream, plan: SearchSpace, nodes: int, at_us: int) -> Raw:
    """Sample the crash of one node that never restarts."""
    kind = pick_random(dice, _crashes_among(plan.kinds))
    struck = _sampler(dice, plan, nodes).targets()["nodes"][:1]
    return {"kind": kind, "nodes": struck, "at_us": at_us, "for_us": 0}


def _can_move(fault: Raw) -> bool:
    """Return whether a fault concerns a single node, so that any other node could take its place."""
    return len(fault.get("nodes", ())) == 1 and "by" not in fault


def _leader_fault_period(plan: SearchSpace) -> int:
    """Return N such that one in N schedules targets the leader repeatedly.

    N is lower for a policy with a slow failover, because random faults rarely trigger one.
    """
    return 2 if plan.takeover_ms >= LENGTHS_S[0] * 1_000 // 2 else 4


def _leader_faults(dice: Stream, plan: SearchSpace, nodes: int) -> list[Raw]:
    """Sample one to three faults, of which the first disables the leader until it is replaced.

    Later faults usually hit the next leader. The list is empty if the policy cannot fail over.
    """
    ways = [
        _of_kind(kind, fields)
        for name in dict.fromkeys(plan.kinds)
        for kind, choice in _choices(name).items()
        for fields in choice.on_leader
    ]
    if not (ways and plan.takeover_ms and nodes > 1):
        return []
    at_ms = dice.between(BOOT_MS, 2 * BOOT_MS + min(plan.takeover_ms, 5_000))
    blows: list[Raw] = []
    for number in range(pick_random(dice, (1, 1, 2, 2, 2, 3))):
        lasts_ms = plan.takeover_ms * pick_random(dice, (120, 150, 200, 300)) // 100
        lasts_ms = min(lasts_ms, plan.takeover_ms + 15_000)
        blow = {**pick_random(dice, ways), "at_us": at_ms * MS, "for_us": lasts_ms * MS}
        if number and dice.below(2):  # Hit the next leader as soon as it is elected.
            blow |= {"at_us": blows[-1]["at_us"] + MS, "on": "role:leader", "nth": 1}
        elif number and dice.below(2):  # Inject any fault after the failover.
            blow = {**_fault_kind(dice, plan, nodes), "at_us": at_ms * MS}
            # A membership change is permanent, so it keeps its duration of 0.
            blow.setdefault("for_us", pick_duration_ms(dice, plan) * MS)
        blows.append(blow)
        at_ms += pick_random(dice, (plan.takeover_ms, lasts_ms)) + dice.below(
            plan.takeover_ms + 1_500
        )
    return blows


def _fault_kind(dice: Stream, plan: SearchSpace, nodes: int) -> Raw:
    """Sample the kind of a fault and the nodes that it affects."""
    return sample_fault_kind(dice, plan, nodes, pick_random(dice, plan.kinds))


def sample_fault_kind(dice: Stream, plan: SearchSpace, nodes: int, name: str) -> Raw:
    """Sample the fields of a fault, without its timing, for the value `name` of `--fault`."""
    choices = list(_choices(name).items())
    kind, choice = pick_random(dice, choices) if choices[1:] else choices[0]
    return _of_kind(kind, choice.draw(_sampler(dice, plan, nodes)))


def _clamp_to_load(fault: Raw, raw: Raw) -> Raw:
    """Move and shorten a fault so that it ends no later than the workload does."""
    end = raw["duration_us"]
    at = min(max(0, fault["at_us"]), end - 500 * MS)
    return {**fault, "at_us": at, "for_us": min(fault["for_us"], end - at)}


def _pick_start_ms(dice: Stream, raw: Raw, others: Sequence[Raw]) -> int:
    """Sample a fault's start in milliseconds, usually near the start or end of another fault."""
    end = raw["duration_us"] // MS
    if others and dice.below(3):
        near = pick_random(dice, others)
        edge: int = (near["at_us"] + dice.below(2) * near["for_us"]) // MS
        return max(
            0, edge + pick_random(dice, (0, dice.below(30), -dice.below(200), dice.below(1_500)))
        )
    return dice.between(BOOT_MS, max(BOOT_MS, end * 3 // 4))


def pick_duration_ms(dice: Stream, plan: SearchSpace) -> int:
    """Sample a fault's duration in milliseconds.

    Half of the durations are between 0.5 and 3 times one of the policy's timeouts.
    """
    way = dice.below(4)
    if way == 0:
        return 1 << dice.below(10)
    if way == 1:
        return dice.between(500, 4_000)
    return max(
        1, pick_random(dice, plan.timeouts_ms) * pick_random(dice, (50, 110, 150, 200, 300)) // 100
    )


def _sampler(dice: Stream, plan: SearchSpace, nodes: int) -> FaultSampler:
    return FaultSampler(dice, nodes, plan.has_leader, plan.processes)


def _of_kind(kind: str, fields: Raw) -> Raw:
    """Return the fields of a fault with its kind, which is left out if it is the default."""
    return fields if kind == Fault().kind else {"kind": kind, **fields}


def _choices_of(kinds: Mapping[str, type[FaultKind]]) -> dict[str, dict[str, SearchChoice]]:
    """Map each value of `--fault` that these kinds offer to the kinds that it samples."""
    choices: dict[str, dict[str, SearchChoice]] = {}
    for name, kind in kinds.items():
        for choice in kind.search_choices:
            choices.setdefault(choice.name or name, {})[name] = choice
    return choices


FAULTS = _choices_of(KINDS)
# Unless the user names these faults, only the schedules that test recovery inject them.
WHERE_NAMED = tuple(
    name for name, kinds in FAULTS.items() if not any(it.weight for it in kinds.values())
)
SHOWN_FAULTS = tuple(kind for kind in FAULTS if kind != "crash")


def _choices(name: str) -> dict[str, SearchChoice]:
    """Return the kinds that a value of `--fault` samples. An unknown value has none."""
    return FAULTS.get(name) or _choices_of(kinds_offering(name)).get(name, {})


def require_modelled_faults(names: Sequence[str], policy: str) -> None:
    """Raise InputError if a value of `--fault` samples a kind that the policy does not model."""
    for kind in (kind for name in names for kind in _choices(name)):
        for problem in kind_named(kind).policy_problems(
            Fault(kind=kind), load_policy(policy), policy
        ):
            raise InputError(problem)


# ---- a schedule like another ---------------------------------------------------------------------
def mutate_schedule(
    dice: Stream, plan: SearchSpace, schedule: Schedule, moments: Sequence[FaultOpportunity]
) -> Schedule:
    """Return a schedule with one or two random changes.

    A change adds, moves or removes a fault, or it samples a new duration for a fault or a new seed.
    `moments` come from the original schedule's trial. They remain valid targets if the new trial is
    identical up to the added fault.
    """
    raw, seed = schedule
    plan = plan.of(raw)
    for _ in range(dice.between(1, 2)):
        faults = list(raw["faults"])
        way = dice.below(8)
        if way < 4 and moments and plan.kinds:
            faults.append(_aimed(dice, plan, raw, pick_random(dice, moments)))
        elif way < 5 or not faults:
            faults += [_fault(dice, plan, raw, faults)] if plan.kinds else []
        elif way < 7:
            at = dice.below(len(faults))
            others = [*faults[:at], *faults[at + 1 :]]
            moved = {"at_us": _pick_start_ms(dice, raw, others) * MS}
            if faults[at]["for_us"] and dice.below(2):  # A duration of 0 means a permanent fault.
                moved = {"for_us": pick_duration_ms(dice, plan) * MS}
            faults[at] = _clamp_to_load({**faults[at], **moved}, raw)
        elif dice.below(2):
            faults.pop(dice.below(len(faults)))
        else:
            seed = dice.below(1_000)
        raw = {**raw, "faults": faults[-MOST_FAULTS:]}
    return Schedule(raw, seed)


def _aimed(dice: Stream, plan: SearchSpace, raw: Raw, moment: FaultOpportunity) -> Raw:
    """Sample a fault that begins one microsecond after a fault opportunity, but no later than 500
    ms before the workload ends.
    """
    fault = _fault(dice, plan, raw, ())
    fault = {name: value for name, value in fault.items() if name not in EVENT}
    if _can_move(fault) and dice.below(2) and moment.node < raw["nodes"]:
        fault["nodes"] = [moment.node]
    return _clamp_to_load({**fault, "at_us": moment.at_us + 1}, raw)
