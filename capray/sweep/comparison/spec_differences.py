"""Find the parameters in which two results differ, for `capray compare` and for legends.

The values come from the scenarios of a sweep's points, so it does not matter which option set a
value or how it was spelled. No scenario is validated, because that would import a stranger's custom
policy. The defaults of such a policy come from the manifest, if that has them.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import product
from typing import Any

import msgspec

from capray.errors import UNITS_US, InputError, duration_us
from capray.policies import POLICIES
from capray.scenario.faults import Fault
from capray.scenario.links import PRESETS, Link, extend_link
from capray.scenario.parse_settings import fields_of
from capray.scenario.scenario import Scenario
from capray.scenario.transaction_clients import with_transaction_workload
from capray.scenario.workload import DEFAULT_TOTAL_RATE, RATE_FIELDS, Workload, override_workload
from capray.sweep.grid import Point, Sweep, build_scenario_dict, points
from capray.sweep.specification.comparable_spec import (
    SELECTION_FIELDS,
    SpecDifference,
    format_parameter,
    nested_differences,
)
from capray.sweep.specification.point_key import identify_duration
from capray.sweep.specification.size_limit import OversizedSweep, require_feasible_size
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.stored_scenarios import stored_scenario, sweep_from_manifest

SETTINGS = "settings."
DURATION = re.compile(rf"\d{{1,9}}(\.\d{{1,3}})?({'|'.join(UNITS_US)})")
Parameters = dict[str, Any]  # The values by their paths, such as `workload.keys`.


class ResultParameters:
    """The parameters that decide a result's trials.

    Attributes:
        shared: The fields of the specification that apply to all configurations.
        configurations: The labels of each configuration, one for each combination of axis values.
    """

    def __init__(self, manifest: Manifest) -> None:
        spec = manifest.get("spec", {})
        self.kind = manifest.get("kind", "")
        self._default_settings = manifest.get("default_settings", {})
        if self.kind == "sweep":
            spec = _defaults_of(Sweep) | spec
        self.shared = {name: spec[name] for name in spec if name not in SELECTION_FIELDS}
        if "scenario" in spec:
            self.shared["scenario"] = _with_defaults(stored_scenario(manifest))
        self.configurations: dict[str, list[str]] = {}
        self._by_label: dict[str, dict[int, Parameters]] = {}
        self._places: list[set[tuple[int, int | str]]] = []  # Each grid's sizes and durations.
        if self.kind == "sweep":
            try:
                self._read_points(sweep_from_manifest(manifest))
            except OversizedSweep:
                raise
            except InputError:  # A newer version's specification is compared as it is stored.
                self.shared |= {name: spec.get(name) for name in ("variants", "grids")}

    def _read_points(self, sweep: Sweep) -> None:
        require_feasible_size(sweep)
        for number, grid in enumerate(sweep.grids):
            self._places.append(set(product(grid.nodes, map(identify_duration, grid.durations))))
            corner = msgspec.structs.replace(
                grid, nodes=grid.nodes[:1], durations=grid.durations[:1]
            )
            for point in points(msgspec.structs.replace(sweep, grids=(corner,))):
                label = point.variant.label
                self.configurations.setdefault(point.line, []).append(label)
                self._by_label.setdefault(label, {})[number] = _parameters_of(sweep, point)
        for field in ("base", "at_us", "until_settled"):  # The points have these fields.
            self.shared.pop(field, None)

    def default_of(self, policy: str, path: str) -> Any:
        """Return the default of a custom policy's setting, or None if it is unknown."""
        defaults = self._default_settings.get(policy, {})
        by_path = {SETTINGS + name: _as_typed(name, it) for name, it in defaults.items()}
        return by_path.get(path)

    def drop_grids_outside(self, other: ResultParameters) -> None:
        """Forget the grids of this sweep that have no counterpart in the sweep `other`.

        A grid has a counterpart if `other` runs at least one of its combinations of cluster size
        and duration. If none of a configuration's grids has a counterpart, that configuration keeps
        all of them.
        """
        places = set().union(*other._places)
        for label, grids in self._by_label.items():
            shared = {number: own for number, own in grids.items() if self._places[number] & places}
            self._by_label[label] = shared or grids

    def collect(self, labels: Iterable[str]) -> tuple[dict[str, list[Any]], set[str]]:
        """Return the parameter values of one configuration, and which parameters an axis varies.

        `labels` names the configuration's points, such as "etcd, rate 10" and "etcd, rate 100". The
        result is a pair:

        1. A dictionary with each parameter's distinct values, such as `{"workload.keys": [5]}`.
        Each grid contributes the value of its first label only.

        2. The set of parameters that differ between labels of one grid, here `{"workload.rate"}`.
        """
        grids: dict[int, Parameters] = {}
        swept: set[str] = set()
        for label in labels:
            for number, own in self._by_label.get(label, {}).items():
                first = grids.setdefault(number, own)
                swept.update(path for path in first | own if first.get(path) != own.get(path))
        values: dict[str, list[Any]] = {path: [] for own in grids.values() for path in own}
        for path, known in values.items():
            for own in grids.values():
                if own.get(path) not in known:
                    known.append(own.get(path))
        return values, swept


