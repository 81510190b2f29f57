"""Turn keys of `Variant.about` into dimensions of a figure.

Configurations that differ only in these keys then form one group, which takes the place of a
configuration in the figure. No point ever combines the trials of two configurations.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from capray.common.plain_data import Row
from capray.policies.profiles import registered_profile
from capray.summaries.curves.axes import (
    CONFIGURATION,
    GROUP,
    dimension_name,
    name_own_configurations,
    own_line_label,
    split_names,
)
from capray.summaries.points.about import about_of, format_about_value
from capray.summaries.points.curve_dimensions import ABOUT_PREFIX, find_dimensions
from capray.sweep.storage.manifest import Manifest

type Abouts = Mapping[str, Mapping[str, Any]]  # The `about` of each configuration, by its label.


def read_abouts(rows: Sequence[Row], manifest: Manifest) -> Abouts:
    """Return the `about` of each configuration, without the keys that name an axis of the sweep."""
    examples = {own_line_label(row): row for row in rows}
    abouts = {label: about_of(row, manifest) for label, row in examples.items()}
    if not any(abouts.values()):
        return abouts
    taken = {CONFIGURATION, *(dimension.name for dimension in find_dimensions(rows))}
    return {
        label: {key: value for key, value in about.items() if dimension_name(key) not in taken}
        for label, about in abouts.items()
    }


def list_keys(abouts: Abouts) -> list[str]:
    """Return the keys that any configuration's `about` has."""
    return list(dict.fromkeys(key for about in abouts.values() for key in about))


def with_about_axes(rows: Sequence[Row], manifest: Manifest, x: str, by: str) -> Sequence[Row]:
    """Return the rows with a column for each key of `about` that `x` or `by` names, and their group.

    If `by` lists `configuration` among other names, the configuration becomes such a column too.
    """
    if not (x or by):
        return rows
    abouts = read_abouts(rows, manifest)
    names = split_names(by)
    if CONFIGURATION in names and len(names) > 1:
        shown = name_own_configurations(rows)
        if len(set(shown.values())) < len(shown):
            shown = {label: label for label in shown}
        abouts = {label: {**about, CONFIGURATION: shown[label]} for label, about in abouts.items()}
    keys = [key for key in dict.fromkeys([x, *names]) if key in list_keys(abouts)]
    if not keys:
        return rows
    groups = name_groups(abouts, keys) or name_own_configurations(rows)
    titles = {registered_profile(str(row.get("policy", ""))).title for row in rows}
    whole = (titles.pop() if len(titles) == 1 else "") or "All configurations"
    is_told_apart = bool(name_groups(abouts, keys))
    added = {
        label: {
            **{ABOUT_PREFIX + key: _as_axis_value(about.get(key)) for key in keys},
            GROUP: (groups[label] or whole if is_told_apart else label, groups[label] or whole),
        }
        for label, about in abouts.items()
    }
    return [row | added[own_line_label(row)] for row in rows]


def name_groups(abouts: Abouts, keys: Sequence[str]) -> dict[str, str]:
    """Return the words that tell each configuration from those with the same values of `keys`.

    The words are the values of as few further keys as possible, and "" if `keys` suffice. The
    result is empty if even all keys cannot tell two configurations apart.

    >>> name_groups({"a": {"db": "etcd", "link": "lan"}, "b": {"db": "etcd", "link": "wan"}}, ["db"])
    {'a': 'lan', 'b': 'wan'}
    """

    def count(chosen: Sequence[str]) -> int:
        return len({tuple(describe_entry(it, key) for key in chosen) for it in abouts.values()})

    needed: list[str] = []
    while count([*keys, *needed]) < len(abouts):
        best = max(list_keys(abouts), key=lambda key: count([*keys, *needed, key]))
        if count([*keys, *needed, best]) == count([*keys, *needed]):
            return {}
        needed.append(best)
    return {
        label: ", ".join(describe_entry(about, key) for key in needed)
        for label, about in abouts.items()
    }


def describe_entry(about: Mapping[str, Any], key: str) -> str:
    """Return an entry of `about` for a heading. Only a text is understood without its key."""
    value = about.get(key)
    if isinstance(value, str) and value:
        return value
    return f"{key.replace('_', ' ')} {format_about_value(_as_axis_value(value))}"


def _as_axis_value(value: object) -> object:
    if value is None or value == "":
        return "none"
    return value if isinstance(value, int | float) else format_about_value(value)
