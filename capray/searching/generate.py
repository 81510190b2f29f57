"""Schedules: drawn at random, or varied from one that showed something new.

Decides: which cluster, links, disk, load and faults a trial has.
May not know: what must hold, or how a trial went but for its `FaultOpportunity`s.

- Faults last as long as the store's own time-outs, somewhat shorter or longer: what a protocol does
  when it gives up, it does after those. They are read from its settings.
- A store with a leader also gets one blow after the other, each on whoever leads next. Such a trial
  is as long as the store needs to replace them.
- Most faults begin near the beginning or the end of another, since mistakes hide where two meet.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from capray.errors import InputError, InputWarning
from capray.replica.random_streams import Stream
from capray.replica.replica import Replica, majority
from capray.scenario.parse_settings import settings_of
from capray.scenario.scenario import Scenario, from_dict
from capray.searching.short_timeouts import CUT_US, LONGEST_US, short_timeout_settings, takeover_us
from capray.searching.workloads import (
    generate_lock_load,
    generate_transfer_load,
    generate_write_once_load,
    pick_random,
)

Raw = dict[str, Any]

MS, SECOND = 1_000, 1_000_000
LENGTHS_S = (6, 12, 24, 48)  # of the load
OPERATIONS = 100  # of a trial, about
BOOT_MS = 1_500  # nothing goes wrong before: a cluster that has elected nobody is soon dull
SIZES = (
    3,
    3,
    3,
    3,
    3,
    3,
    3,
    4,
    4,
    5,
    5,
    2,
    1,
)  # of a cluster: small ones show most, and cost least
MORE = range(6, 13)  # where none of these will do
MOST_FAULTS = 6
OF_THE_LOAD = ("workload", "requests", "clients", "transactions")  # who gives one keeps it
LOCKED_S = 24  # of a trial with locks, at least: a session must have time to run out
EVENT = ("on", "nth", "on_node")  # the fields of what sets a fault off
# where links or disks are slow, those who ask wait longer: the clients, and a policy's own driver
PATIENCE = 3 * SECOND
DRIVERS = {"query_timeout_us": PATIENCE, "connect_timeout_us": PATIENCE * 9 // 10}


class FaultOpportunity(NamedTuple):
    """An instant of a trial at which a fault would hurt, and the node that it is about."""

    at_us: int
    node: int


class Schedule(NamedTuple):
    """A trial to be tried: a scenario as plain data, and its seed."""

    raw: Raw
    seed: int


class SearchSpace(msgspec.Struct, frozen=True, kw_only=True):
    """What schedules are drawn from. `base`: the fields of the scenario that are given, as plain
    data; what stands there is not drawn."""

    base: Raw
    nodes: tuple[int, ...]
    kinds: tuple[str, ...]  # of faults: names of FAULTS, each as often as it is drawn
    timeouts_ms: tuple[int, ...]
    events: tuple[str, ...]  # that set faults off
    has_leader: bool
    deletes: bool
    checks: bool  # whether clients can write under a condition
    for_good: bool  # whether a minority may crash and stay away
    patience: Raw  # settings where links or disks are slow
    logs: bool = False  # whether keys are logs
    locks: int = 0  # one of so many schedules has locks; 0: none
    transacts: int = 0  # the same of transactions
    takeover_ms: int = 0  # until another leads where the leader is silent; 0: nobody does
    short: SearchSpace | None = (
        None  # the same with short time-outs, where the store's own are long
    )

    def of(self, raw: Raw) -> SearchSpace:
        """The plan that a schedule was drawn from."""
        short = self.short
        is_short = short and short.base["settings"].keys() <= raw.get("settings", {}).keys()
        return short if short and is_short else self


def parse_scenario_quietly(raw: Raw) -> Scenario:
    """A schedule's scenario, without notes: nobody wrote it.  Raises InputError."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", InputWarning)
        return from_dict(raw)


