"""Write out the units of the bare numbers that results up to version 0.14.0 can have as times.

Only a scenario's policy, client libraries and faults know which of their settings are times. The
scenarios are therefore parsed once, and the numbers that today's parser would refuse are noted.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Container, Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from capray.common.bare_durations import collect_bare_durations, with_unit
from capray.errors import InputError, InputWarning
from capray.scenario.scenario import from_dict
from capray.sweep.specification.axes import find_field_varied_by_axis

if TYPE_CHECKING:
    from capray.sweep.grid import Grid, Sweep

type ListScenarios = Callable[[Sweep], Iterable[dict[str, Any]]]


def scenario_with_units(raw: dict[str, Any]) -> dict[str, Any]:
    """Return a stored scenario's plain data with a unit on each time that needs one."""
    with_units: dict[str, Any] = _add_units(raw, _find_bare_times([raw]))
    return with_units


def sweep_with_units(sweep: Sweep, list_scenarios: ListScenarios) -> Sweep:
    """Return a stored sweep with a unit on each time that needs one."""
    policies = {variant.policy for variant in sweep.variants}
    grids = [_grid_with_units(grid, policies) for grid in sweep.grids]
    corners = [
        replace(it, nodes=it.nodes[:1], over={name: it.over[name][:1] for name in it.over})
        for it in grids
    ]
    bare = _find_bare_times(list_scenarios(replace(sweep, grids=corners)))
    variants = [
        replace(it, settings=_add_units(it.settings, bare), base=_add_units(it.base, bare))
        for it in sweep.variants
    ]
    grids = [replace(it, base=_add_units(it.base, bare)) for it in grids]
    return replace(sweep, base=_add_units(sweep.base, bare), variants=variants, grids=grids)


def _grid_with_units(grid: Grid, policies: Iterable[str]) -> Grid:
    def add_units(times: Iterable[Any]) -> list[Any]:
        return [with_unit(it) if isinstance(it, int) and it else it for it in times]

    def is_time(axis: str) -> bool:
        targets = (find_field_varied_by_axis(axis, policy) for policy in policies)
        return any(target and target.is_time for target in targets)

    over = {axis: add_units(it) if is_time(axis) else it for axis, it in grid.over.items()}
    return replace(grid, durations=add_units(grid.durations), over=over)


def _find_bare_times(scenarios: Iterable[dict[str, Any]]) -> set[tuple[str, str]]:
    """Return the name and the digits of each time that lacks its unit in one of the scenarios."""
    with (
        collect_bare_durations() as bare,
        warnings.catch_warnings(action="ignore", category=InputWarning),
    ):
        for raw in scenarios:
            with suppress(InputError):  # Building the trial reports this error.
                from_dict(raw)
    return bare


def _add_units(value: Any, bare: Container[tuple[str, str]], name: str = "") -> Any:
    if isinstance(value, Mapping):
        return {field: _add_units(item, bare, field) for field, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_add_units(item, bare, name) for item in value]
    return with_unit(value) if (name, str(value)) in bare else value
