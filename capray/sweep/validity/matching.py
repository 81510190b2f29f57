"""Check whether a requested sweep has the same trials as a stored sweep.

The two specifications need not be written alike. A default can be written out, a duration can have
another unit, and lists can have another order, without any change to a trial.

The option `--check` requires exactly the same trials. A resumed sweep may also gain points, seeds
and custom metrics. It may not lose any, because the directory would then hold trials that its
manifest does not describe.
"""

import json
import shlex
from collections.abc import Collection, Mapping
from functools import partial
from pathlib import Path
from typing import Any, cast

import msgspec

from capray.common.import_guard import SOURCES
from capray.errors import InputError
from capray.record.stored_records import is_real
from capray.scenario.first_defaults import relative_to_first_defaults
from capray.scenario.links import inline_sample_files
from capray.sweep.grid import (
    Point,
    Sweep,
    build_trial_scenario,
    coordinates,
    points,
    sweep_from_manifest,
    sweep_from_stored_spec,
    sweep_to_dict,
    trial_key,
)
from capray.sweep.specification.comparable_spec import (
    as_plain_data,
    describe_first_difference,
    spec_with_larger_seed_count,
    with_plain_name,
    without_display_fields,
)
from capray.sweep.specification.point_key import identify_duration
from capray.sweep.storage.manifest import Manifest, read_manifest
from capray.sweep.storage.migration.defaults import has_former_defaults, spec_as_written
from capray.sweep.storage.migration.resuming import with_length_like
from capray.sweep.storage.trials_file import stored_file
from capray.sweep.user_measures import register_user_measures
from capray.sweep.validity.changed_defaults import ChangedDefaults
from capray.sweep.validity.changed_metrics import may_measure_again
from capray.sweep.validity.identity import TrialIdentity, decide
from capray.user_files.changed_files import find_changed_files


def describe_why_sweep_cannot_resume(directory: Path, manifest: Manifest) -> str:
    """Say why the sweep of `manifest` cannot resume in `directory`, or return "" if it can."""
    stored = read_manifest(directory)
    if difference := describe_spec_change(stored, manifest, may_grow=True):
        return difference
    if not stored_file(directory / "trials.jsonl").exists() or may_measure_again(manifest):
        return ""
    recorded = stored.get(SOURCES, {})
    changed = find_changed_files(directory, recorded, manifest.get(SOURCES, {}))
    intact = {name: digest for name, digest in recorded.items() if name not in changed}
    _, reason = decide(TrialIdentity(shared_files=recorded), TrialIdentity(shared_files=intact))
    command = shlex.join(["capray", "report", str(directory)])
    return reason and f"{reason} (`{command}` renders their report without rerunning them)"


def find_foreign_trials(manifest: Manifest, keys: Collection[str]) -> list[str]:
    """Return those `keys` of stored rows that name no trial of the manifest's sweep."""
    if not keys:
        return []
    sweep = sweep_from_manifest(manifest)
    seeds = {}
    for point in points(sweep, every_spelling=True):
        first = sweep.first_seed + point.variant.seed_offset
        seeds[trial_key(point, 0).rpartition("|")[0]] = range(
            first, first + most_seeds_of(sweep, point)
        )

    def is_own(key: str) -> bool:
        point, _, seed = key.rpartition("|")
        return seed.removeprefix("-").isdecimal() and int(seed) in seeds.get(point, ())

    return [key for key in keys if not is_own(key)]


def has_stored_spec(stored: Manifest, wanted: Manifest) -> bool:
    """Return whether two manifests have the same specification, including its names and notes.

    Values that only the migration has written into the stored specification do not count.
    """

    def equals(first: Mapping[str, Any], second: Mapping[str, Any]) -> bool:
        old, new = map(with_plain_name, json.loads(json.dumps([first, second])))
        return not describe_first_difference(old, new, "")

    if equals(stored["spec"], wanted["spec"]):
        return True
    if stored["kind"] != "sweep" or not has_former_defaults(stored):
        return False
    migrated = sweep_to_dict(sweep_from_manifest(stored))
    return equals(spec_as_written(stored), wanted["spec"]) or equals(migrated, wanted["spec"])