def build_search_space(
    policy: type[Replica], base: Raw, kinds: Sequence[str], for_good: bool = False, **loads: int
) -> SearchSpace:
    """What is drawn for a policy with these settings; `loads`: `locks` and `transacts` of a
    SearchSpace.
    Raises InputError where no cluster takes them."""
    plan = replace(_plan_for(policy, base, kinds, for_good), **loads)
    given = base.get("settings", {})
    if short := short_timeout_settings(policy.name, given):
        with suppress(InputError):  # they do not go with what is given
            raw = {**base, "settings": {**short, **given}}
            return replace(plan, short=replace(_plan_for(policy, raw, kinds, for_good), **loads))
    return plan


def _plan_for(
    policy: type[Replica], base: Raw, kinds: Sequence[str], for_good: bool
) -> SearchSpace:
    settings = settings_of(policy, base.get("settings", {}))
    sizes = [base["nodes"]] if "nodes" in base else SIZES
    complaints = {nodes: settings.problems(nodes) for nodes in sizes}
    fitting = tuple(nodes for nodes in sizes if not complaints[nodes])
    if not fitting and "nodes" not in base:  # such as data centres that hold three replicas each
        fitting = tuple(nodes for nodes in MORE if not settings.problems(nodes))[:1]
    if not fitting:
        raise InputError(complaints[sizes[-1]][0])
    lasts = [getattr(settings, name) for name in settings.__struct_fields__ if name[-3:] == "_us"]
    known = {us // MS for us in lasts if us is not None and 50 * MS <= us <= 30 * SECOND}
    return SearchSpace(
        base=base,
        nodes=fitting,
        kinds=tuple(kind for kind in kinds for _ in range(OFTEN.get(kind, 1))),
        timeouts_ms=tuple(sorted(known)) or (1_000,),
        events=(
            *[f"message:{message.__name__}" for message in policy.MESSAGES],
            *["role:leader"] * policy.has_leader,
            "persisted",
        ),
        has_leader=policy.has_leader,
        deletes=bool(policy.deletes(settings)),
        checks="cas" in policy.answers(settings),
        patience={name: us for name, us in DRIVERS.items() if hasattr(settings, name)},
        for_good=for_good and "crash" in kinds and "members" not in kinds,
        logs=policy.keeps_logs(settings),
        takeover_ms=_takeover_ms(base, fitting) if policy.has_leader else 0,
    )


def _takeover_ms(base: Raw, sizes: Sequence[int]) -> int:
    nodes = 3 if 3 in sizes else max(sizes)
    cut = {"shape": "isolate-leader", "at_us": CUT_US}
    given: Raw = {name: base[name] for name in ("policy", "settings") if name in base}
    calm = {"faults": [cut], "duration_us": CUT_US + LONGEST_US, "workload": {"rate": 1, "keys": 1}}
    return (
        takeover_us(parse_scenario_quietly({**given, **calm, "nodes": nodes})) // MS
        if nodes > 1
        else 0
    )


# ---- a new schedule ------------------------------------------------------------------------------
def generate_schedule(dice: Stream, plan: SearchSpace, length_s: int) -> Schedule:
    """A schedule that follows from the dice alone, with so many seconds of load."""
    if plan.short is not None and dice.below(8):
        plan = plan.short
    nodes = pick_random(dice, plan.nodes)
    own_load = not plan.base.keys().isdisjoint(OF_THE_LOAD)
    locked = plan.locks and not own_load and not dice.below(plan.locks)
    blows = _blows(dice, plan, nodes) if not dice.below(_blows_once_in(plan)) else []
    last_us = max((one["at_us"] + one["for_us"] for one in blows), default=0)
    if blows:
        length_s = (last_us + (len(blows) > 1) * plan.takeover_ms * MS) // SECOND + 2
    length_s = max(length_s, LOCKED_S) if locked else length_s
    raw = {
        **_surroundings(dice, plan, nodes, length_s),
        "duration_us": length_s * SECOND,
        **plan.base,
        "nodes": nodes,
    }
    if "deadline_us" in raw["workload"]:
        raw["settings"] = {**plan.patience, **raw.get("settings", {})}
    faults = [_within(one, raw) for one in blows]
    while (
        plan.kinds and len(faults) < MOST_FAULTS and (not faults or dice.below(5) > 1 + bool(blows))
    ):
        faults.append(_fault(dice, plan, raw, faults))
    if plan.for_good and nodes > 2 and not dice.below(4):
        at_us, kind = (
            _begins(dice, raw, faults) * MS,
            pick_random(dice, ("crash-host", "crash-process")),
        )
        gone = {"kind": kind, "nodes": _some(dice, plan, nodes)[:1], "at_us": at_us, "for_us": 0}
        faults = [*faults[: MOST_FAULTS - 1], _within(gone, raw)]
    if locked:
        usual = {name: value for name, value in raw.items() if name not in ("link", "disk")}
        raw = {**usual, **plan.base, **generate_lock_load(dice, raw)}
    elif plan.transacts and not own_load and not dice.below(plan.transacts):
        raw |= generate_transfer_load(dice, raw)
    elif not own_load and "clients" not in raw and dice.below(6) < (4 if blows else 1):
        raw |= generate_write_once_load(dice, raw, faults, plan.logs, plan.has_leader)
    return Schedule({**raw, "faults": faults}, dice.below(1_000))


def _surroundings(dice: Stream, plan: SearchSpace, nodes: int, length_s: int) -> Raw:
    """Links, disk and load: as often as not the usual ones."""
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
    if plan.deletes and not dice.below(3):
        load["delete_share"] = 0.3
    clients: Raw = {}
    if plan.checks and not dice.below(8):  # they write what nobody has written since they read it
        load["update_share"] = 0.5
        clients = {"clients": [{"count": nodes}]}
    link = pick_random(dice, links) if not dice.below(3) else {}
    disk = pick_random(dice, disks) if dice.below(2) else {}
    if link or disk:  # slow links or disks alone are to leave nothing unanswered
        load["deadline_us"] = PATIENCE
    return {"workload": load, **clients, **link, **disk}


# ---- faults --------------------------------------------------------------------------------------
def _fault(dice: Stream, plan: SearchSpace, raw: Raw, others: Sequence[Raw]) -> Raw:
    """One fault more, with its time."""
    what = _fault_kind(dice, plan, raw["nodes"])
    at_ms = _begins(dice, raw, others)
    fault = {"at_us": at_ms * MS, "for_us": _lasts(dice, plan) * MS, **what}
    if plan.events and not dice.below(4):
        fault |= {"on": pick_random(dice, plan.events), "nth": pick_random(dice, (1, 1, 2, 5))}
        if len(fault.get("nodes", ())) == 1 and dice.below(2):  # whom it strikes has just done that
            fault["on_node"] = dice.below(raw["nodes"])
            fault["nodes"] = [fault["on_node"]]
    return _within(fault, raw)


def _blows_once_in(plan: SearchSpace) -> int:
    """A store that is slow to replace its leader hardly does so under other faults."""
    return 2 if plan.takeover_ms >= LENGTHS_S[0] * 1_000 // 2 else 4


def _blows(dice: Stream, plan: SearchSpace, nodes: int) -> list[Raw]:
    """The leader is struck for so long that another takes over; then perhaps that one, at once or a
    while later, and the next. None where the store would not replace it."""
    ways = [way for kind in dict.fromkeys(plan.kinds) for way in BLOWS.get(kind, ())]
    if not (ways and plan.takeover_ms and nodes > 1):
        return []
    at_ms = dice.between(BOOT_MS, 2 * BOOT_MS + min(plan.takeover_ms, 5_000))
    blows: list[Raw] = []
    for number in range(pick_random(dice, (1, 1, 2, 2, 2, 3))):
        lasts_ms = plan.takeover_ms * pick_random(dice, (120, 150, 200, 300)) // 100
        lasts_ms = min(lasts_ms, plan.takeover_ms + 15_000)
        blow = {**pick_random(dice, ways), "at_us": at_ms * MS, "for_us": lasts_ms * MS}
        if number and dice.below(2):  # just as it begins to lead
            blow |= {"at_us": blows[-1]["at_us"] + MS, "on": "role:leader", "nth": 1}
        elif number and dice.below(2):  # anything, once the others have gone on without it
            blow = {**_fault_kind(dice, plan, nodes), "at_us": at_ms * MS}
            blow["for_us"] = _lasts(dice, plan) * MS
        blows.append(blow)
        at_ms += pick_random(dice, (plan.takeover_ms, lasts_ms)) + dice.below(
            plan.takeover_ms + 1_500
        )
    return blows


def _fault_kind(dice: Stream, plan: SearchSpace, nodes: int) -> Raw:
    """What a fault does, and to whom."""
    return FAULTS[pick_random(dice, plan.kinds)](dice, plan, nodes)


def _within(fault: Raw, raw: Raw) -> Raw:
    """The fault, ended in time."""
    end = raw["duration_us"]
    at = min(max(0, fault["at_us"]), end - 500 * MS)
    return {**fault, "at_us": at, "for_us": min(fault["for_us"], end - at)}


def _begins(dice: Stream, raw: Raw, others: Sequence[Raw]) -> int:
    """When a fault begins, in milliseconds: near where another one begins or ends, or anywhere."""
    end = raw["duration_us"] // MS
    if others and dice.below(3):
        near = pick_random(dice, others)
        edge: int = (near["at_us"] + dice.below(2) * near["for_us"]) // MS
        return max(
            0, edge + pick_random(dice, (0, dice.below(30), -dice.below(200), dice.below(1_500)))
        )
    return dice.between(BOOT_MS, max(BOOT_MS, end * 3 // 4))


def _lasts(dice: Stream, plan: SearchSpace) -> int:
    """How long it lasts, in milliseconds."""
    way = dice.below(4)
    if way == 0:
        return 1 << dice.below(10)
    if way == 1:
        return dice.between(500, 4_000)
    return max(
        1, pick_random(dice, plan.timeouts_ms) * pick_random(dice, (50, 110, 150, 200, 300)) // 100
    )


def _some(dice: Stream, plan: SearchSpace, nodes: int) -> list[int | str]:
    """Whom a fault strikes: the leader, one, fewer than a majority, a majority, all but one, all."""
    way = dice.below(10)
    if way < 4 and plan.has_leader:
        return ["leader"]
    count = (1, 1, 1, 1, 1, majority(nodes) - 1, majority(nodes), majority(nodes))[way % 8]
    count = nodes - 1 if way == 8 else nodes if way == 9 else count
    left = list(range(nodes))
    return sorted(left.pop(dice.below(len(left))) for _ in range(max(1, count)))


def _cut(dice: Stream, plan: SearchSpace, nodes: int) -> Raw:
    """Groups drawn by lot, one node, or a shape with a name."""
    if nodes < 2:
        return {"kind": "pause", "nodes": [0]}
    way = dice.below(8)
    if way < 3 and plan.has_leader:
        return {"shape": pick_random(dice, ("isolate-leader", "isolate-leader", "leader-minority"))}
    if way < 6:
        few = dice.between(1, max(1, nodes // 2))
        left = list(range(nodes))
        group = sorted(left.pop(dice.below(len(left))) for _ in range(few))
        return {"shape": "|".join(",".join(map(str, side)) for side in (group, left))}
    if way == 6 or nodes < 3:
        one = dice.below(nodes)
        other = (one + dice.between(1, nodes - 1)) % nodes
        return {"shape": f"{one}{pick_random(dice, '->')}{other}"}
    return {"shape": pick_random(dice, ("ring", "bridge", "one-way", "flapping"))}


def _struck(kind: str, **more: Any) -> Callable[[Stream, SearchSpace, int], Raw]:
    return lambda dice, plan, nodes: {"kind": kind, "nodes": _some(dice, plan, nodes), **more}


def _crash(dice: Stream, plan: SearchSpace, nodes: int) -> Raw:
    kind = pick_random(dice, ("crash-process", "crash-host"))
    return {"kind": kind, "nodes": _some(dice, plan, nodes)}


def _power(dice: Stream, plan: SearchSpace, nodes: int) -> Raw:
    """All hosts, or all but one."""
    spared = dice.below(2 * nodes)
    left = [node for node in range(nodes) if node != spared or nodes == 1]
    return {"kind": "crash-host", "nodes": left}


def _clock(dice: Stream, plan: SearchSpace, nodes: int) -> Raw:
    offset = dice.between(1, 20_000) * pick_random(dice, (-1, 1)) * MS
    return {"kind": "skew", "nodes": [dice.below(nodes)], "offset_us": offset}


def _links(dice: Stream, plan: SearchSpace, nodes: int) -> Raw:
    """Links that lose or delay."""
    worse: Raw = pick_random(dice, ({"loss": 0.3}, {"delay_us": 50 * MS}, {"delay_us": 300 * MS}))
    return {"kind": "link", "nodes": [dice.below(nodes)], **worse}


def _members(dice: Stream, plan: SearchSpace, nodes: int) -> Raw:
    """A node leaves the cluster for good, or one that was no member joins."""
    what = pick_random(dice, ("add", "remove"))
    return {"kind": what, "nodes": [dice.below(nodes)], "for_us": 0}


FAULTS: dict[str, Callable[[Stream, SearchSpace, int], Raw]] = {
    "cut": _cut,
    "crash": _crash,
    "power": _power,
    "pause": _struck("pause"),
    "slow": _struck("slow", factor=20),
    "clock": _clock,
    "link": _links,
    "disk-full": _struck("disk-full"),
    "members": _members,
}
WHERE_NAMED = ("members",)  # drawn only where somebody asks for them


# by the same names: how a leader is silenced
BLOWS: dict[str, tuple[Raw, ...]] = {
    "cut": ({"shape": "isolate-leader"},) * 2,
    "crash": tuple({"kind": kind, "nodes": ["leader"]} for kind in ("crash-process", "crash-host")),
    "pause": ({"kind": "pause", "nodes": ["leader"]},),
}
OFTEN = {"cut": 4, "crash": 3}  # in place of once


# ---- a schedule like another ---------------------------------------------------------------------
def mutate_schedule(
    dice: Stream, plan: SearchSpace, schedule: Schedule, moments: Sequence[FaultOpportunity]
) -> Schedule:
    """One that differs in a thing or two. `moments` are those of the schedule's own trial: until a
    fault that is added there, the new trial is the same."""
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
            moved = {"at_us": _begins(dice, raw, others) * MS}
            if faults[at]["for_us"] and dice.below(2):  # else it never ends
                moved = {"for_us": _lasts(dice, plan) * MS}
            faults[at] = _within({**faults[at], **moved}, raw)
        elif dice.below(2):
            faults.pop(dice.below(len(faults)))
        else:
            seed = dice.below(1_000)
        raw = {**raw, "faults": faults[-MOST_FAULTS:]}
    return Schedule(raw, seed)


def _aimed(dice: Stream, plan: SearchSpace, raw: Raw, moment: FaultOpportunity) -> Raw:
    """A fault a microsecond after a moment of the trial."""
    fault = _fault(dice, plan, raw, ())
    fault = {name: value for name, value in fault.items() if name not in EVENT}
    if len(fault.get("nodes", ())) == 1 and dice.below(2) and moment.node < raw["nodes"]:
        fault["nodes"] = [moment.node]
    return _within({**fault, "at_us": moment.at_us + 1}, raw)
