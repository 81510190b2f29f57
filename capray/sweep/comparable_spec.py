"""Reduce a sweep specification to the parts that decide its results.

Before a sweep resumes in a results directory, `results.py` compares the stored specification with
the requested specification. A changed display name or note must not make that comparison fail.
`capray compare` lists the parameters in which the specifications of two results differ.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from capray.errors import show_us

# The fields of a configuration that affect only how results are displayed.
DISPLAY_FIELDS = ("name", "note", "about")
# The fields that only select which trials run, and do not change any trial.
SELECTION_FIELDS = ("name", "seed", "seeds", "first_seed", "until", "measures", "variants", "grids")
LONGEST_VALUE = 40  # characters


def without_display_fields(spec: dict[str, Any]) -> dict[str, Any]:
    """Return a sweep specification without its display-only fields.

    Each `over` becomes a list, so that comparisons notice the order of its axes, which is part of
    the trials' keys.
    """
    variants = [
        {name: value for name, value in variant.items() if name not in DISPLAY_FIELDS}
        for variant in spec.get("variants", ())
    ]
    grids = [
        {**grid, "over": [[name, over[name]] for name in over]}
        if (over := grid.get("over"))
        else grid
        for grid in spec.get("grids", ())
    ]
    return {**spec, "variants": variants, "grids": grids}


def describe_spec_differences(
    first: Mapping[str, Any], second: Mapping[str, Any], pairs: Mapping[str, str]
) -> list[str]:
    """Return a phrase for each parameter in which the trials of two manifests differ.

    Configurations are matched by label, by `pairs`, or because each sweep has only one. Fields that
    only select trials, such as the number of seeds, are ignored.

    >>> sweeps = [{"kind": "sweep", "spec": {"after_us": s * 10**6}} for s in (60, 20)]
    >>> describe_spec_differences(*sweeps, {})
    ['after (1min and 20s)']
    """
    if first["kind"] != second["kind"]:
        return [f"kind ({first['kind']} and {second['kind']})"]
    specs = first["spec"], second["spec"]
    shared = [{name: spec[name] for name in spec if name not in SELECTION_FIELDS} for spec in specs]
    found = list(_describe_nested_differences(shared[0], shared[1], ""))
    if first["kind"] != "sweep":
        return found
    bases = [
        _single_or_distinct_values([grid.get("base", {}) for grid in spec.get("grids", ())])
        for spec in specs
    ]
    found += _describe_nested_differences(bases[0], bases[1], "grids.base")
    ours, theirs = (
        {it.pop("label"): it for it in without_display_fields(spec)["variants"]} for spec in specs
    )
    if len(ours) == len(theirs) == 1:
        return [*found, *_describe_nested_differences(ours[min(ours)], theirs[min(theirs)], "")]
    for label, variant in ours.items():
        other = theirs.get(pairs.get(label, label), variant)
        found += [
            f"{phrase} for {label}" for phrase in _describe_nested_differences(variant, other, "")
        ]
    return found


def _single_or_distinct_values(values: list[Any]) -> Any:
    """Return the only distinct value of a list, or else the list of its distinct values."""
    distinct = [value for i, value in enumerate(values) if value not in values[:i]]
    return distinct[0] if len(distinct) == 1 else distinct


def _describe_nested_differences(a: Any, b: Any, path: str) -> Iterator[str]:
    """Yield `PATH (A and B)` for each differing value of two nested structures."""
    if isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        for i, (x, y) in enumerate(zip(a, b)):
            yield from _describe_nested_differences(x, y, f"{path}[{i}]")
    elif all(isinstance(side, dict | None) for side in (a, b)):
        a, b = a or {}, b or {}
        for name in {**a, **b}:
            yield from _describe_nested_differences(
                a.get(name), b.get(name), f"{path}.{name}".lstrip(".")
            )
    elif a != b and not all(side in (None, "", []) for side in (a, b)):
        yield f"{path.removesuffix('_us')} ({_format_value(a, path)} and {_format_value(b, path)})"


def _format_value(value: Any, path: str) -> str:
    if path.endswith("_us") and isinstance(value, int):
        return show_us(value)
    text = (
        "default"
        if value is None
        else str(value).lower()
        if isinstance(value, bool)
        else str(value)
    )
    return text if len(text) <= LONGEST_VALUE else text[: LONGEST_VALUE - 3] + "..."
