"""Parse, validate and apply the additional axes of a sweep.

An additional axis is a parameter that a sweep varies besides the cluster size and the partition
duration. It is a policy's setting, or a field of the scenario or the partition.

A grid lists its additional axes in `over`:

    over = { election_timeout = ["1s", "3s", "10s"], rate = [10, 100] }

A name is looked up first among the fields of the scenario, its workload and its link, then among
the policy's settings, and last among the fields of the sweep's own partition. A prefix
(`workload.rate`, `settings.rate` or `partition.period`) resolves an ambiguity. If a policy has no
such setting, its configuration is not repeated along that axis. Cluster sizes and partition
durations are handled in capray.sweep.grid.

The axis `minority` varies how many nodes the sweep's own partition isolates.

Stored results may be read without the code of their policy, whose settings are then unknown. Any
axis that could be a setting is then assumed to be one, and the points are listed both with and
without that axis. The extra points do no harm, because points are looked up by the stored labels.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from difflib import get_close_matches
from itertools import product
from typing import Any, NamedTuple

import msgspec

from capray.common.bare_durations import as_stored
from capray.errors import InputError, duration_us, invalid_value, refused_because
from capray.policies import load_uncached
from capray.scenario.links import Link, extend_link, link_preset
from capray.scenario.scenario import Scenario, extend_fields
from capray.scenario.toml_format import convert_units
from capray.scenario.workload import Workload, override_workload, require_single_rate
from capray.sweep.user_measures import AXIS_PREFIX

AxisValues = Mapping[str, Any]  # the value of each axis, by the name that the user gave
SCENARIO_PARTS: dict[str, Any] = {"scenario": Scenario, "workload": Workload, "link": Link}
SETTINGS = "settings"
MINORITY = "minority"
PARTITION = "partition"
PARTITION_FIELDS = ("shape", "at_us", "period_us", "shard")  # The fields that can be an axis.
# The topologies whose minority can be resized, each with the name that takes a size.
SIZED_SHAPES = {
    **dict.fromkeys(("majority", "isolate"), "minority"),
    **dict.fromkeys(("leader-minority", "isolate-leader"), "leader-minority"),
    "random-minority": "random-minority",
    "leader-random-minority": "leader-random-minority",
}
# The fields that cannot be an axis, each with a hint on where a sweep sets that field.
NON_AXIS_FIELDS = {
    "policy": "the policy is set in [[variants]]",
    SETTINGS: "each setting is given by its own name",
    "nodes": "cluster sizes are set by `nodes` in [[grids]]",
    "duration": "partition durations are set by `durations` in [[grids]]",
    "for": "partition durations are set by `durations` in [[grids]]",
    "faults": "each field of the sweep's partition, such as `period`, is given by its own name",
    "workload": "each field of the workload is given by its own name",
}


class AxisTarget(NamedTuple):
    """The scenario field or policy setting that one axis of a parameter sweep varies.

    For example, the axis `rate` varies the `field` "rate" in the `part` "workload".
    """

    part: str
    field: str
    is_time: bool


def find_field_varied_by_axis(name: str, policy: str) -> AxisTarget | None:
    """Return the scenario field or policy setting that a sweep's axis called `name` varies.

    The result is None if the scenario, the settings of `policy` and the sweep's partition have no
    such field.
    """
    part, dot, field = name.rpartition(".")
    fields_by_part = _fields_by_part(policy, [] if name in (MINORITY, "shape") else [field])
    for part_name, fields in fields_by_part.items():
        if part_name == part or not dot:
            if f"{field}_us" in fields:
                return AxisTarget(part_name, field, True)
            if field in fields and (part_name != "scenario" or field not in NON_AXIS_FIELDS):
                return AxisTarget(part_name, field, field.endswith("_us"))
    return AxisTarget(MINORITY, MINORITY, False) if name == MINORITY else None


def _fields_by_part(policy: str, assumed: Sequence[str] = ()) -> dict[str, Sequence[str]]:
    """Map each part of a scenario, such as the workload, to the fields that an axis can vary in it.

    The parts are in the order in which an axis's name is looked up. One part is the settings of
    `policy`. If that policy cannot be imported, its settings are taken to be the names in
    `assumed`.
    """
    fields = {part: struct.__struct_fields__ for part, struct in SCENARIO_PARTS.items()}
    settings = _settings_of(policy)
    return fields | {
        SETTINGS: assumed if settings is None else settings,
        PARTITION: PARTITION_FIELDS,
    }


def is_field_of_link(axis: str) -> bool:
    """Return whether the name of an axis stands for one field of the link, such as `loss`."""
    return not {axis.removeprefix("link.") + it for it in ("", "_us")}.isdisjoint(
        Link.__struct_fields__
    )


def _varies_part(name: str, policy: str, part: str) -> bool:
    target = find_field_varied_by_axis(name, policy)
    return target is not None and target.part == part


def axes_of_policy(
    over: Mapping[str, Sequence[Any]], policy: str, policies: Iterable[str]
) -> dict[str, Sequence[Any]]:
    """Return the axes in `over` that apply to `policy`, which is one of a sweep's `policies`.

    An axis has one meaning in the whole sweep. For example, if one policy has a setting called
    `period`, the axis `period` varies that setting, and not the partition of the other policies.
    """
    return {
        name: values
        for name, values in over.items()
        if not _varies_part(name, policy, PARTITION)
        or not any(_varies_part(name, other, SETTINGS) for other in policies)
    }


def partition_fields(values: AxisValues, policy: str) -> dict[str, Any]:
    """Return those axis values of a trial that are fields of its network partition.

    >>> partition_fields({"period": "2s", "rate": 5}, "etcd")
    {'period_us': 2000000}
    """
    fields: dict[str, Any] = {}
    for name, value in values.items():
        if _varies_part(name, policy, PARTITION):
            fields |= convert_units({name.removeprefix(f"{PARTITION}."): value})
    return fields


def require_partition_for_axes(over: Iterable[str], policy: str) -> None:
    """Raise InputError if an axis in `over`, such as `period`, varies the sweep's partition.

    Call this only for a grid whose durations are all 0, and which therefore has no partition to
    vary.
    """
    for name in over:
        if _varies_part(name, policy, PARTITION):
            reason = "that axis varies the sweep's own partition, and the grid has none"
            raise refused_because("over", name, f"{reason}. Give the grid a duration above 0s")


def varies_minority(over: Mapping[str, Any], policy: str) -> bool:
    """Return whether the sweep axes in `over` vary how many nodes a network partition isolates.

    An axis called `minority` has that meaning, unless the policy has a setting called `minority`.
    """
    return MINORITY in over and _varies_part(MINORITY, policy, MINORITY)


def validate_minority_axis(sizes: Iterable[Any], shape: str, nodes: int) -> None:
    """Check the values of a sweep's axis `minority`, the number of nodes that a partition isolates.

    Raises InputError unless each size is positive and at most half of `nodes`, and the partition
    topology `shape` accepts a size.
    """
    if shape not in SIZED_SHAPES:
        accepts = f"one of {', '.join(SIZED_SHAPES)} if the minority's size is an axis"
        raise invalid_value("shape", shape, accepts)
    for size in sizes:
        if type(size) is not int or not 0 < 2 * size <= nodes:
            accepts = f"a whole number from 1 to half of the grid's {nodes} nodes"
            raise invalid_value(f"over.{MINORITY}", size, accepts)


def shape_with_minority(shape: str, values: AxisValues, policy: str) -> str:
    """Return the partition topology `shape`, resized if the sweep has an axis called `minority`.

    For example, "majority" becomes "minority:2", which isolates two nodes, if `values` is
    `{"minority": 2}`.
    """
    return f"{SIZED_SHAPES[shape]}:{values[MINORITY]}" if varies_minority(values, policy) else shape


def _settings_of(policy: str) -> Sequence[str] | None:
    """Return the names of a policy's settings, or None if the policy cannot be loaded."""
    try:
        return Scenario(policy=policy).policy_class.Settings.__struct_fields__
    except InputError:  # `validate_axis` reports this error.
        return None