def _parameters_of(sweep: Sweep, point: Point) -> Parameters:
    """Return the fields of a point's scenario by their dotted paths, with defaults filled in.

    The cluster size and the duration are left out.
    """
    scenario = _with_defaults(build_scenario_dict(sweep, point, 1))
    del scenario["duration_us"], scenario["nodes"]
    scenario["shape"] = point.variant.shape
    scenario["at_us"] = sweep.at_us
    if point.variant.shape != "none":
        *scenario["faults"], partition = scenario["faults"]
        scenario["at_us"] = partition["at_us"]
        scenario["period_us"] = partition.get("period_us") or "none"
        scenario["shard"] = partition.get("shard")
    if isinstance(link := scenario["link"], str) and link in PRESETS:
        scenario |= _flatten("link", msgspec.to_builtins(PRESETS[link][0]))
    elif isinstance(link, dict):
        scenario["link"] = _defaults_of(Link) | extend_link(Scenario().link, link)
    for name, value in point.variant.settings.items():
        if value == "nodes" and scenario["settings"].get(name) == point.nodes:
            scenario["settings"][name] = value  # It differs only because the cluster size does.
    # A custom policy's settings are not parsed, so the text "3" must equal the default 3.
    scenario["settings"] = {name: _as_typed(name, it) for name, it in scenario["settings"].items()}
    return dict(_flatten("", scenario))


def _as_typed(name: str, value: Any) -> Any:
    """Return a single value of a setting as a user would type it. Durations stay numbers."""
    if value is None:
        return "none"
    is_plain = isinstance(value, int | float) and not name.endswith("_us")
    return format_parameter(value, name) if is_plain else value


