"""Check whether a requested sweep has the same trials as a stored sweep.

The two specifications need not be written alike. A default can be written out, a duration can have
another unit, and lists can have another order, without any change to a trial.

The option `--check` requires exactly the same trials. A resumed sweep may also gain points, seeds
and custom metrics. It may not lose any, because the directory would then hold trials that its
manifest does not describe.
"""

import json
from collections.abc import Mapping
from typing import Any, NamedTuple, cast

import msgspec

from capray.errors import InputError
from capray.record.stored_records import is_real, is_simulated
from capray.scenario.first_defaults import relative_to_first_defaults
from capray.scenario.links import inline_sample_files
from capray.sweep.grid import (
    Point,
    Sweep,
    build_trial_scenario,
    coordinates,
    points,
    sweep_from_stored_spec,
)
from capray.sweep.specification.comparable_spec import (
    as_plain_data,
    describe_first_difference,
    nested_differences,
    spec_with_larger_seed_count,
    with_plain_name,
    without_display_fields,
)
from capray.sweep.specification.point_key import identify_duration
from capray.sweep.storage.manifest import Manifest, has_former_defaults
from capray.sweep.storage.stored_scenarios import sweep_from_manifest
from capray.sweep.user_measures import register_user_measures


class TrialIdentity(NamedTuple):
    """A trial's resolved scenario as plain data, and its seed.

    `all_settings` has the policy's settings with the defaults that `scenario` omits, for messages.
    """

    scenario: Mapping[str, Any]
    seed: int
    all_settings: Mapping[str, Any]

    def describe_change(self, wanted: TrialIdentity) -> str:
        """Say how the trial `wanted` differs from this stored trial, or return ""."""
        if (self.scenario, self.seed) == (wanted.scenario, wanted.seed):
            return ""
        for difference in nested_differences(self._list_values(), wanted._list_values(), ""):
            return difference.describe_against_stored()
        return "the stored results have another scenario"

    def _list_values(self) -> dict[str, Any]:
        settings = {**self.all_settings, **self.scenario.get("settings", {})}
        return {"first_seed": self.seed, **self.scenario, "settings": settings}


def has_stored_spec(stored: Manifest, wanted: Manifest) -> bool:
    """Return whether two manifests have the same specification, including its names and notes."""
    old, new = map(with_plain_name, json.loads(json.dumps([stored["spec"], wanted["spec"]])))
    return not describe_first_difference(old, new, "")


def describe_refused_change(stored: Manifest, wanted: Manifest) -> str:
    """Say why the run `wanted` may not write to a directory with the manifest `stored`, or return "".

    If capray's defaults have changed since a simulation was stored, a difference may not be the
    user's doing. It is then no reason to refuse, and the trials run again instead.
    """
    if is_simulated(stored) and has_former_defaults(stored):
        return _describe_other_kind(stored, wanted)
    return describe_spec_change(stored, wanted, may_grow=True)


def _describe_other_kind(stored: Manifest, wanted: Manifest) -> str:
    for name in ("kind", "name"):
        if with_plain_name(stored)[name] != with_plain_name(wanted)[name]:
            return describe_first_difference(stored.get(name), wanted.get(name), name)
    if is_real(stored) != is_real(wanted):
        kind = "ran on real servers" if is_real(stored) else "are simulated"
        return f"the stored trials {kind}"
    return ""


def describe_spec_change(stored: Manifest, wanted: Manifest, may_grow: bool = False) -> str:
    """Say how the trials in the manifest `wanted` differ from those in a stored one, or return "".

    If `may_grow` is true, as for a resumed sweep, `wanted` may add points, seeds and custom metrics.
    """
    if difference := _describe_other_kind(stored, wanted):
        return difference
    # A file of latency samples equals the samples that it contains.
    specs = json.loads(json.dumps([inline_sample_files(stored["spec"]), wanted["spec"]]))
    old, new = map(with_plain_name, specs)
    for spec in (old, new):
        spec.pop("files", None)  # The list changes no trial, and the files have their own digests.
    grown = spec_with_larger_seed_count(old, new) if may_grow else old
    difference = describe_first_difference(
        without_display_fields(grown), without_display_fields(new), "spec"
    )
    if stored["kind"] != "sweep" or not (difference or has_former_defaults(stored)):
        return difference
    try:
        before = sweep_from_manifest(cast(Manifest, {**stored, "spec": old}))
        return describe_changed_trials(before, sweep_from_stored_spec(new), may_grow)
    except InputError as error:  # The stored sweep cannot be expanded into its points here.
        return difference or str(error)


