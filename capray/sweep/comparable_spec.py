"""Reduce a sweep specification to the parts that decide its results.

Before a sweep resumes in a results directory, `results.py` compares the stored specification with
the requested specification. A changed display name or note must not make that comparison fail.
`capray compare` lists the parameters in which the specifications of two results differ.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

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


class SpecDifference(NamedTuple):
    """A parameter with its two values as text. `label` is "" if all configurations differ so."""

    path: str
    first: str
    second: str
    label: str = ""


def describe_spec_differences(
    first: Mapping[str, Any], second: Mapping[str, Any], pairs: Mapping[str, str]
) -> list[str]:
    """Return a phrase for each parameter in which the trials of two manifests differ.

    >>> sweeps = [{"kind": "sweep", "spec": {"after_us": s * 10**6}} for s in (60, 20)]
    >>> describe_spec_differences(*sweeps, {})
    ['after (1min and 20s)']
    """
    return [
        f"{path} ({ours} and {theirs})" + (f" for {label}" if label else "")
        for path, ours, theirs, label in find_spec_differences(first, second, pairs)
    ]


def find_spec_differences(
    first: Mapping[str, Any], second: Mapping[str, Any], pairs: Mapping[str, str]
) -> list[SpecDifference]:
    """Return the parameters in which the trials of two manifests differ.

    Configurations are matched by label, by `pairs`, or because each sweep has only one. Fields that
    only select trials, such as the number of seeds, are ignored.
    """
    if first["kind"] != second["kind"]:
        return [SpecDifference("kind", first["kind"], second["kind"])]
    specs = first["spec"], second["spec"]
    shared = [{name: spec[name] for name in spec if name not in SELECTION_FIELDS} for spec in specs]
    found = list(_nested_differences(shared[0], shared[1], ""))
    if first["kind"] != "sweep":
        return found
    bases = [
        _single_or_distinct_values([grid.get("base", {}) for grid in spec.get("grids", ())])
        for spec in specs
    ]
    found += _nested_differences(bases[0], bases[1], "grids.base")
    found += _nested_differences(*_axes_with_one_value(specs), "over")
    ours, theirs = (
        {it.pop("label"): it for it in without_display_fields(spec)["variants"]} for spec in specs
    )
    if len(ours) == len(theirs) == 1:
        return [*found, *_nested_differences(ours[min(ours)], theirs[min(theirs)], "")]
    by_label = {
        label: list(_nested_differences(variant, theirs[pairs.get(label, label)], ""))
        for label, variant in ours.items()
        if pairs.get(label, label) in theirs
    }
    for label, own in by_label.items():
        for difference in own:
            is_shared = len(by_label) > 1 and all(difference in it for it in by_label.values())
            found.append(difference if is_shared else difference._replace(label=label))
    return list(dict.fromkeys(found))


def _axes_with_one_value(specs: tuple[Any, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return each sweep's axes that only fix a value, because neither sweep varies them."""
    values: list[dict[str, list[Any]]] = [{}, {}]
    for own, spec in zip(values, specs):
        for grid in spec.get("grids", ()):
            for name, listed in (grid.get("over") or {}).items():
                own[name] = own.get(name, []) + [it for it in listed if it not in own.get(name, [])]
    varied = {name for own in values for name, listed in own.items() if len(listed) > 1}
    first, second = ({name: own[name][0] for name in own if name not in varied} for own in values)
    return first, second


def _single_or_distinct_values(values: list[Any]) -> Any:
    """Return the only distinct value of a list, or else the list of its distinct values."""
    distinct = [value for i, value in enumerate(values) if value not in values[:i]]
    return distinct[0] if len(distinct) == 1 else distinct


def _nested_differences(a: Any, b: Any, path: str) -> Iterator[SpecDifference]:
    """Yield each differing value of two nested structures."""
    if isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        for i, (x, y) in enumerate(zip(a, b)):
            yield from _nested_differences(x, y, f"{path}[{i}]")
    elif all(isinstance(side, dict | None) for side in (a, b)):
        a, b = a or {}, b or {}
        for name in {**a, **b}:
            yield from _nested_differences(a.get(name), b.get(name), f"{path}.{name}".lstrip("."))
    elif a != b and not all(side in (None, "", []) for side in (a, b)):
        yield SpecDifference(
            path.removesuffix("_us"), _format_value(a, path), _format_value(b, path)
        )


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
