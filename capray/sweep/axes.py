"""A grid over anything: settings of the policy, fields of the workload, the links and the scenario.

Decides: where a name leads, what a value is called, and which columns say where a trial stands.
May not know: sizes and lengths of a cut (capray.sweep.grid), how trials are run.

    over = { election_timeout = ["1s", "3s", "10s"], rate = [10, 100] }

A name is looked for among the fields of the scenario, its workload and its links, then among the
policy's settings; `workload.rate` and `settings.rate` say which is meant. A variant whose policy has
no such setting stands there once.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from itertools import product
from typing import Any, NamedTuple

import msgspec

from capray.errors import duration_us, invalid_value
from capray.scenario.links import Link, link_preset
from capray.scenario.scenario import Scenario
from capray.scenario.toml_format import convert_units
from capray.scenario.workload import Workload
from capray.sweep.user_measures import GRID

Values = Mapping[str, Any]  # by the names that were typed
PARTS: dict[str, Any] = {"scenario": Scenario, "workload": Workload, "link": Link}
SETTINGS = "settings"
# what a sweep says in other words
ELSEWHERE = {
    "policy": "each variant says its policy",
    SETTINGS: "a setting stands here by its own name",
    "nodes": "each grid says its nodes",
    "duration": "each grid says its durations",
    "faults": "the shape of the cut is a variant's",
    "workload": "its fields stand here by their own names",
}


class AxisTarget(NamedTuple):
    """Where a name leads: a part of the scenario, and its field there."""

    part: str
    field: str
    is_time: bool


def resolve_axis(name: str, policy: str) -> AxisTarget | None:
    """Where a name leads in the scenarios of a policy; None where it leads nowhere."""
    part, dot, field = name.rpartition(".")
    structs = {**PARTS, SETTINGS: _settings(policy)}
    for where, struct in structs.items():
        if where == part or not dot:
            fields = struct.__struct_fields__
            if f"{field}_us" in fields:
                return AxisTarget(where, field, True)
            if field in fields and (where != "scenario" or field not in ELSEWHERE):
                return AxisTarget(where, field, field.endswith("_us"))
    return None


def _settings(policy: str) -> Any:
    """The struct of a policy's settings."""
    return Scenario(policy=policy).policy_class.Settings


def validate_axis(name: str, values: Any, policies: list[str]) -> None:
    """Raise InputError for a name that leads nowhere in any policy's scenarios, for no values, and for
    one that stands there twice."""
    if name in ELSEWHERE:
        raise invalid_value("over", name, f"another field: {ELSEWHERE[name]}")
    if not values:
        raise invalid_value(f"over.{name}", values, "at least one value")
    if places := [place for policy in policies if (place := resolve_axis(name, policy))]:
        times = places[0].is_time
        read = [duration_us(value, name) if times else value for value in values]
        for i, value in enumerate(values):
            if read[i] in read[:i]:
                raise invalid_value(f"over.{name}", value, "each value once")
        return
    structs = [*PARTS.values(), *(_settings(policy) for policy in policies)]
    known = {field.removesuffix("_us") for one in structs for field in one.__struct_fields__}
    near = get_close_matches(name, sorted(known - {*ELSEWHERE}), 4, 0.5) or ["rate", "read_share"]
    raise invalid_value(
        "over", name, f"a field of the scenario or a setting, such as {', '.join(near)}"
    )


def combinations(over: Mapping[str, tuple[Any, ...]], policy: str) -> Iterator[Values]:
    """Every combination of the values that make a difference to a policy."""
    taken = [name for name in over if resolve_axis(name, policy)]
    for values in product(*[over[name] for name in taken]):
        yield dict(zip(taken, values, strict=True))


def apply_axis_values(raw: dict[str, Any], values: Values) -> None:
    """Put values into a scenario's plain data, each in its place."""
    for name, value in values.items():
        place = resolve_axis(name, raw["policy"])
        assert place is not None, name
        if place.part == SETTINGS:
            raw[SETTINGS] = {**raw[SETTINGS], place.field: value}
            continue
        plain = convert_units({place.field: value})
        if place.part == "scenario":
            raw.update(plain)
        else:
            table = raw.get(place.part, {})
            if isinstance(table, str):  # a link with a name, but for this
                table = msgspec.to_builtins(link_preset(table))
            raw[place.part] = {**table, **plain}


def format_label_suffix(values: Values) -> str:
    """What the values are called after a variant's label: `, rate 10`."""
    return "".join(f", {name} {_text(value)}" for name, value in values.items())


def _text(value: Any) -> str:
    return str(value) if isinstance(value, str | int | float) else json.dumps(value)


def axis_columns(label: str, policy: str, values: Values) -> dict[str, Any]:
    """The columns that say where on the grid a trial stands: `grid_label`, what the variant is called
    without its values; by name each value (`grid_rate`), and a time in microseconds too
    (`grid_election_timeout_us`)."""
    if not values:
        return {}
    row: dict[str, Any] = {f"{GRID}label": label}
    for name, value in values.items():
        place, column = resolve_axis(name, policy), GRID + name.replace(".", "_")
        row[column] = value if isinstance(value, int | float) else _text(value)
        if place is not None and place.is_time:
            row[f"{column.removesuffix('_us')}_us"] = duration_us(value, name)
    return row


def parse_over(texts: list[str]) -> dict[str, tuple[Any, ...]]:
    """From `rate=10,100`, `election_timeout=1s,3s`.  Raises InputError."""
    over: dict[str, tuple[Any, ...]] = {}
    for text in texts:
        name, equals, values = text.partition("=")
        found = tuple(_value(one.strip()) for one in values.split(","))
        if not equals or not name or "" in found or name in over:
            raise invalid_value("grid", text, "NAME=VALUE,VALUE,..., each name once")
        over[name.strip().replace("-", "_")] = found
    return over


def _value(text: str) -> Any:
    """A number or a truth as it is typed, else the text."""
    try:
        found = json.loads(text)
    except ValueError:
        return text
    return found if isinstance(found, int | float) else text