def describe_spec_change(stored: Manifest, wanted: Manifest, may_grow: bool = False) -> str:
    """Say how the specification in the manifest `wanted` differs from a stored one, or return "".

    If `may_grow` is true, as for a resumed sweep, `wanted` may add points and seeds. Simulated trials
    may then also differ because of new defaults, since the sweep replaces such trials.
    """
    for name in ("kind", "name"):
        if with_plain_name(stored)[name] != with_plain_name(wanted)[name]:
            return describe_first_difference(stored.get(name), wanted.get(name), name)
    if is_real(stored) != is_real(wanted):
        kind = "ran on real servers" if is_real(stored) else "are simulated"
        return f"the stored trials {kind}"
    stored = with_length_like(stored, bool(wanted["spec"].get("until_settled")))
    # A file of latency samples equals the samples that it contains.
    specs = json.loads(json.dumps([inline_sample_files(stored["spec"]), wanted["spec"]]))
    old, new = map(with_plain_name, specs)
    for spec in (old, new):
        spec.pop("files", None)  # The list changes no trial, and the files have their own digests.
    grown = spec_with_larger_seed_count(old, new) if may_grow else old
    difference = describe_first_difference(
        without_display_fields(grown), without_display_fields(new), "spec"
    )
    if not (may_grow and stored["kind"] == "sweep" and (difference or has_former_defaults(stored))):
        return difference
    try:
        return _describe_unreplaceable_trials(
            cast(Manifest, {**stored, "spec": old}), sweep_from_stored_spec(new)
        )
    except InputError as error:  # The stored sweep cannot be expanded into its points here.
        return difference or str(error)


def _describe_unreplaceable_trials(stored: Manifest, wanted: Sweep) -> str:
    """Say which stored trials the resumed sweep `wanted` can neither keep nor replace, or return ""."""
    describe = partial(describe_changed_trials, sweep_from_manifest(stored), wanted, may_grow=True)
    if not has_former_defaults(stored):
        return describe()
    defaults = ChangedDefaults(stored, wanted)
    if difference := describe(defaults=defaults):
        return difference
    if is_real(stored) and (difference := describe()):
        return (
            f"{difference}, because a default has changed since version {stored['version']}. "
            f"To resume with the old values, {defaults.describe_old_values()}"
        )
    return ""


def describe_changed_trials(
    stored: Sweep, wanted: Sweep, may_grow: bool = False, defaults: ChangedDefaults | None = None
) -> str:
    """Say how the trials of `wanted` differ from those of `stored`, or return "" if they do not.

    If `may_grow` is true, as for a resumed sweep, further points, seeds and metrics are no
    difference. Writing `60s` as `1min` then is one, because it would change the stored rows' keys.
    With `defaults`, the values that differ only because of a new default do not count either.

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
        partner = next((it for it in candidates if not decide(identity, it[1]).reason), None)
        if not partner and defaults and (changes := defaults.compare(point)):
            for change in changes.by_user:
                return f"{change.describe_against_stored()} ({name_grid_point(point)})"
            label = point.variant.label
            partner = next((it for it in candidates if it[0].variant.label == label), None)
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
            return f"{decide(identity, other).reason} ({name_grid_point(point)})"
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


def find_changed_defaults(stored: Manifest, wanted: Sweep) -> list[str]:
    """Return a line for each new default that makes `wanted` mean other trials than the stored ones.

    The list is empty if both have the same trials, or if they also differ in something else.
    """
    if not has_former_defaults(stored):
        return []
    defaults = ChangedDefaults(stored, wanted)
    differs = describe_changed_trials(sweep_from_manifest(stored), wanted, defaults=defaults)
    return [] if differs else defaults.describe()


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
