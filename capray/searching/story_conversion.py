"""A schedule as a story of a few lines, which `capray run` and `capray play` tell.

Decides: how faults and requests become steps.
May not know: how the schedule was found.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec

from capray.measures.inputs.trial_data import LOCKS
from capray.record.record import Operation
from capray.scenario.partition_shapes import SHAPES
from capray.scenario.stories.steps import ANY, FAULTS, Step, read_step, show_time
from capray.scenario.stories.story import AFTER_US, ASKED, LETTERS, NOTHING, Story
from capray.scenario.workload import LEADER, Workload
from capray.searching.generate import Raw, Schedule

DO = {kind: do for do, kind in FAULTS.items() if do != "unplug"}
STEPS = {f: do for do, f in ASKED.items()}  # where a story says otherwise than a history
ASKED_AGAIN = ("read", "write", "delete", "remove", "cas", "append", "poll")  # of a load, as steps
DRAWN = ("faults", "requests", "quiet", "quiet_us")  # also where a file has them
LOAD = ("rate", "keys")
# of a fault that is said as a step
SAID = {"kind", "shape", "nodes", "at_us", "for_us", "factor", "offset_us"}


def humanize_durations(raw: Mapping[str, Any]) -> Raw:
    """Plain data as people write it: `at = "3s"` in place of `at_us = 3000000`."""
    return {
        name.removesuffix("_us"): _signed(value) if name.endswith("_us") else _inner(value)
        for name, value in raw.items()
    }


def _signed(us: int) -> str:
    """A duration, also below 0."""
    return f"{'-' * (us < 0)}{show_time(abs(us))}" if us else "0s"


def _inner(value: Any) -> Any:
    if isinstance(value, Mapping):
        return humanize_durations(value)
    return [_inner(one) for one in value] if isinstance(value, (list, tuple)) else value


def story_of(schedule: Schedule, said: str, expect: Sequence[str], claim: str = "") -> Story:
    """The schedule as a story. `said`: what goes wrong; `expect`: what should hold; `claim`: the
    same by its name in a search."""
    raw, seed = schedule
    lines: list[str] = []
    others = []
    for fault in raw["faults"]:
        steps = list(_fault_lines(fault))
        lines += steps
        others += [] if steps else [fault]
    requests = raw.get("requests", ())
    own = {name: value for name, value in raw.items() if name not in ("faults", "requests")}
    people = Story(setup=own).people()
    if raw["workload"].get("rate", 1):
        if any(" crash" in line for line in lines):
            own.setdefault("clients", [])  # each stays with its server, as in the search
    else:
        own = _without_the_usual(own, [*raw["faults"], *requests])
    own = {name: value for name, value in own.items() if value != {}}
    asked = [_request_step(one, raw["nodes"], people) for one in requests]
    return Story(
        setup=humanize_durations({**own, **({"faults": others} if others else {})}),
        steps=tuple(sorted([*map(read_step, lines), *asked], key=lambda step: step.at_us)),
        story=name_nodes_by_letter(said),
        seed=seed,
        expect=tuple(expect),
        claim=claim,
    )


def _without_the_usual(own: Raw, events: Sequence[Raw]) -> Raw:
    """Without what a story with requests of its own has by itself."""
    last = max((one["at_us"] + one.get("for_us", 0) for one in events), default=0)
    usual: Raw = {"quiet_us": 0, "duration_us": last + AFTER_US}
    people = own.get("clients", ())
    if people and all(one.keys() == {"name", "rate"} for one in people):  # the steps name them
        asking = dict.fromkeys(one["node"] for one in events if "f" in one)
        if [node for node in asking if node >= own["nodes"]] == [
            own["nodes"] + at for at in range(len(people))
        ]:
            usual["clients"] = people
    load = {name: it for name, it in own["workload"].items() if name not in ("rate", "keys")}
    kept = {name: value for name, value in own.items() if usual.get(name, []) != value}
    return {**kept, "workload": load}


def name_nodes_by_letter(said: str) -> str:
    """A sentence with the names that nodes have in a story."""
    return re.sub(r"(?<=node )\d+", lambda number: LETTERS[int(number[0])], said)


def _fault_lines(fault: Raw) -> Iterator[str]:
    """A fault as steps, one for each node; none where steps cannot say it."""
    do = DO.get(fault.get("kind", "partition"))
    if do is None or not fault.keys() <= SAID:
        return
    if do in ("slow", "skew") and "leader" in fault["nodes"]:
        return
    at = show_time(fault["at_us"])
    lasts = f" for {show_time(fault['for_us'])}" if fault["for_us"] else ""
    if do == "cut":
        yield f"{at} cut {_letters(fault['shape'])}{lasts}"
        return
    by = f" by {fault['factor']}" if do == "slow" else ""
    if do == "skew":
        by = f" by {_signed(fault['offset_us'])}"
    for node in fault["nodes"]:
        yield f"{at} {do} {_name(node)}{by}{lasts}"


def _name(node: int | str) -> str:
    return LETTERS[node] if isinstance(node, int) else node


def _letters(shape: str) -> str:
    """A cut with the nodes' names."""
    if shape in SHAPES:
        return shape
    return re.sub(r"\d+", lambda number: LETTERS[int(number[0])], shape)


