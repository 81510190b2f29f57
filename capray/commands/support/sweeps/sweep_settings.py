"""The options `--set` and `--grid` of `capray sweep` and the scripts.

Both accept the spellings of `capray run --set`, which include each product's own names and units.
A sweep can have several policies, so a setting applies to the configurations whose policy has it.
"""

import shlex
from collections import ChainMap
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from capray.commands.support.sweeps.configuration_names import rename_changed_configurations
from capray.commands.support.sweeps.sweep_hints import suggest_sweep_option
from capray.common.theme import join_names
from capray.errors import InputError, invalid_value, refused_because, warn_input
from capray.policies import load
from capray.scenario.parse_settings import field_name, fields_of, settings_of, unknown_setting
from capray.sweep.grid import Sweep, Variant
from capray.sweep.specification.axes import (
    PARTITION,
    SETTINGS,
    find_field_varied_by_axis,
    parse_grid_axis_options,
)
from capray.sweep.specification.selection import without_cap_class


def parse_grid_options(sweep: Sweep, texts: Sequence[str]) -> dict[str, tuple[Any, ...]]:
    """Parse `--grid` options into axes with capray's names and units, or raise InputError."""
    axes: dict[str, tuple[Any, ...]] = {}
    for text, axis in zip(texts, parse_grid_axis_options(list(texts)).items(), strict=True):
        readings = [
            reading
            for policy in dict.fromkeys(variant.policy for variant in sweep.variants)
            if (reading := _translate_axis(policy, text))
        ]
        if any(reading != readings[0] for reading in readings):
            reason = "it means different things to the policies of this sweep. Select one with "
            raise refused_because("grid", text, f"{reason}--policy, or give each value a unit")
        name, values = readings[0] if readings else axis
        if name == PARTITION and not readings:
            raise refused_because(
                "grid", text, "the axis of the partition's topology is called shape"
            )
        if name in axes:
            raise refused_because("grid", text, f"another --grid already varies {name}")
        axes[name] = values
    return axes


def _translate_axis(policy: str, text: str) -> tuple[str, tuple[Any, ...]] | None:
    """Return the setting and the values that `--grid` means to a policy, or None if it has none."""
    from capray.addons.configs.set_options import translate_set_options

    typed, _, listed = (part.strip() for part in text.partition("="))
    # A policy's own setting, such as a lease's ttl, takes precedence over a field of the workload.
    plain = typed.replace("-", "_")
    target = find_field_varied_by_axis(f"{SETTINGS}.{plain}", policy)
    if (target := target or find_field_varied_by_axis(plain, policy)) and target.part != SETTINGS:
        return None
    prefix = f"{SETTINGS}." if typed.startswith(f"{SETTINGS}.") else ""
    pairs = [f"{typed.removeprefix(prefix)}={value.strip()}" for value in listed.split(",")]
    translated = [translate_set_options(policy, [pair])[0].partition("=") for pair in pairs]
    names = {name.replace("-", "_") for name, _, _ in translated}
    if len(names) > 1:
        reason = f"its values change different settings of {policy}: {join_names(sorted(names))}"
        raise refused_because("grid", text, reason)
    name = prefix + names.pop()
    if (target := find_field_varied_by_axis(name, policy)) is None:
        return None
    values = [
        value if "," in value else parse_grid_axis_options([f"name={value}"])["name"][0]
        for _, _, value in translated
    ]
    return name if target.part == SETTINGS else f"{SETTINGS}.{name}", tuple(values)