def validate_axis(name: str, values: Any, policies: list[str]) -> None:
    """Check one additional axis of a sweep, such as `rate` with the values `[10, 100]`.

    Raises InputError unless `name` is a field of the scenario or the partition, or a setting of one
    of the `policies`. It is also raised if `values` is empty or repeats a value.
    """
    if name in NON_AXIS_FIELDS:
        raise invalid_value("over", name, f"another field, because {NON_AXIS_FIELDS[name]}")
    for policy in policies:
        load_uncached(policy)  # Only a reader of stored results can do without the policy.
    if not values:
        raise invalid_value(f"over.{name}", values, "at least one value")
    if targets := [
        target for policy in policies if (target := find_field_varied_by_axis(name, policy))
    ]:
        is_time = targets[0].is_time
        parsed = [duration_us(value, name) if is_time else value for value in values]
        for i, value in enumerate(values):
            if parsed[i] in parsed[:i]:
                raise invalid_value(f"over.{name}", value, "each value only once")
        return
    parts = [fields for policy in policies for fields in _fields_by_part(policy).values()]
    known = {field.removesuffix("_us") for fields in parts for field in fields}
    candidates = sorted({MINORITY, *known} - {*NON_AXIS_FIELDS})
    near = get_close_matches(name, candidates, n=4, cutoff=0.5) or ["rate", "read_share"]
    accepts = "a setting, or a field of the scenario or the partition"
    raise invalid_value("over", name, f"{accepts}, such as {', '.join(near)}")


