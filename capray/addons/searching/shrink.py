"""The shrinker, which simplifies a failing schedule for as long as it keeps failing.

Each pass yields simpler variants of a schedule, and the first variant that still fails replaces it.
The passes are repeated until none helps or `MOST` variants have been tested. The design follows the
shrinker of Hypothesis (MacIver and Donaldson, ECOOP 2020), but the passes work on the scenario's
fields.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any

from capray.addons.searching.generate import DRIVERS, EVENT, Schedule, harmless_settings
from capray.addons.searching.short_timeouts import default_short_timeouts
from capray.common.plain_data import Raw
from capray.policies import load as load_policy
from capray.replica import MS, SECOND
from capray.scenario.fault_kinds import kind_named

KEYS = "xyz"
MOST = 300  # The most candidates that one call of `shrink` tests.
Breaks = Callable[[Schedule], bool]
Way = Callable[[Schedule], Iterator[Schedule]]  # A pass, which yields simpler schedules.
USUAL = ("link", "disk", "torn_writes", "clients", "update_share", "delete_share")


def shrink(schedule: Schedule, breaks: Breaks, first: tuple[Way, ...] = ()) -> Schedule:
    """Return the smallest schedule found for which `breaks` is true.

    `first` lists additional passes, which run before the standard passes.
    """
    left = [MOST]

    def still(candidate: Schedule) -> bool:
        left[0] -= 1
        return left[0] >= 0 and breaks(candidate)

    before = None
    while before != schedule and left[0] > 0:
        before = schedule
        for way in (*first, *WAYS):
            schedule = _follow(way, schedule, still)
    return schedule


def _follow(way: Way, schedule: Schedule, still: Breaks) -> Schedule:
    """Apply one shrinking pass repeatedly, until `still` accepts none of its variants."""
    while (smaller := next(filter(still, way(schedule)), None)) is not None:
        schedule = smaller
    return schedule


def _with(schedule: Schedule, **fields: Any) -> Schedule:
    return schedule._replace(raw={**schedule.raw, **fields})


def _without(fields: Raw, name: str) -> Raw:
    return {key: fields[key] for key in fields if key != name}


def _fewer_faults(schedule: Schedule) -> Iterator[Schedule]:
    faults = schedule.raw["faults"]
    for at in range(len(faults)):
        yield _with(schedule, faults=[*faults[:at], *faults[at + 1 :]])


def _usual_surroundings(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules with default timeouts, settings, links, disk, clients or mix of operations.

    The longer client timeout is removed only after the slow links and disk that needed it.
    """
    raw, load = schedule.raw, schedule.raw["workload"]
    if "deadline_us" in load and not {"link", "disk"} & raw.keys():
        settings = {
            name: us for name, us in raw.get("settings", {}).items() if DRIVERS.get(name) != us
        }
        yield _with(schedule, workload=_without(load, "deadline_us"), settings=settings)
    current, policy = raw.get("settings", {}), load_policy(raw["policy"])
    short = default_short_timeouts(policy, current)
    for added in (short, *harmless_settings(policy)):
        if added and added.items() <= current.items():
            yield _with(
                schedule, settings={name: current[name] for name in current if name not in added}
            )
    for name in USUAL:
        if name in raw:
            yield schedule._replace(raw=_without(raw, name))
        if name in load:
            yield _with(schedule, workload=_without(load, name))


def _fewer_nodes(schedule: Schedule) -> Iterator[Schedule]:
    """Yield the schedule without its last node, unless a fault or request needs that node or fewer
    than two nodes would remain.
    """
    nodes, faults = schedule.raw["nodes"] - 1, []
    for fault in schedule.raw["faults"]:
        named = [node for node in fault.get("nodes", ()) if node == "leader" or node < nodes]
        if fault.get("on_node") == nodes:
            return
        shape = re.sub(rf"(?<=,){nodes}\b|\b{nodes},", "", fault.get("shape", ""))
        if re.search(rf"\b{nodes}\b", shape) or ("nodes" in fault and not named):
            return
        smaller = {**fault, "nodes": named} if "nodes" in fault else fault
        faults.append({**smaller, "shape": shape} if shape else smaller)
    requests = schedule.raw.get("requests", ())
    zones = schedule.raw.get("zones", 0)
    if (
        isinstance(zones, int)
        and nodes >= max(2, zones)
        and all(ask["node"] < nodes for ask in requests)
    ):
        yield _with(schedule, nodes=nodes, faults=faults)


