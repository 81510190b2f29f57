"""Reduce a sweep specification to the parts that decide its results.

Before a sweep resumes in a results directory, capray compares the stored specification with
the requested specification. A changed display name or note must not make that comparison fail.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import msgspec

from capray.errors import show_us

# The fields of a configuration that affect only how results are displayed.
DISPLAY_FIELDS = ("name", "note", "about")
# The fields that only select which trials run or which files are stored, and change no trial.
SELECTION_FIELDS = (
    *("name", "seed", "seeds", "first_seed", "until", "measures", "variants", "grids"),
    *("files", "shown_columns", "layout"),
)
LONGEST_VALUE = 40  # characters


def without_name_hash(name: str) -> str:
    """Return a sweep's name without its hash suffix, which only keeps directory names distinct.

    >>> without_name_hash("sweep-635b8d44"), without_name_hash("sweep-baseline")
    ('sweep', 'sweep-baseline')
    """
    return re.sub(r"(-[0-9a-f]{8})+$", "", name)


def with_plain_name(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a specification or manifest without the hash suffix in its field `name`.

    For example, the name "sweep-635b8d44" becomes "sweep".
    """
    return {**fields, "name": without_name_hash(str(fields.get("name", "")))}


def without_display_fields(spec: dict[str, Any]) -> dict[str, Any]:
    """Return a sweep specification without the names and notes that only affect its report.

    A grid's dictionary of swept parameters (`over`) becomes a list, so that a comparison notices
    their order. That order matters because it is part of each trial's identifier.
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


def spec_with_larger_seed_count(there: dict[str, Any], wanted: Mapping[str, Any]) -> dict[str, Any]:
    """Return the stored specification `there`, with its `seeds` raised to that of `wanted`.

    `wanted` is the requested specification, and the number is never lowered. A sweep with
    `--until-interval` is returned unchanged, because it adds seeds in batches whose sizes depend on
    the initial number of seeds.
    """
    seeds = there.get("seeds")
    wanted_seeds = wanted.get("seeds")
    if (
        isinstance(seeds, int)
        and isinstance(wanted_seeds, int)
        and seeds < wanted_seeds
        and not there.get("until")
    ):
        return {**there, "seeds": wanted_seeds}
    return there


def describe_first_difference(a: Any, b: Any, where: str) -> str:
    """Describe the first difference between a stored value `a` and a new value `b`, or return "".

    The values may be nested dictionaries and lists. `where` is their name in the text, so "spec"
    can give "spec.seeds is 8 in the stored results and 4 in this run". An empty field that only one
    value has is ignored, because a manifest may omit such a field.
    """
    if isinstance(a, dict) and isinstance(b, dict):
        for name in sorted({*a, *b}):
            if name not in a or name not in b:
                if a.get(name, b.get(name)) in ("", None, {}, []):
                    continue
                source = "this run" if name in b else "the stored results"
                return f"{where}.{name} is set only in {source}"
            if difference := describe_first_difference(a[name], b[name], f"{where}.{name}"):
                return difference
        return ""
    if isinstance(a, list) and isinstance(b, list):
        if len(a) != len(b):
            return f"{where} has length {len(a)} in the stored results and {len(b)} in this run"
        differences = (
            describe_first_difference(x, y, f"{where}[{i}]") for i, (x, y) in enumerate(zip(a, b))
        )
        return next(filter(None, differences), "")
    return "" if a == b else f"{where} is {a!r} in the stored results and {b!r} in this run"


class SpecDifference(NamedTuple):
    """A parameter that differs between two specifications, with both values as text.

    `label` names the configuration that has the parameter, and is "" if it concerns all of them.
    """

    path: str
    first: str
    second: str
    label: str = ""

    def describe_against_stored(self) -> str:
        """Describe the difference, whose first value is the stored one, as a clause."""
        return f"{self.path} is {self.first} in the stored results and {self.second} in this run"


def nested_differences(a: Any, b: Any, path: str) -> Iterator[SpecDifference]:
    """Yield a `SpecDifference` for each value that differs between nested dictionaries or lists.

    `path` is the name of `a` and `b` themselves. With "workload", a difference in their field
    `keys` gets the path "workload.keys".
    """
    if isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        for i, (x, y) in enumerate(zip(a, b)):
            yield from nested_differences(x, y, f"{path}[{i}]")
    elif all(isinstance(side, dict | None) for side in (a, b)):
        a = a or {}
        b = b or {}
        for name in {**a, **b}:
            yield from nested_differences(a.get(name), b.get(name), f"{path}.{name}".lstrip("."))
    elif a != b and not all(side in (None, "", []) for side in (a, b)):
        yield SpecDifference(
            path.removesuffix("_us"), format_parameter(a, path), format_parameter(b, path)
        )


def as_plain_data(value: Any) -> Any:
    """Convert nested structs to dictionaries and lists, and keep every field.

    msgspec's own conversion would omit some fields that have their default values.
    """
    if isinstance(value, msgspec.Struct):
        value = {"type": value.__struct_config__.tag, **msgspec.structs.asdict(value)}
    if isinstance(value, dict):
        return {str(name): as_plain_data(item) for name, item in value.items()}
    return list(map(as_plain_data, value)) if isinstance(value, (list, tuple)) else value


def format_parameter(value: Any, path: str) -> str:
    """Format the value of the parameter `path` as a user would type it."""
    if isinstance(value, float):
        return f"{value:.10g}"
    if path.endswith("_us") and isinstance(value, int):
        return show_us(value)
    if value is None:
        return "default"
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return text if len(text) <= LONGEST_VALUE else text[: LONGEST_VALUE - 3] + "..."