def axis_combinations(over: Mapping[str, Iterable[Any]], policy: str) -> Iterator[AxisValues]:
    """Yield every combination of the values of the axes `over`, such as `{"rate": 10, "keys": 5}`.

    An axis is skipped if it varies a setting that `policy` does not have.
    """
    applicable = [name for name in over if find_field_varied_by_axis(name, policy)]
    choices: list[list[AxisValues]] = []
    for name in applicable:
        choices.append([{name: value} for value in over[name]])
        if _settings_of(policy) is None and _varies_part(name, policy, SETTINGS):
            choices[-1].append({})
    for chosen in product(*choices):
        yield {name: value for choice in chosen for name, value in choice.items()}


def apply_axis_values(raw: dict[str, Any], values: AxisValues) -> None:
    """Write one trial's values of the swept parameters into the scenario dictionary `raw`.

    For example, `{"rate": 10}` sets `raw["workload"]["rate"]`. An axis changes only its own field,
    so the link keeps the other values of its preset, which can itself be an axis.
    """
    require_single_rate({name.removeprefix("workload."): value for name, value in values.items()})
    for name, value in sorted(values.items(), key=lambda axis: is_field_of_link(axis[0])):
        target = find_field_varied_by_axis(name, raw["policy"])
        assert target is not None, name
        if target.part in (MINORITY, PARTITION):  # The sweep adds its partition afterwards.
            continue
        if target.part == SETTINGS:
            raw[SETTINGS] = {**raw[SETTINGS], target.field: value}
            continue
        plain = convert_units({target.field: value})
        if target.part == "scenario":
            raw.update(extend_fields(raw, plain))
        elif target.part == "workload":
            raw["workload"] = override_workload(raw.get("workload", {}), plain)
        else:
            link = raw.get("link", Scenario().link)
            link = extend_link(Scenario().link, convert_units({"link": link})["link"])
            table = msgspec.to_builtins(link_preset(link)) if isinstance(link, str) else link
            raw["link"] = {**table, **plain}


def format_label_suffix(values: AxisValues) -> str:
    """Format axis values as a suffix for a configuration's label, such as `, rate 10`."""
    return "".join(f", {name} {_format_value(as_stored(value))}" for name, value in values.items())


def _format_value(value: Any) -> str:
    return str(value) if isinstance(value, str | int | float) else json.dumps(value)


def axis_result_columns(label: str, policy: str, values: AxisValues) -> dict[str, Any]:
    """Return the result columns that hold a trial's value on each additional axis.

    The axis `rate` gives the column `grid_rate`. A duration also gets a column in microseconds,
    such as `grid_election_timeout_us`. The column `grid_label` holds `label`, which is the
    configuration's label without the axis values. Without axes, the result is empty.
    """
    if not values:
        return {}
    row: dict[str, Any] = {f"{AXIS_PREFIX}label": label}
    for name, value in zip(values, map(as_stored, values.values())):
        target = find_field_varied_by_axis(name, policy)
        column = AXIS_PREFIX + name.replace(".", "_")
        row[column] = value if isinstance(value, int | float) else _format_value(value)
        if target is not None and target.is_time:
            row[f"{column.removesuffix('_us')}_us"] = duration_us(value, name)
    return row


def parse_grid_axis_options(texts: list[str]) -> dict[str, tuple[Any, ...]]:
    """Parse `--grid` options such as `rate=10,100` into axes. Raises InputError for invalid
    text.
    """
    over: dict[str, tuple[Any, ...]] = {}
    for text in texts:
        name, equals, values = text.partition("=")
        name = name.strip().replace("-", "_")
        parsed = tuple(_parse_value(item.strip()) for item in values.split(","))
        if not equals or not name or "" in parsed or name in over:
            raise invalid_value("grid", text, "NAME=VALUE,VALUE,..., with each name only once")
        over[name] = parsed
    return over


def _parse_value(text: str) -> Any:
    """Parse `text` as a number or boolean if possible, and otherwise return the text."""
    try:
        parsed = json.loads(text)
    except ValueError:
        return text
    return parsed if isinstance(parsed, int | float) else text
