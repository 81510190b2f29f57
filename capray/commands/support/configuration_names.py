"""Keep the display names of a sweep's configurations true after `--set` and `--grid`.

A name such as `Kafka acks=1` states a value. capray knows what its own names state, and removes a
value that an option replaces. It cannot know that of a name from a script or a file, which only gets
the changed settings appended. The values of axes are appended to every name later, at each point.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from capray.policies import load
from capray.policies.profiles import registered_profile
from capray.scenario.parse_settings import fields_of, settings_of
from capray.sweep.axes import partition_fields, varies_minority
from capray.sweep.grid import Point, Sweep, Variant, build_scenario_dict, points
from capray.sweep.nine_database_sweep import NAMED_AFTER_PARTITION, NAMES

Settings = Mapping[str, Any]
# A name is built for this impossible cluster size, which then becomes the placeholder `{nodes}`.
ANY_SIZE = 10_007


def rename_changed_configurations(sweep: Sweep, given: Mapping[str, Settings]) -> Sweep:
    """Return the sweep with names that suit its axes, and the settings `given` to each policy."""
    if not given and not any(grid.over for grid in sweep.grids):
        return sweep
    every_point = points(sweep)
    uses: Counter[str] = Counter()
    variants = []
    for variant in sweep.variants:
        changes = given.get(variant.policy, {})
        own_points = [point for point in every_point if point.line == variant.label]
        if name := _correct_built_in_name(sweep, variant, own_points, changes):
            uses[name] += 1  # Two names can have differed only in the replaced value.
            name += f" #{uses[name]}" if uses[name] > 1 else ""
            variant = replace(variant, name=name)
        if changes:
            listed = ", ".join(f"{key}={value}" for key, value in changes.items())
            variant = replace(variant, name=f"{variant.name or variant.label} ({listed})")
        variants.append(variant)
    return replace(sweep, variants=variants)


def _correct_built_in_name(
    sweep: Sweep, variant: Variant, own_points: Sequence[Point], given: Settings
) -> str:
    """Return a name that is true at all of a configuration's points, or "" to keep its name."""
    if NAMES.get(variant.label) != variant.name:
        return ""
    profile = registered_profile(variant.policy)

    def describe_points(settings: Settings) -> list[str]:
        """Describe the settings of each point, as if the configuration had only `settings`."""
        plain = replace(variant, settings={**settings, **given})
        generic = (replace(point, variant=plain, nodes=ANY_SIZE) for point in own_points)
        scenarios = (build_scenario_dict(sweep, point, 0) for point in generic)
        parsed = (_parse_switches(variant.policy, it["settings"]) for it in scenarios)
        return [profile.describe_settings(it, ANY_SIZE) for it in parsed]

    texts = describe_points(variant.settings)
    has_other_settings = set(texts) - {profile.describe_settings(variant.settings, ANY_SIZE)}
    has_other_shape = any(_varies_topology(point) for point in own_points)
    if not (has_other_settings or (has_other_shape and variant.label in NAMED_AFTER_PARTITION)):
        return ""
    parts = common = _common_parts(texts)
    # A part such as `QUORUM` stands for two settings, of which an axis may replace only one.
    for key, value in variant.settings.items():
        without = describe_points({k: v for k, v in variant.settings.items() if k != key})
        if without != texts and _common_parts(without) == common:
            parts = [*parts, f"{key}={value}"]
    return f"{profile.title} {', '.join(parts)}".strip().replace(str(ANY_SIZE), "{nodes}")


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