def _request_step(ask: Raw, nodes: int, people: Sequence[str]) -> Step:
    """A request as a step."""
    node, f, value = ask["node"], ask["f"], ask["value"]
    server = ask.get("to") if node >= nodes else node
    said: Raw = {"do": STEPS.get(f, f), "value": value}
    if f == "cas":
        said = {"do": "write", "old": NOTHING if value[0] is None else value[0], "value": value[1]}
    if f == "write-for":
        said = {"do": "write", "value": value[0], "for_us": value[1]}
    return Step(
        at_us=ask["at_us"],
        on=ANY if server is None else "leader" if server == LEADER else _name(server),
        key=ask["key"],
        who=people[node - nodes] if node >= nodes else "",
        level=ask.get("level", ""),
        **said,
    )


def search_base_from_story(story: Story) -> Raw:
    """What a search keeps of a story: its cluster, and its requests with who asks them."""
    scenario = story.scenario()
    raw = {name: value for name, value in story.setup.items() if name not in DRAWN}
    if not scenario.requests:
        return raw
    load = msgspec.to_builtins(scenario.workload)
    usual = msgspec.to_builtins(Workload())
    raw = {name: value for name, value in raw.items() if name != "duration"}
    return {
        **raw,
        "nodes": story.nodes,
        "duration_us": scenario.load_us,
        "workload": {name: it for name, it in load.items() if it != usual[name] or name in LOAD},
        "requests": list(msgspec.to_builtins(scenario.requests)),
        **({"clients": _groups(story)} if scenario.clients else {}),
    }


def _groups(story: Story) -> list[Raw]:
    """Its clients, and those that its steps name, who ask nothing else."""
    named = [dict(group) for group in story.setup.get("clients", ())]
    known = Story(setup={"clients": named}).people()
    return [*named, *({"name": who, "rate": 0} for who in story.people() if who not in known)]


# ---- requests in place of a load -----------------------------------------------------------------
def make_requests_explicit(
    schedule: Schedule, history: Sequence[Operation], key: str | None
) -> Schedule | None:
    """The same trial with the requests of one key written out, the last reads too, and no load; None
    where there are some that no step can ask."""
    raw = schedule.raw
    asked = [op for op in history if key in (None, op.key) and op.f != "update"]
    if any(op.f in LOCKS for op in asked):  # libraries ask for them again by themselves
        requests = raw.get("requests", [])
    elif all(op.f in ASKED_AGAIN for op in asked):
        requests = [_request_of(op, raw["nodes"]) for op in asked]
    else:
        return None
    if not requests:
        return None
    patience = {name: us for name, us in raw["workload"].items() if name == "deadline_us"}
    end = max(raw["duration_us"], *(one["at_us"] + AFTER_US for one in requests))
    load = {"rate": 0, "keys": 1, **patience}
    quiet = {"quiet_us": 0} if any(op.final for op in asked) and end > raw["duration_us"] else {}
    return schedule._replace(
        raw={**raw, "requests": requests, "workload": load, "duration_us": end, **quiet}
    )


def _request_of(op: Operation, nodes: int) -> Raw:
    value = tuple(op.value) if isinstance(op.value, list) else op.value
    ask = {"at_us": op.invoke, "node": op.node, "f": op.f, "key": op.key, "value": value}
    return ask if op.session is None else {**ask, "node": nodes + op.session, "to": op.node}


def drop_request_chunks(schedule: Schedule) -> Iterator[Schedule]:
    """Without some of its requests: half of them, a quarter, ..., one."""
    requests = schedule.raw.get("requests", ())
    size = len(requests) // 2
    while size:
        for at in range(0, len(requests), size):
            left = [*requests[:at], *requests[at + size :]]
            if left:
                yield Schedule({**schedule.raw, "requests": left}, schedule.seed)
        size //= 2
