"""The conversion between a search's schedules and stories, which `capray run` and `capray play`
run.

A counterexample becomes a story with readable steps for its faults and requests. A fault that steps
cannot express stays in the story's scenario fields. In the other direction, a story can supply the
fixed cluster and requests for a search.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec

from capray.addons.searching.generate import Schedule
from capray.common.plain_data import Raw
from capray.explaining.violation.one_sentence import name_nodes
from capray.policies import load as load_policy
from capray.record.operation_kinds import LOCKS
from capray.record.record import Operation
from capray.replica import Settings
from capray.scenario.fault_kinds import kind_named
from capray.scenario.partition_shapes import SHAPES
from capray.scenario.stories.steps import (
    ANY,
    FAULTS,
    Step,
    fault_step,
    format_step_line,
    read_step,
    show_time,
)
from capray.scenario.stories.story import AFTER_US, LETTERS, NOTHING, OPERATION_OF_STEP, Story
from capray.scenario.workload import LEADER, Workload

DO = {kind: do for do, kind in FAULTS.items() if do != "unplug"}
# The step verbs that differ from the operation names in a history.
STEPS = {f: do for do, f in OPERATION_OF_STEP.items()}
# The operations of a workload that can be written as steps.
REPLAYABLE_OPERATIONS = ("read", "write", "delete", "remove", "cas", "append", "poll")
# The search generates these fields even if a file sets them.
DRAWN = ("faults", "requests", "quiet", "quiet_us")
LOAD = ("rate", "keys")
# The fields of a fault that a step can express, besides its amount.
EXPRESSIBLE_FAULT_FIELDS = {
    "kind",
    "shape",
    "nodes",
    "at_us",
    "for_us",
    "by",
    "process",
    "settings",
}


def humanize_durations(raw: Mapping[str, Any]) -> Raw:
    """Rewrite fields such as `at_us = 3000000` as `at = "3s"`, recursively."""
    return {
        name.removesuffix("_us"): _signed(value) if name.endswith("_us") else _inner(value)
        for name, value in raw.items()
    }


def _signed(us: int) -> str:
    """Format a duration that may be negative."""
    return f"{'-' if us < 0 else ''}{show_time(abs(us))}" if us else "0s"


def _inner(value: Any) -> Any:
    if isinstance(value, Mapping):
        return humanize_durations(value)
    return [_inner(item) for item in value] if isinstance(value, (list, tuple)) else value


def story_of(schedule: Schedule, description: str, expect: Sequence[str], claim: str = "") -> Story:
    """Convert a schedule into a story with the title `description`, expectations and a claim.

    Faults that steps cannot express remain in the story's scenario fields.
    """
    raw, seed = schedule
    lines: list[str] = []
    others, as_steps = [], set()
    for fault in raw["faults"]:
        steps = list(_fault_lines(fault))
        lines += steps
        if steps:
            as_steps.add(fault.get("kind", "partition"))
        else:
            others.append(fault)
    requests = raw.get("requests", ())
    setup = {name: value for name, value in raw.items() if name not in ("faults", "requests")}
    setup |= unscripted_fields(raw)
    people = Story(setup=setup).people()
    if raw["workload"].get("rate", 1):
        if any(kind_named(kind).restarts_from_disk for kind in as_steps):
            setup.setdefault("clients", [])  # As in the search, clients do not fail over.
    else:
        setup = _without_the_usual(setup, [*raw["faults"], *requests])
    setup = {name: value for name, value in setup.items() if value != {}}
    request_steps = [_request_step(request, raw["nodes"], people) for request in requests]
    return Story(
        setup=humanize_durations({**setup, **({"faults": others} if others else {})}),
        steps=tuple(sorted([*map(read_step, lines), *request_steps], key=lambda step: step.at_us)),
        story=name_nodes_by_letter(description),
        seed=seed,
        expect=tuple(expect),
        claim=claim,
    )


def unscripted_fields(raw: Raw) -> Raw:
    """Return the field that gives a story the timing and placement of a search's trial."""
    policy = load_policy(raw["policy"])
    uses_seed = policy.Settings.left_to_chance is not Settings.left_to_chance
    can_differ = raw.get("until_settled") or policy.start_time_us or uses_seed
    return {"scripted": raw.get("scripted", False)} if can_differ else {}


def _without_the_usual(setup: Raw, events: Sequence[Raw]) -> Raw:
    """Remove the scenario fields whose values a story with explicit requests has by default."""
    last = max((entry["at_us"] + entry.get("for_us", 0) for entry in events), default=0)
    usual: Raw = {"quiet_us": 0, "duration_us": last + AFTER_US}
    people = setup.get("clients", ())
    # The steps name these clients.
    if people and all(entry.keys() == {"name", "rate"} for entry in people):
        asking = dict.fromkeys(entry["node"] for entry in events if "f" in entry)
        if [node for node in asking if node >= setup["nodes"]] == [
            setup["nodes"] + at for at in range(len(people))
        ]:
            usual["clients"] = people
    load = {
        name: load_value
        for name, load_value in setup["workload"].items()
        if name not in ("rate", "keys")
    }
    kept = {name: value for name, value in setup.items() if usual.get(name, []) != value}
    return {**kept, "workload": load}


