"""Convert the durations with units in a sweep file to the microseconds that `Sweep` stores."""

from typing import Any

from capray.common.bare_durations import require_unit
from capray.errors import duration_us, invalid_value
from capray.scenario.toml_format import convert_units


def _list_or_empty(value: Any) -> list[Any]:
    """Return `value` if it is a list, and otherwise an empty list.

    A value of the wrong type is reported later, when msgspec validates the whole sweep.
    """
    return value if isinstance(value, list) else []


def convert_sweep_units(raw: dict[str, Any]) -> dict[str, Any]:
    """Return a sweep file's data with its durations converted, or raise InputError."""
    out = dict(raw)
    if "base" in out:
        out["base"] = convert_units(out["base"])
    for part in ("grids", "variants"):
        items = out.get(part, [])
        if not isinstance(items, list) or not all(isinstance(item, dict) for item in items):
            raise invalid_value(part, items, f"tables [[{part}]]")
        out[part] = [{**item, "base": convert_units(item.get("base", {}))} for item in items]
    for duration in (
        entry for grid in out["grids"] for entry in _list_or_empty(grid.get("durations"))
    ):
        if not isinstance(duration, str):
            raise invalid_value(
                "durations", duration, 'a duration with its unit, as text: "200ms", "10s"'
            )
    for name in ("at", "after"):
        if name in out:
            value = out.pop(name)
            out[name + "_us"] = duration_us(value, name)
            if isinstance(value, int):
                require_unit(name, value)
    return out
