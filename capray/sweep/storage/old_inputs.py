"""Write out the units of the bare numbers that results up to version 0.14.0 can have as times.

Only a scenario's policy, client libraries and faults know which of their settings are times. Reading
a manifest must not import them, so the units are added when a trial's scenario is built.
"""

import warnings
from collections.abc import Container
from contextlib import suppress
from typing import Any

from capray.common.bare_durations import collect_bare_durations, with_unit
from capray.errors import InputError, InputWarning
from capray.scenario.scenario import from_dict
from capray.sweep.specification.axes import AxisValues, find_field_varied_by_axis


def write_out_units(raw: dict[str, Any]) -> dict[str, Any]:
    """Return a stored scenario's plain data with a unit on each time that needs one."""
    with (
        collect_bare_durations() as bare,
        suppress(InputError),
        warnings.catch_warnings(action="ignore", category=InputWarning),
    ):
        from_dict(raw)
    with_units: dict[str, Any] = _add_units(raw, "", bare)
    return with_units


def _add_units(value: Any, name: str, bare: Container[tuple[str, str]]) -> Any:
    if isinstance(value, dict):
        return {field: _add_units(item, field, bare) for field, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_add_units(item, name, bare) for item in value]
    return with_unit(value) if (name, str(value)) in bare else value


def write_out_units_of_axes(values: AxisValues, policy: str) -> dict[str, Any]:
    """Return the axis values of a stored trial with a unit on each time."""
    targets = {name: find_field_varied_by_axis(name, policy) for name in values}
    times = {name for name, target in targets.items() if target and target.is_time}
    return {
        name: with_unit(value) if name in times and isinstance(value, int) and value else value
        for name, value in values.items()
    }
