"""Keep the display names of a sweep's configurations true after `--set` and `--grid`.

A name such as `Kafka acks=1` states a value. If an option replaces a value that a name may state,
the configuration is named after its database and the settings that still hold. Any other name stays.
Both get the changed settings appended, and the values of axes follow later, at each point. Labels
never change, so results still pair and resume.
"""

import re
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from capray.commands.support.sweeps.nine_database_names import NAMED_AFTER_PARTITION, NAMES
from capray.policies import load
from capray.policies.profiles import registered_profile
from capray.scenario.parse_settings import field_name, fields_of, settings_of
from capray.sweep.grid import Point, Sweep, Variant, build_scenario_dict, points
from capray.sweep.specification.axes import (
    SETTINGS,
    find_field_varied_by_axis,
    partition_fields,
    varies_minority,
)
from capray.sweep.specification.selection import cap_class_of, without_cap_class

Settings = Mapping[str, Any]
# A name is built for this impossible cluster size, which then becomes the placeholder `{nodes}`.
ANY_SIZE = 10_007


def rename_changed_configurations(sweep: Sweep, given: Mapping[str, Settings]) -> Sweep:
    """Return the sweep with names that suit its axes, and the settings `given` to each policy."""
    if not given and not any(grid.over for grid in sweep.grids):
        return sweep
    # No name depends on the size or the duration, so one point of each `Variant` object suffices.
    every_point = {id(point.variant): point for point in points(sweep)}.values()
    namesakes: dict[str, list[Variant]] = {}
    variants = []
    for variant in sweep.variants:
        changes = given.get(variant.policy, {})
        own_points = [point for point in every_point if point.line == variant.label]
        if name := _correct_name(sweep, variant, own_points, changes):
            earlier = namesakes.setdefault(name, [])
            if earlier:
                replaced = dict(_list_changes(variant, own_points, changes))
                name += _tell_apart(variant, earlier, replaced)
            earlier.append(variant)
            variant = replace(without_cap_class(variant), name=name)
        if changes:
            listed = ", ".join(f"{key}={value}" for key, value in changes.items())
            variant = replace(variant, name=f"{variant.name or variant.label} ({listed})")
        variants.append(variant)
    return replace(sweep, variants=variants)


def _correct_name(
    sweep: Sweep, variant: Variant, own_points: Sequence[Point], given: Settings
) -> str:
    """Return a name that is true at all of a configuration's points, or "" to keep its name."""
    profile = registered_profile(variant.policy)
    if not (profile.title and own_points):
        return ""

    def describe_points(settings: Settings) -> list[str]:
        """Describe the settings of each point, as if the configuration had only `settings`."""
        plain = replace(variant, settings={**settings, **given})
        generic = (replace(point, variant=plain, nodes=ANY_SIZE) for point in own_points)
        scenarios = (build_scenario_dict(sweep, point, 0) for point in generic)
        parsed = (_parse_switches(variant.policy, it["settings"]) for it in scenarios)
        return [profile.describe_settings(it, ANY_SIZE) for it in parsed]

    texts = describe_points(variant.settings)
    before = profile.describe_settings(_parse_switches(variant.policy, variant.settings), ANY_SIZE)
    parts = common = _common_parts(texts)
    has_other_settings = bool(set(texts) - {before})
    if NAMES.get(variant.label) == variant.name:  # capray knows what its own names state.
        has_other_shape = any(map(_varies_topology, own_points))
        is_outdated = has_other_settings or (
            has_other_shape and variant.label in NAMED_AFTER_PARTITION
        )
    else:
        outdated = set(before.split(", ")).difference(common) - {""}
        replaced = _find_replaced_settings(variant, own_points, given)
        is_outdated = (
            (has_other_settings and bool(cap_class_of(variant)))
            or _mentions(variant, [*outdated, *map(str, replaced.values())])
            or _differs_from_sibling(sweep, variant, replaced)
        )
    if not is_outdated:
        return ""
    # A part such as `QUORUM` stands for two settings, of which an axis may replace only one.
    for key, value in variant.settings.items():
        without = describe_points({k: v for k, v in variant.settings.items() if k != key})
        if without != texts and _common_parts(without) == common:
            parts = [*parts, f"{key}={value}"]
    return f"{profile.title} {', '.join(parts)}".strip().replace(str(ANY_SIZE), "{nodes}")


def _mentions(variant: Variant, values: Iterable[str]) -> bool:
    """Return whether a configuration's name has one of `values`, such as `ONE`, as a whole word."""
    name = variant.name or variant.label
    return any(re.search(rf"(?<!\w){re.escape(it)}(?!\w)", name, re.IGNORECASE) for it in values)


def _differs_from_sibling(sweep: Sweep, variant: Variant, settings: Settings) -> bool:
    """Return whether a configuration of the same policy has another value for one of `settings`.

    The two names then probably state that difference in words, as in `MySQL with failover`.
    """
    siblings = [it.settings for it in sweep.variants if it.policy == variant.policy]
    return any(own.get(name) != value for own in siblings for name, value in settings.items())


def _find_replaced_settings(
    variant: Variant, own_points: Sequence[Point], given: Settings
) -> Settings:
    """Return those of a configuration's own settings to which an option gives another value."""
    struct = load(variant.policy).Settings
    changes = _list_changes(variant, own_points, given)
    return {
        name: own
        for name, own in variant.settings.items()
        if any(field == field_name(struct, name) and value != own for field, value in changes)
    }


def _list_changes(
    variant: Variant, own_points: Sequence[Point], given: Settings
) -> list[tuple[str, Any]]:
    """Return the field of each setting that an option or an axis sets, with each of its values."""
    changes = list(given.items())
    for point in own_points:
        for name, value in point.over.items():
            target = find_field_varied_by_axis(name, variant.policy)
            if target and target.part == SETTINGS:
                changes.append((name.removeprefix(f"{SETTINGS}."), value))
    return [(field_name(load(variant.policy).Settings, name), value) for name, value in changes]


def _tell_apart(variant: Variant, namesakes: Sequence[Variant], replaced: Container[str]) -> str:
    """Return a suffix that distinguishes a configuration from the earlier ones with the same name.

    Names collide if they differed only in a setting that an option has `replaced`. The suffix lists
    the other settings that differ, or is a number such as ` #2` if those do not suffice.
    """
    first, struct = namesakes[0], load(variant.policy).Settings
    parts = [
        f"{name}={value}"
        for name, value in variant.settings.items()
        if first.settings.get(name) != value and field_name(struct, name) not in replaced
    ]
    parts += [variant.topology] if variant.topology != first.topology else []
    is_enough = parts and len(namesakes) == 1
    return f", {', '.join(parts)}" if is_enough else f" #{len(namesakes) + 1}"


def _parse_switches(policy: str, settings: Settings) -> Settings:
    """Convert words such as `off` to booleans, because a profile would take any text as true."""
    model = load(policy)
    fields = fields_of(model.Settings)
    switches = {k: v for k, v in settings.items() if k in fields and fields[k].type is bool}
    parsed = settings_of(model, switches)
    return {**settings, **{name: getattr(parsed, name) for name in switches}}


def _varies_topology(point: Point) -> bool:
    policy = point.variant.policy
    return "shape" in partition_fields(point.over, policy) or varies_minority(point.over, policy)


def _common_parts(texts: Sequence[str]) -> list[str]:
    """Return the comma-separated parts that all descriptions have."""
    first, *others = (text.split(", ") for text in texts)
    return [part for part in first if part and all(part in other for other in others)]
