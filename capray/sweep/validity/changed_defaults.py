"""Decide whether a value differs from the stored one because of a new default or a user's change.

Each value is judged by itself. A difference comes from a new default if the requested sweep takes
that value from a default that has changed since the trials were stored. It does not matter whether the
stored sweep stated its value, because a script may drop a line once the default suits it.
"""

import shlex
import warnings
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from capray.errors import InputError, InputWarning
from capray.scenario.scenario import Scenario
from capray.scenario.transaction_clients import resolve_client_groups
from capray.scenario.workload import DEFAULT_TOTAL_RATE
from capray.sweep.grid import (
    Point,
    Sweep,
    build_trial_scenario,
    points,
    sweep_from_manifest,
    trial_key,
    with_defaults_of,
)
from capray.sweep.specification.comparable_spec import (
    SpecDifference,
    as_plain_data,
    nested_differences,
)
from capray.sweep.storage.manifest import Manifest
from capray.sweep.validity.script_corrections import is_script_correction


class PointChanges(NamedTuple):
    """The values in which the trials of a point differ from the stored trials, by their cause."""

    by_defaults: list[SpecDifference]
    by_user: list[SpecDifference]


class _PointValues:
    """Looks up the values of a sweep's first trial at a point of another sweep."""

    def __init__(self, sweep: Sweep) -> None:
        self.sweep = sweep
        self.points = {trial_key(point, 0): point for point in points(sweep)}

    def __contains__(self, point: Point) -> bool:
        return trial_key(point, 0) in self.points

    def __getitem__(self, point: Point) -> dict[str, Any]:
        own = self.points[trial_key(point, 0)]
        seed = self.sweep.first_seed + own.variant.seed_offset
        with warnings.catch_warnings(action="ignore", category=InputWarning):
            return {"first_seed": seed, **_list_values(build_trial_scenario(self.sweep, own, seed))}


class ChangedDefaults:
    """Compares the points of the sweep `wanted` with those that the manifest `stored` describes."""

    def __init__(self, stored: Manifest, wanted: Sweep) -> None:
        self.manifest = stored
        self.stored = _PointValues(sweep_from_manifest(stored))
        self.wanted = _PointValues(wanted)
        self.former = _PointValues(with_defaults_of(stored, wanted))  # What `wanted` meant then.

    def compare(self, point: Point) -> PointChanges | None:
        """Return the changes of a stored point, or None if the requested sweep lacks that point."""
        if point not in self.wanted:
            return None
        former = wanted = self.wanted[point]
        with suppress(InputError):  # A new setting may contradict an old default.
            former = self.former[point]
        new_defaults = [it.path for it in nested_differences(former, wanted, "")]
        changes = PointChanges([], [])
        for change in nested_differences(self.stored[point], wanted, ""):
            is_default = any(_overlap(change.path, path) for path in new_defaults)
            is_default = is_default or is_script_correction(self.manifest, change)
            (changes.by_defaults if is_default else changes.by_user).append(change)
        return changes

    def describe(self) -> list[str]:
        """Return a line for each new default that changes one of the stored trials."""
        lines = (
            f"{point.variant.policy}: {rule}"
            for point, changes in self._list_changed_points()
            for rule in _describe_defaults(changes)
        )
        return list(dict.fromkeys(lines))

    def describe_old_values(self) -> str:
        """Say how to give the requested sweep the stored values again, or return "" if it has them."""
        options, fields = [], []
        for point, changes in self._list_changed_points():
            settings = self.stored[point]["settings"]
            for path, before, *_ in changes:
                part, _, name = path.partition("[")[0].partition(".")
                if part == "settings":
                    value = settings.get(name)
                    text = ",".join(map(str, value)) if isinstance(value, list) else before
                    options.append(shlex.join(["--set", f"{name}={text or 'none'}"]))
                elif path == "workload.keys":
                    options.append(f"--keys {before}")
                else:  # `--partition` would add an axis, and so change the labels.
                    fields.append(f"{'shape' if path.endswith('].shape') else path} = {before}")
        steps = [f"add {' '.join(dict.fromkeys(options))}"] if options else []
        steps += [f"state {', '.join(dict.fromkeys(fields))} in the sweep"] if fields else []
        return " and ".join(steps)

    def _list_changed_points(self) -> Iterable[tuple[Point, list[SpecDifference]]]:
        for point in self.stored.points.values():
            if (changes := self.compare(point)) and changes.by_defaults:
                yield point, changes.by_defaults


def describe_new_defaults(before: Scenario, now: Scenario) -> list[str]:
    """Return a sentence for each value in which the two meanings of one scenario differ."""
    return _describe_defaults(nested_differences(_list_values(before), _list_values(now), ""))


def _list_values(scenario: Scenario) -> dict[str, Any]:
    """Return all values of a scenario as plain data, including those that it takes from defaults."""
    values: dict[str, Any] = as_plain_data(
        msgspec.structs.asdict(scenario)
        | {"settings": scenario.settings_with_defaults, "clients": resolve_client_groups(scenario)}
        | {"final_reads": scenario.effective_final_reads}
    )
    values["duration_us"] = values.pop("duration_us")  # A message names a changed fault first.
    return values


def _describe_defaults(changes: Iterable[SpecDifference]) -> list[str]:
    return list(dict.fromkeys(map(_describe_default, changes)))


def _describe_default(change: SpecDifference) -> str:
    path, before, now, _ = change
    if path.startswith("link."):
        return "A link without a latency now extends the link that it replaces."
    if path == "workload.rate":  # A scenario has already divided the default among its clients.
        now, before = f"{DEFAULT_TOTAL_RATE:g} per second in total", f"{before} for each client"
    return f"{path.removeprefix('settings.')} now defaults to {now} instead of {before}."


def _overlap(first: str, second: str) -> bool:
    """Return whether two paths name the same value, or one of them names a part of the other.

    >>> _overlap("clients", "clients[0].rate"), _overlap("link.loss", "link.loss_burst")
    (True, False)
    """
    short, long = sorted((first, second), key=len)
    return long == short or long.startswith((f"{short}.", f"{short}["))
