"""Apply the options that choose trials to the sweep of an experiment script.

A script receives `--policy`, `--durations` or `--nodes` as a keyword-only parameter of the function
that builds its sweep, so that the values which it derives from that option follow. Every other
option is applied to the finished sweep, as far as that is safe.
"""

import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from inspect import Parameter
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from capray.commands.support.sweeps.sweep_axes import parse_durations, parse_sizes, split_at_commas
from capray.commands.support.sweeps.sweep_changes import apply_sweep_changes
from capray.commands.support.sweeps.sweep_options import AXES, CHANGES, SweepOptions
from capray.commands.support.sweeps.sweep_settings import replaces_own_setting
from capray.common.deferred_annotations import parameters_of
from capray.errors import InputError, refused_because, warn_input
from capray.experiments import PLACES
from capray.replica.user_modules import MAIN
from capray.scenario.zones import nodes_in_zones, parse_zones
from capray.sweep.grid import Sweep, Variant, build_trial_scenario, points
from capray.sweep.specification.selection import matching_variants, select_configurations, sizes_of

AxisValues = Mapping[str, tuple[Any, ...]]


def advise_editing(source: str | None = None) -> str:
    """Return the advice to edit the file `source`, which is the running script by default."""
    source = source or getattr(sys.modules[MAIN], "__file__", None)
    if not source or not Path(source).is_file():
        return "Use `capray sweep`, or edit the script"
    path = Path(source).resolve()
    is_supplied = any(path.is_relative_to(place.resolve()) for place in (*PLACES, PLACES[0].parent))
    return f"Use `capray sweep`, or edit {'a copy of ' * is_supplied}{path}"


def refuse_changes(options: Sequence[str], source: str | None = None) -> dict[str, str]:
    """Return the reason why the script `source` refuses each of these options."""
    reason = f"the script's answer assumes its own configurations. {advise_editing(source)}"
    return dict.fromkeys(options, reason)


def parse_axis_values(
    options: SweepOptions, refused: Sequence[str], build_stock: Callable[[], Sweep]
) -> AxisValues:
    """Return the values of `--policy`, `--durations` and `--nodes`, or raise InputError.

    `refused` lists the options that the script refuses, and `build_stock` returns its sweep without
    the three options.
    """
    parsers: dict[str, Callable[[Sequence[str]], tuple[Any, ...]]] = {
        "policy": lambda texts: _split_unless_label(texts, build_stock),
        "durations": parse_durations,
        "nodes": parse_sizes,
    }
    typed = {axis: getattr(options, axis) for axis in AXES}
    total = nodes_in_zones(parse_zones(options.zones))
    if total and not options.nodes and "nodes" not in refused:
        typed["nodes"] = [str(total)]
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
    parameters = parameters_of(function).values() if values else ()
    names = {it.name for it in parameters if it.kind is Parameter.KEYWORD_ONLY}
    return {axis: values[axis] for axis in values if axis in names}


def build_with_axes(
    build: Callable[..., Sweep],
    build_stock: Callable[[], Sweep],
    values: AxisValues,
    options: SweepOptions,
    has_answer: bool,
    on_request: Mapping[str, Sequence[Variant]] = {},
    source: str | None = None,
) -> Sweep:
    """Return the sweep that `build` describes for these values, with the other options applied.

    `source` is as in `advise_editing`. Raises InputError if an option cannot be applied, or if a trial
    would be invalid.
    """
    received = received_by(build, values)
    if on_request and "policy" in received:
        raise InputError("study: `on_request` needs a `sweep` without the parameter `policy`")
    sweep = build(**received) if received else build_stock()
    if not (values or options.given(CHANGES)):
        return sweep
    replace(sweep, seeds=1, until=None).validate()  # The options may yet make the sweep smaller.
    others = {axis: values[axis] for axis in values if axis not in received}
    sweep = select_configurations(sweep, others.pop("policy", ()), on_request)
    for axis, own in others.items():
        sweep = _replace_in_grid(sweep, axis, own)
    for pair in options.set:
        if has_answer and replaces_own_setting(sweep, pair):
            reason = f"the script chooses that setting. {advise_editing(source)}"
            raise refused_because("--set", pair, reason)
    if options.keys is not None and _has_timed_requests(sweep):
        raise refused_because("keys", options.keys, "the script's timed requests name their keys")
    if options.seeds is not None and not sweep.until:
        sweep = replace(sweep, seeds=options.seeds)  # The next step applies the limit on trials.
    sweep = apply_sweep_changes(sweep, options)
    for point in points(sweep):
        build_trial_scenario(sweep, point, sweep.first_seed)
    if flags := " and ".join(f"--{axis}" for axis in others):
        warn_input(f"{flags} replaced the values of the script's grid, and nothing else changed")
    return sweep


def _has_timed_requests(sweep: Sweep) -> bool:
    bases = [sweep.base, *(it.base for it in sweep.grids), *(it.base for it in sweep.variants)]
    return any(base.get("requests") for base in bases)


def _replace_in_grid(sweep: Sweep, axis: str, values: tuple[Any, ...]) -> Sweep:
    grid, *other_grids = sweep.grids
    if other_grids or _has_timed_requests(sweep):
        obstacle = "several grids" if other_grids else "timed requests"
        reason = (
            f"the script has {obstacle}. To accept --{axis}, give the function that builds the "
            f"sweep the keyword-only parameter `{axis}`"
        )
        raise refused_because(axis, ",".join(map(str, values)), reason)
    return replace(sweep, grids=[replace(grid, **{axis: values})])
