"""Apply the options `--policy`, `--durations` and `--nodes` to the sweep of an experiment script.

A script receives an option as a keyword-only parameter of the function that builds its sweep, so
that the values which it derives from that option follow. An option that the function does not
receive is applied to the finished sweep, as far as that is safe.
"""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from inspect import Parameter, signature
from typing import Any

from msgspec.structs import replace

from capray.commands.support.sweep_axes import parse_durations, parse_sizes, split_at_commas
from capray.errors import InputError, refused_because, warn_input
from capray.sweep.grid import Sweep, build_trial_scenario, points
from capray.sweep.selection import matching_variants, select_configurations, sizes_of

# The metavariable and the help of each option.
AXES = {
    "policy": ("NAME", "Run only these configurations, given by policy or by label."),
    "durations": ("TIME", "The durations of the fault, such as 5s,30s."),
    "nodes": ("N", "The cluster sizes, such as 3,9."),
}
AxisValues = Mapping[str, tuple[Any, ...]]


def destination_of(axis: str) -> str:
    """Return the attribute that holds an option's arguments. A script may use `axis` itself."""
    return f"axis_{axis}"


def parse_axis_values(given: Namespace, build_stock: Callable[[], Sweep]) -> AxisValues:
    """Return the values of the options that the user gave, or raise InputError.

    `build_stock` returns the script's sweep without these options.
    """
    parsers: dict[str, Callable[[Sequence[str]], tuple[Any, ...]]] = {
        "policy": lambda texts: _split_unless_label(texts, build_stock),
        "durations": parse_durations,
        "nodes": parse_sizes,
    }
    typed = {axis: getattr(given, destination_of(axis), None) for axis in AXES}
    return {axis: parsers[axis](texts) for axis, texts in typed.items() if texts}


def _split_unless_label(texts: Sequence[str], build_stock: Callable[[], Sweep]) -> tuple[str, ...]:
    def is_known(text: str) -> bool:
        with suppress(InputError):  # The script's own options may need another cluster size.
            stock = build_stock()
            return bool(matching_variants(stock.variants, text, sizes_of(stock)))
        return False

    words: list[str] = []
    for text in texts:
        parts = split_at_commas([text])
        # A text such as "etcd, no pre-vote" may be a label of another scale, or a mistyped one.
        is_whole = "," not in text or is_known(text)
        words += [text] if is_whole or (", " in text and not all(map(is_known, parts))) else parts
    return tuple(dict.fromkeys(words))


def received_by(function: Callable[..., Any], values: AxisValues) -> AxisValues:
    """Return the values for which `function` has a keyword-only parameter."""
    parameters = signature(function).parameters.values() if values else ()
    names = {it.name for it in parameters if it.kind is Parameter.KEYWORD_ONLY}
    return {axis: values[axis] for axis in values if axis in names}


def build_with_axes(
    build: Callable[..., Sweep], build_stock: Callable[[], Sweep], values: AxisValues
) -> Sweep:
    """Return the sweep that `build` describes for these values.

    Raises InputError if an option cannot be applied, or if a trial would be invalid.
    """
    received = received_by(build, values)
    sweep = build(**received) if received else build_stock()
    if not values:
        return sweep
    sweep.validate()
    others = {axis: values[axis] for axis in values if axis not in received}
    sweep = select_configurations(sweep, others.pop("policy", ()))
    for axis, own in others.items():
        sweep = _replace_in_grid(sweep, axis, own)
    for point in points(sweep):
        build_trial_scenario(sweep, point, sweep.first_seed)
    if flags := " and ".join(f"--{axis}" for axis in others):
        warn_input(f"{flags} replaced the values of the script's grid, and nothing else changed")
    return sweep


def _replace_in_grid(sweep: Sweep, axis: str, values: tuple[Any, ...]) -> Sweep:
    grid, *other_grids = sweep.grids
    bases = [sweep.base, grid.base, *(variant.base for variant in sweep.variants)]
    if other_grids or any(base.get("requests") for base in bases):
        obstacle = "several grids" if other_grids else "timed requests"
        reason = (
            f"the script has {obstacle}. To accept --{axis}, give the function that builds the "
            f"sweep the keyword-only parameter `{axis}`"
        )
        raise refused_because(axis, ",".join(map(str, values)), reason)
    return replace(sweep, grids=[replace(grid, **{axis: values})])