def apply_set_options(sweep: Sweep, pairs: Sequence[str]) -> Sweep:
    """Return the sweep with the settings of `--set` in each configuration whose policy has them.

    Configurations that become identical run only once, with a note. Raises InputError for a setting
    that no policy has, or that an axis of the sweep varies.
    """
    if not pairs:
        return rename_changed_configurations(sweep, {})  # An axis can outdate a name too.
    policies = list(dict.fromkeys(variant.policy for variant in sweep.variants))
    for pair in pairs:
        _check_setting(sweep, policies, pair)
    given = {policy: _settings_for(policy, pairs) for policy in policies}
    kept: list[Variant] = []
    labels = {}  # The label of the configuration that runs in place of each original.
    for original in rename_changed_configurations(sweep, given).variants:
        variant = _with_settings(original, given[original.policy])
        twins = [it for it in kept if given[it.policy] and _behaviour(it) == _behaviour(variant)]
        labels[original.label] = (twins[0] if twins else variant).label
        if twins:
            warn_input(
                f"--set makes {twins[0].label!r} and {original.label!r} equal, so they run only "
                "once, under the first label"
            )
        else:
            kept.append(variant)
    grids = tuple(
        replace(grid, labels=tuple(dict.fromkeys(labels[label] for label in grid.labels)))
        for grid in sweep.grids
    )
    return replace(sweep, variants=tuple(kept), grids=grids)


def replaces_own_setting(sweep: Sweep, pair: str) -> bool:
    """Return whether `--set` names a setting that one of the sweep's configurations has chosen."""
    for variant in sweep.variants:
        struct = load(variant.policy).Settings
        own = {field_name(struct, name) for name in variant.settings}
        if any(field_name(struct, name) in own for name in _settings_for(variant.policy, [pair])):
            return True
    return False


def _settings_for(policy: str, pairs: Sequence[str]) -> dict[str, Any]:
    """Return the settings among `KEY=VALUE` pairs that a policy has, in capray's terms."""
    from capray.addons.configs.set_options import translate_set_options
    from capray.commands.support.trials.trial_options import parse_settings

    struct = load(policy).Settings
    settings = parse_settings(translate_set_options(policy, pairs))
    return {
        name: value
        for name, value in settings.items()
        if field_name(struct, name) in fields_of(struct)
    }


def _lists_values(policy: str, name: str, text: str) -> bool:
    """Return whether `text` lists several values of a setting that takes only one."""

    def is_valid(value: str) -> bool:
        with suppress(InputError):
            settings_of(load(policy), _settings_for(policy, [f"{name}={value}"]))
            return True
        return False

    return "," in text and not is_valid(text) and all(map(is_valid, text.split(",")))


def _check_setting(sweep: Sweep, policies: Sequence[str], pair: str) -> None:
    """Raise InputError if `--set` would have no effect, and note the policies that it skips."""
    typed, _, value = pair.partition("=")
    several = f"To compare several values, use --grid {shlex.quote(pair)}"
    if any(_lists_values(policy, typed, value) for policy in policies):
        raise invalid_value("--set", pair, f"one value. {several}")
    names = {policy: list(_settings_for(policy, [pair])) for policy in policies}
    if not any(names.values()):
        if typed.startswith("transactions."):
            raise refused_because(
                "--set", pair, "a sweep takes [transactions] from its file's base"
            )
        if hint := suggest_sweep_option(typed, shlex.quote(value), policies):
            raise refused_because("--set", pair, f"no policy has that setting. {hint}")
        known = ChainMap(*(fields_of(load(policy).Settings) for policy in policies))
        owner = policies[0] if len(policies) == 1 else "the sweep"
        raise unknown_setting("setting", typed, owner, known)
    for policy, own in names.items():
        varied = [find_field_varied_by_axis(it, policy) for grid in sweep.grids for it in grid.over]
        if any(find_field_varied_by_axis(f"{SETTINGS}.{name}", policy) in varied for name in own):
            raise refused_because("--set", pair, "an axis of the sweep varies that setting")
    if others := [policy for policy in policies if not names[policy]]:
        warn_input(f"{typed} is not a setting of {join_names(others)}, so it has no effect there")


def _with_settings(variant: Variant, given: dict[str, Any]) -> Variant:
    """Return a configuration with changed settings."""
    if not given:
        return variant
    struct = load(variant.policy).Settings
    replaced = {field_name(struct, name) for name in given}
    own = {k: v for k, v in variant.settings.items() if field_name(struct, k) not in replaced}
    return replace(without_cap_class(variant), settings=own | given, note="")


def _behaviour(variant: Variant) -> Variant:
    """Return a configuration without the fields that only describe it."""
    about = {key: value for key, value in variant.about.items() if key != "cap"}
    return replace(variant, label="", name="", note="", about=about, shape=variant.topology)