def _with_defaults(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return a scenario's fields with their defaults, including a built-in policy's settings."""
    scenario = {**_defaults_of(Scenario), "settings": {}, **given}
    defaults = _defaults_of(Workload) | {"total_rate": DEFAULT_TOTAL_RATE}
    load = override_workload(defaults, with_transaction_workload(scenario).get("workload", {}))
    scenario["workload"] = dict.fromkeys(sorted(RATE_FIELDS), "none") | load
    scenario["faults"] = [_defaults_of(Fault) | fault for fault in scenario.get("faults", ())]
    if scenario["policy"] in POLICIES:
        cluster = {name: scenario[name] for name in ("policy", "settings", "nodes", "zones")}
        # Another version of capray may have had other settings.
        with suppress(InputError, msgspec.ValidationError):
            settings = msgspec.convert(cluster, Scenario).settings_with_defaults
            scenario["settings"] = msgspec.structs.asdict(settings)
    return scenario


def _defaults_of(struct: type[msgspec.Struct]) -> dict[str, Any]:
    defaults = {name: field.default for name, field in fields_of(struct).items()}
    return {name: value for name, value in defaults.items() if isinstance(value, str | int | float)}


def _flatten(path: str, value: Any) -> Iterator[tuple[str, Any]]:
    """Yield (dotted path, value) for each value in nested dictionaries.

    A duration such as "1s" is converted to microseconds, and its path gets the suffix `_us`.
    """
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from _flatten(f"{path}.{name}".lstrip("."), inner)
    elif isinstance(value, str) and DURATION.fullmatch(value):
        yield f"{path.removesuffix('_us')}_us", duration_us(value)
    else:
        yield path, list(value) if isinstance(value, tuple) else value


def compare_configurations(
    first: ResultParameters,
    second: ResultParameters,
    first_labels: Collection[str],
    second_labels: Collection[str],
) -> list[SpecDifference]:
    """Return the parameters that differ between two configurations, one from each of two results.

    `first_labels` and `second_labels` name the points of the two configurations, such as "etcd,
    rate 10" and "etcd, rate 100". A parameter that an axis varies, here the rate, is left out,
    because it only selects which points run.
    """
    if first.kind != second.kind:
        return [SpecDifference("kind", first.kind, second.kind)]
    differences = list(nested_differences(first.shared, second.shared, ""))
    if any(it.path == "scenario.policy" for it in differences):
        differences = [it for it in differences if not it.path.startswith(f"scenario.{SETTINGS}")]
    old, swept_in_first = first.collect(first_labels)
    new, swept_in_second = second.collect(second_labels)
    if not (old and new):
        return differences
    ignored = swept_in_first | swept_in_second
    if old["policy"] != new["policy"]:
        ignored.update(path for path in old | new if path.startswith(SETTINGS))
    if "link" in old and "link" in new:  # The names of two presets stand for all their fields.
        ignored.update(path for path in old | new if path.startswith("link."))
    else:
        ignored.add("link")
    for path in (path for path in old | new if path not in ignored):
        before = old.get(path) or [first.default_of(old["policy"][0], path)]
        after = new.get(path) or [second.default_of(new["policy"][0], path)]
        if len(before) == len(after) == 1:
            differences += nested_differences(before[0], after[0], path)
        elif before != after:  # The grids of a sweep have different values.
            texts = (
                " or ".join(format_parameter(it, path) for it in own) for own in (before, after)
            )
            differences.append(SpecDifference(path.removesuffix("_us"), *texts))
    return differences


def find_spec_differences(
    first: Manifest, second: Manifest, pairs: Mapping[str, str]
) -> list[SpecDifference]:
    """Return the parameters that differ between the manifests of two results.

    Two configurations are compared if they have the same label, if `pairs` maps one label to the
    other, or if each sweep has only one configuration. Fields that only select which trials run,
    such as the number of seeds, are ignored.
    """
    old = ResultParameters(first)
    new = ResultParameters(second)
    old.drop_grids_outside(new)
    new.drop_grids_outside(old)
    partners = {label: label for label in old.configurations if label in new.configurations}
    if len(old.configurations) == len(new.configurations) == 1:
        partners = dict(zip(old.configurations, new.configurations))
    by_label = {
        label: compare_configurations(
            old, new, old.configurations.get(label, [label]), new.configurations.get(other, [other])
        )
        for label, other in {**partners, **pairs}.items()
    }
    differences = compare_configurations(old, new, (), ())
    for label, own in by_label.items():
        for difference in own:
            is_shared = all(difference in it for it in by_label.values())
            differences.append(difference if is_shared else difference._replace(label=label))
    return list(dict.fromkeys(differences))


def describe_spec_differences(
    first: Manifest, second: Manifest, pairs: Mapping[str, str]
) -> list[str]:
    """Return a phrase for each parameter that differs between the manifests of two sweeps.

    >>> sweeps = [{"kind": "sweep", "spec": {"after_us": s * 10**6}} for s in (60, 20)]
    >>> describe_spec_differences(*sweeps, {})
    ['after (1min and 20s)']
    """
    return [
        f"{path} ({in_first or 'none'} and {in_second or 'none'})"
        + (f" for {label}" if label else "")
        for path, in_first, in_second, label in find_spec_differences(first, second, pairs)
    ]