def name_nodes_by_letter(text: str) -> str:
    """Replace node numbers in a sentence with a story's letters, so "node 0" becomes "node A"."""
    return name_nodes(text, LETTERS)


def _fault_lines(fault: Raw) -> Iterator[str]:
    """Yield the story steps for a fault, or nothing if steps cannot express it."""
    kind: str = fault.get("kind", "partition")
    do = DO.get(kind, kind)
    _, syntax = fault_step(do) or ("", None)
    options = tuple(fault.get("settings", {}).items())
    are_words = all(isinstance(value, str) for _, value in options)
    is_procedure = kind_named(kind).is_procedure  # A procedure's step names no nodes.
    if (
        syntax is None
        or not fault.keys() <= {*EXPRESSIBLE_FAULT_FIELDS, syntax.amount}
        or not are_words
    ):
        return
    if is_procedure and "nodes" in fault:
        return
    step = Step(
        at_us=fault["at_us"],
        do=do,
        for_us=fault["for_us"],
        by=fault.get(syntax.amount, 0),
        newcomer=_name(fault.get("by", "")),
        process=fault.get("process", ""),
        options=options,
    )
    nodes = [""] if is_procedure else map(_name, fault.get("nodes", ()))
    for on in [_letters(fault["shape"])] if do == "partition" else nodes:
        yield format_step_line(msgspec.structs.replace(step, on=on))


def _name(node: int | str) -> str:
    if node == LEADER:
        return "leader"
    return LETTERS[node] if isinstance(node, int) else node


def _letters(shape: str) -> str:
    """Replace the node numbers in a partition's groups or links with letters."""
    if shape in SHAPES:
        return shape
    return re.sub(r"\d+", lambda number: LETTERS[int(number[0])], shape)


def _request_step(ask: Raw, nodes: int, people: Sequence[str]) -> Step:
    """Convert a scenario's explicit request into a story step."""
    node, f, value = ask["node"], ask["f"], ask["value"]
    server = ask.get("to") if node >= nodes else node
    fields: Raw = {"do": STEPS.get(f, f), "value": value}
    if f == "cas":
        fields = {
            "do": "write",
            "old": NOTHING if value[0] is None else value[0],
            "value": value[1],
        }
    if f == "write-for":
        fields = {"do": "write", "value": value[0], "for_us": value[1]}
    return Step(
        at_us=ask["at_us"],
        on=ANY if server is None else _name(server),
        key=ask["key"],
        who=people[node - nodes] if node >= nodes else "",
        level=ask.get("level", ""),
        **fields,
    )


def search_base_from_story(story: Story) -> Raw:
    """Return the fields of a story that stay fixed in a search: its cluster, clients and
    requests.
    """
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
        "workload": {
            name: load_value
            for name, load_value in load.items()
            if name in LOAD or load_value != usual[name]
        },
        "requests": list(msgspec.to_builtins(scenario.requests)),
        **({"clients": _groups(story)} if scenario.clients else {}),
    }


def _groups(story: Story) -> list[Raw]:
    """Return a story's client groups, plus a group without load for each client named in a step."""
    named = [dict(group) for group in story.setup.get("clients", ())]
    known = Story(setup={"clients": named}).people()
    return [*named, *({"name": who, "rate": 0} for who in story.people() if who not in known)]


# ---- requests in place of a load -----------------------------------------------------------------
def make_requests_explicit(
    schedule: Schedule, history: Sequence[Operation], key: str | None
) -> Schedule | None:
    """Replace a schedule's workload with the requests in `history`, including the final reads.

    Only requests for `key` are kept, unless it is None. Returns None if no request remains, or if
    story steps cannot express some request.
    """
    raw = schedule.raw
    operations = [op for op in history if key in (None, op.key) and op.f != "update"]
    if any(
        op.f in LOCKS for op in operations
    ):  # Client libraries repeat lock requests by themselves.
        requests = raw.get("requests", [])
    elif all(op.f in REPLAYABLE_OPERATIONS for op in operations):
        requests = [_request_of(op, raw["nodes"]) for op in operations]
    else:
        return None
    if not requests:
        return None
    patience = {name: us for name, us in raw["workload"].items() if name == "deadline_us"}
    end = max(raw["duration_us"], *(request["at_us"] + AFTER_US for request in requests))
    load = {"rate": 0, "keys": 1, **patience}
    quiet = (
        {"quiet_us": 0} if any(op.final for op in operations) and end > raw["duration_us"] else {}
    )
    return schedule._replace(
        raw={**raw, "requests": requests, "workload": load, "duration_us": end, **quiet}
    )


def _request_of(op: Operation, nodes: int) -> Raw:
    value = tuple(op.value) if isinstance(op.value, list) else op.value
    ask = {"at_us": op.invoke, "node": op.node, "f": op.f, "key": op.key, "value": value}
    return ask if op.session is None else {**ask, "node": nodes + op.session, "to": op.node}


def drop_request_chunks(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules that each omit a chunk of the requests: halves, quarters, and so on."""
    requests = schedule.raw.get("requests", ())
    size = len(requests) // 2
    while size:
        for at in range(0, len(requests), size):
            left = [*requests[:at], *requests[at + size :]]
            if left:
                yield Schedule({**schedule.raw, "requests": left}, schedule.seed)
        size //= 2
