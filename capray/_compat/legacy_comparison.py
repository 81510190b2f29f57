"""The functions with which the first version described and printed a comparison."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from capray.commands.terminal.stdout import print_table
from capray.common.plain_data import Row
from capray.errors import show_us
from capray.plotting.comparison.comparison_table import list_compared_values, pair_points
from capray.plotting.comparison.sentences import (
    NarratedComparison,
    count_differences,
    describe_comparison,
)
from capray.policies.profiles import registered_profile
from capray.sweep.compare import name_point
from capray.sweep.comparison.point_differences import SIDES, Line, is_significant
from capray.sweep.storage.manifest import Manifest

MINUS = "\u2212"
DASH = "\u2013"
SUMMARY_METRICS: Mapping[str, str] = {
    "stale_share_ordered_during": "stale reads",
    "lost_writes": "lost writes",
    "lost_writes_during": "lost writes during the partition",
    "availability_during_minority": "availability, minority side",
    "availability_during_majority": "availability, majority side",
    "availability_during": "availability during the partition",
    "availability": "availability over the whole trial",
    "gap_write_us": "write outage",
    "recovery_first_write_us": "time to first write after healing",
    "convergence_us": "time to converge",
    "latency_p99_us": "p99 latency",
}


def narrate_comparison(
    rows: Sequence[Sequence[Row]],
    manifests: tuple[Manifest, Manifest],
    folders: tuple[str, str],
    table: Sequence[Line],
) -> NarratedComparison:
    """Describe how two results differ. `table` is the output of `compare_rows` for them."""
    labels = [{row["label"] for row in own} for own in rows]
    compared = {line["label"] for line in table}
    pairs = {old: new for old in labels[0] for new in labels[1] if f"{old} -> {new}" in compared}
    points = pair_points(rows, table, pairs)
    values = list_compared_values(points, [line["measure"] for line in table], False)
    return describe_comparison(
        name_compared_results(manifests, folders), table, points, values, values
    )


def print_differences(table: list[Line], only_worse: bool) -> None:
    """Print the significant and the untested differences, with `only_worse` the regressions first."""
    lines = [line for line in table if is_significant(line) or line["told_apart"] is None]
    lines.sort(key=lambda line: not (only_worse and line["worse"]))
    fields = ("measure", *SIDES, "difference", "low", "high", "worse")
    rows = [[name_point(line), *(str(line[name]) for name in fields)] for line in lines]
    print(count_differences(table))
    print_table([["point", *fields], *rows] if rows else [])


def name_compared_results(
    manifests: tuple[Manifest, Manifest], folders: tuple[str, str]
) -> tuple[str, str]:
    """Name two results by their databases, by the setting that differs, or else by their
    folders.
    """
    specs = [manifest.get("spec") or {} for manifest in manifests]
    own: list[Sequence[Any]] = [spec.get("variants") or [spec.get("scenario")] for spec in specs]
    if all(len(variants) == 1 and variants[0] for variants in own):
        first, second = (
            registered_profile(variants[0].get("policy", "")).title for variants in own
        )
        if first and second and first != second and "{" not in first + second:
            return first, second
        ours, theirs = ({**variants[0].get("settings", {})} for variants in own)
        apart = [name for name in {**ours, **theirs} if ours.get(name) != theirs.get(name)]
        values = [
            {str(settings.get(name, "default")) for name in apart} for settings in (ours, theirs)
        ]
        if all(len(some) == 1 for some in values):
            first, second = (some.pop() for some in values)
            plain = first.isalpha() and second.isalpha() or len(apart) > 1
            setting = "" if plain else f"{apart[0].removesuffix('_us')} "
            return setting + _time(apart[0], first), setting + _time(apart[0], second)
    first, second = folders
    return first, second if second != first else f"{second} (second)"


def _time(name: str, value: str) -> str:
    return show_us(int(value)) if name.endswith("_us") and value.isdecimal() else value
