"""Name the results in one figure by what differs between them, such as `10% reads` and `90% reads`.

The differences are those that `capray compare` lists. A result's name mentions a value only if all
its plotted configurations have that value. The caption lists the remaining differences, together
with the configurations to which they apply.

If nothing differs, or if more than two things do, the legend usually names the directories.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.errors import show_us
from capray.record.stored_records import is_real
from capray.sweep.comparison.spec_differences import (
    SETTINGS,
    ResultParameters,
    compare_configurations,
)
from capray.sweep.storage.manifest import Manifest

MOST_IN_NAME = 2  # With more differences than this, the legend names the directories.
LONGEST_PHRASE = 60  # characters
# A caption describes these parameters in sentences of their own.
DESCRIBED = ("policy", "nodes", "duration", "shape", "workload.read_share", "workload.keys")
Phrases = dict[str, list[str]]  # The words for each result's value, by the parameter's path.


class Contrast(NamedTuple):
    """How a result differs from the others.

    `name` is empty if much or nothing differs. `settings` has phrases such as `tick_time=500ms`.
    """

    name: str
    settings: Sequence[str]


def contrast_results(
    groups: Sequence[Mapping[str, Sequence[Row]]],
    names: Sequence[Mapping[str, str]],
    manifests: Sequence[Manifest],
) -> list[Contrast]:
    """Return, for each result, a short name and the settings that distinguish it from the others.

    Each argument has one entry for each result. An entry of `groups` maps a configuration's label
    to its rows, and an entry of `names` maps that label to its display name. Only the labels that
    occur in all results are compared. The short names are "" if no brief and distinct names exist.
    """
    common = [key for key in groups[0] if all(key in own for own in groups)]
    parameters = list(map(ResultParameters, manifests))
    found = {key: _find_phrases([own[key] for own in groups], parameters) for key in common}
    has_others = any(len(own) > len(common) for own in groups)
    differences = {
        path: phrases
        for path, phrases in sorted(found[common[0]].items() if common and not has_others else ())
        if all(own.get(path) == phrases for own in found.values())
    }
    partial = [
        [f"{phrase} for {key}" for phrase in phrases]
        for key, own in found.items()
        for path, phrases in sorted(own.items())
        if path not in differences and path not in COORDINATES
    ]
    sources = list(map(name_source, manifests))
    parts = [sources] if len(set(sources)) > 1 else []
    own_names = [own[common[0]] for own in names] if len(common) == 1 else []
    settings = [path for path in differences if path.startswith(SETTINGS)]
    if own_names and "policy" in differences:
        del differences["policy"]
        parts.append(own_names)
    elif len(settings) > 1 and _are_distinct([it.partition(" (")[0] for it in own_names]):
        parts.append(own_names)
    is_named = own_names in parts
    if not _are_distinct(sources):
        parts += [own for path, own in differences.items() if not (is_named and path in settings)]
    legend = [", ".join(own) for own in zip(*parts)]
    is_brief = all(0 < len(phrase) <= LONGEST_PHRASE for own in parts for phrase in own)
    if len(parts) > MOST_IN_NAME or not is_brief or not _are_distinct(legend):
        legend = [""] * len(groups)
    listed = [own for path, own in differences.items() if path not in DESCRIBED]
    return [
        Contrast(name, [own[number] for own in (*listed, *partial)])
        for number, name in enumerate(legend)
    ]


def name_directories(directories: Sequence[Path | None]) -> list[str]:
    """Name each result by the shortest ending of its path that tells all the results apart.

    A result without a directory is named by its number.

    >>> name_directories([Path("old/sweep"), Path("new/sweep")]), name_directories([None, None])
    (['old/sweep', 'new/sweep'], ['result 1', 'result 2'])
    """
    paths = [
        directory.absolute().parts if directory else (f"result {number}",)
        for number, directory in enumerate(directories, 1)
    ]
    for depth in range(1, max(map(len, paths)) + 1):
        if _are_distinct(names := [Path(*parts[-depth:]).as_posix() for parts in paths]):
            return names
    return [f"{parts[-1]} ({number})" for number, parts in enumerate(paths, 1)]


def _are_distinct(names: Sequence[str]) -> bool:
    return 0 < len(set(names)) == len(names)


def name_source(manifest: Manifest) -> str:
    """Return where a result's trials came from: `simulated`, `real` or `recorded`.

    The result is "" if the manifest is empty, as it is for rows without a results directory.
    """
    if is_real(manifest):
        return "real"
    return {"": "", "recorded": "recorded"}.get(manifest.get("kind", ""), "simulated")


def _find_phrases(rows: Sequence[Sequence[Row]], parameters: Sequence[ResultParameters]) -> Phrases:
    """Find the parameters in which one configuration differs between the results.

    `rows` holds that configuration's trials in each result. The return value maps each differing
    parameter to a list with one phrase for each result, such as `10% reads` and `90% reads`.
    """
    labels = [sorted({row["label"] for row in own}) for own in rows]
    swept = {
        it.removesuffix("_us") for of, own in zip(parameters, labels) for it in of.collect(own)[1]
    }
    phrases: Phrases = {}
    for number in range(1, len(rows)):
        differences = compare_configurations(
            parameters[0], parameters[number], labels[0], labels[number]
        )
        for path, first, other, _ in (it for it in differences if it.path not in swept):
            own = phrases.setdefault(path, [_describe_value(path, first)] * len(rows))
            own[number] = _describe_value(path, other)
    if "kind" in phrases:  # Some result has no comparable parameters.
        phrases = {}
    for path, describe in COORDINATES.items():
        values = [set(map(describe, own)) for own in rows]
        if max(map(len, values)) == 1 and len(set.union(*values)) > 1:
            phrases[path] = [min(own) for own in values]
    if "policy" in phrases:  # Each database has its own settings and its own usual topology.
        phrases = {it: phrases[it] for it in phrases if it != "shape" and SETTINGS not in it}
    # A single trial's specification repeats the coordinates.
    return {it: phrases[it] for it in phrases if it not in ("scenario.policy", "scenario.nodes")}


def _describe_value(path: str, value: str) -> str:
    if path == "workload.read_share":
        with suppress(ValueError):  # Each grid can have its own value.
            return f"{100 * float(value):g}% reads"
    name = path.removeprefix("scenario.").removeprefix(SETTINGS).removeprefix("workload.")
    return f"shape {value}" if path == "shape" else f"{name}={value}"


def _describe_duration(row: Row) -> str:
    if not row["duration"][:1].isdigit():  # Each seed drew a duration of its own.
        return f"partition durations from {row['duration']}"
    return f"{show_us(round(row['duration_us']))} partition"


COORDINATES: Mapping[str, Callable[[Row], str]] = {
    "policy": lambda row: str(row.get("policy", "")),
    "nodes": lambda row: format_count(row["nodes"], "node"),
    "duration": _describe_duration,
}