def _shorter(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules with a shorter workload or a shorter final quiet period."""
    raw = schedule.raw
    last = max((fault["at_us"] + fault["for_us"] for fault in raw["faults"]), default=0)
    last = max([last, *(ask["at_us"] for ask in raw.get("requests", ()))])
    least = -(-last // SECOND) * SECOND or SECOND
    for us in {least, least + SECOND, (raw["duration_us"] + least) // 2 // SECOND * SECOND}:
        if least <= us < raw["duration_us"]:
            yield _with(schedule, duration_us=us)
    for us in (0, SECOND, 30 * SECOND):
        if us < raw["quiet_us"]:
            yield _with(schedule, quiet_us=us)


def _fewer_requests(schedule: Schedule) -> Iterator[Schedule]:
    load = schedule.raw["workload"]
    if "requests" in schedule.raw:
        return
    for name in ("total_rate" if "total_rate" in load else "rate", "keys"):
        current = load[name]
        for reduced in sorted({1, current // 2}):
            if 1 <= reduced < current:
                yield _with(schedule, workload={**load, name: reduced})


def _simpler_faults(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules in which a fault has no trigger, fewer nodes, a milder kind or round
    times.
    """
    faults = schedule.raw["faults"]
    for at, fault in enumerate(faults):
        for simpler in _simpler(fault):
            yield _with(schedule, faults=[*faults[:at], simpler, *faults[at + 1 :]])


def _simpler(fault: Raw) -> Iterator[Raw]:
    if "on" in fault:
        yield {name: value for name, value in fault.items() if name not in EVENT}
        if fault["nth"] > 1:
            yield {**fault, "nth": 1}
    if len(nodes := fault.get("nodes", ())) > 1:
        for node in nodes:
            yield {**fault, "nodes": [other for other in nodes if other != node]}
    yield from kind_named(fault.get("kind", "partition")).simplify(fault)
    for name in ("at_us", "for_us"):
        us = fault[name]
        for unit in (SECOND, 100 * MS, 10 * MS, MS):
            if us % unit == 0:
                break
            for rounded in {us // unit * unit, -(-us // unit) * unit}:
                if rounded or name == "at_us":
                    yield {**fault, name: rounded}


def _sooner(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules in which all faults and requests occur earlier."""
    raw = schedule.raw
    events = [*raw["faults"], *raw.get("requests", ())]
    first = min((event["at_us"] for event in events), default=0) // SECOND * SECOND
    for us in (first - SECOND, first - 2 * SECOND, first // 2 // SECOND * SECOND):
        if 0 < us < raw["duration_us"] - SECOND:
            moved = [{**event, "at_us": event["at_us"] - us} for event in events]
            count, length = len(raw["faults"]), raw["duration_us"] - us
            smaller = _with(schedule, faults=moved[:count], duration_us=length)
            yield _with(smaller, requests=moved[count:]) if "requests" in raw else smaller


def _round_requests(schedule: Schedule) -> Iterator[Schedule]:
    """Yield variants of a schedule whose requests are easier to read.

    One variant renames the keys to x, y and z, and the values to 1, 2, 3 and so on. Each of the
    others rounds the time of one request.
    """
    requests = schedule.raw.get("requests", [])
    if (
        not schedule.raw["workload"].get("rate", 1)
        and (plain := _rename_keys_and_values(requests)) != requests
    ):
        yield _with(schedule, requests=plain)
    for at, ask in enumerate(requests):
        for unit in (SECOND, 100 * MS, 10 * MS, MS):
            if ask["at_us"] % unit == 0:
                break
            for us in (ask["at_us"] // unit * unit, -(-ask["at_us"] // unit) * unit):
                if us <= schedule.raw["duration_us"]:
                    moved = {**ask, "at_us": us}
                    yield _with(schedule, requests=[*requests[:at], moved, *requests[at + 1 :]])


def _rename_keys_and_values(requests: list[Raw]) -> list[Raw]:
    drawn = dict.fromkeys(
        request["key"] for request in requests if re.fullmatch(r"k\d+", request["key"])
    )
    keys = dict(zip(drawn, KEYS)) if len(drawn) <= len(KEYS) else {}
    written = dict.fromkeys(
        request["value"] for request in requests if request["f"] in ("write", "append")
    )
    simple = all(
        request["f"] in ("read", "write", "delete", "append", "poll") for request in requests
    )
    values = {value: 1 + at for at, value in enumerate(written) if isinstance(value, int)}
    return [
        {
            **request,
            "key": keys.get(request["key"], request["key"]),
            "value": values.get(request["value"], request["value"]) if simple else request["value"],
        }
        for request in requests
    ]


def _simplest_seed(schedule: Schedule) -> Iterator[Schedule]:
    for seed in range(min(schedule.seed, 4)):
        yield schedule._replace(seed=seed)


WAYS = (
    _fewer_faults,
    _shorter,
    _fewer_requests,
    _usual_surroundings,
    _fewer_nodes,
    _sooner,
    _simplest_seed,
    _simpler_faults,
    _round_requests,
)