def describe_changed_trials(stored: Sweep, wanted: Sweep, may_grow: bool = False) -> str:
    """Say how the trials of `wanted` differ from those of `stored`, or return "" if they do not.

    If `may_grow` is true, as for a resumed sweep, further points, seeds and metrics are no
    difference. Writing `60s` as `1min` then is one, because it would change the stored rows' keys.

    Raises InputError if a scenario of `wanted` is invalid.
    """
    old_fields, new_fields = map(fields_of_all_points, (stored, wanted))
    if may_grow:
        old_metrics, new_metrics = old_fields.pop("measures"), new_fields.pop("measures")
        if lacking := [name for name in old_metrics if name not in new_metrics]:
            return f"this run lacks the stored metric {lacking[0]}, and resumes if you add it"
    if difference := describe_first_difference(old_fields, new_fields, "spec"):
        return difference
    policies = {variant.policy for variant in wanted.variants}
    for point in points(stored) if may_grow else ():
        if (policy := point.variant.policy) not in policies:  # Resolving it would import its code.
            return f"this run lacks the stored trials of {name_grid_point(point)} (policy {policy})"
    unmatched: dict[object, list[tuple[Point, TrialIdentity]]] = {}
    for point in points(wanted):
        entry = point, identify_first_trial(wanted, point, may_grow)
        unmatched.setdefault(place_of_point(point), []).append(entry)
    try:
        old = [(point, identify_first_trial(stored, point, may_grow)) for point in points(stored)]
    except InputError as error:
        return f"the stored sweep is no longer valid ({error})"
    lost = []
    for point, identity in old:
        candidates = unmatched.get(place_of_point(point), [])
        partner = next((it for it in candidates if not identity.describe_change(it[1])), None)
        if partner is None:
            lost.append((point, identity))
            continue
        candidates.remove(partner)
        before = most_seeds_of(stored, point)
        now = most_seeds_of(wanted, partner[0])
        if now < before or (now > before and not may_grow):
            return f"{describe_first_difference(before, now, 'seeds')} ({name_grid_point(point)})"
    if lost:
        point, identity = lost[0]
        for _, other in unmatched.get(place_of_point(point), ()):
            return f"{identity.describe_change(other)} ({name_grid_point(point)})"
        return f"this run lacks the stored trials of {name_grid_point(point)}"
    added = [point for candidates in unmatched.values() for point, _ in candidates]
    if added and not may_grow:
        return f"the stored results lack the trials of {name_grid_point(added[0])}"
    return ""


def identify_first_trial(sweep: Sweep, point: Point, has_spelling: bool = False) -> TrialIdentity:
    """Return the resolved scenario and the seed of a point's first trial, for comparing points.

    The first trial is enough, because the point's other trials follow from it. If `has_spelling` is
    true, the result also has the columns that identify the trial's row, so that a duration of `60s`
    compares as different from `1min`. Raises InputError for an invalid point.
    """
    seed = sweep.first_seed + point.variant.seed_offset
    scenario = build_trial_scenario(sweep, point, seed)
    resolved = as_plain_data(relative_to_first_defaults(scenario))
    resolved["duration_us"] = resolved.pop("duration_us")  # A message names a changed fault first.
    if has_spelling:
        resolved["row"] = as_plain_data(coordinates(sweep, point, scenario, seed))
    settings = as_plain_data(scenario.settings_with_defaults)
    return TrialIdentity(resolved, seed, all_settings=settings)


def most_seeds_of(sweep: Sweep, point: Point) -> int:
    """Return the number of seeds that a point gets at most."""
    seeds = sweep.until.max_seeds if sweep.until else sweep.seeds
    return min(seeds, point.max_seeds or seeds)


def name_grid_point(point: Point) -> str:
    """Name a point in a message, as in "'etcd' with 3 nodes and duration 10s"."""
    return f"{point.variant.label!r} with {point.nodes} nodes and duration {point.duration}"


def fields_of_all_points(sweep: Sweep) -> dict[str, Any]:
    """Return the sweep-wide fields that affect its results, but do not appear in any scenario.

    They are the study, the custom metrics, and any rule for adding seeds with its initial number of
    seeds.
    """
    return {
        "study": sweep.study,
        "measures": sorted(register_user_measures(sweep.measures)),
        "until": msgspec.to_builtins(sweep.until),
        # The rounds of a stopping rule depend on the initial number of seeds.
        "seeds": sweep.seeds if sweep.until else None,
    }


def place_of_point(point: Point) -> object:
    """Return a hashable value that identifies a point, however its duration is spelled."""
    return point.line, point.nodes, identify_duration(point.duration), frozenset(point.over)
