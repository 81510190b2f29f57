"""Say how a sweep's examples of CA, CP and AP change with the partition's duration and the size.

A summary's table shows only one point. These sentences compare the two ends of each axis through it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from capray.plain_data import Row
from capray.report.applicability import has_few_requests
from capray.report.declared_facts import find_cap_classes
from capray.report.prose.mean_text import NO_VALUE, format_mean_of_rows
from capray.sweep.storage.manifest import Manifest
from capray.theme import format_duration, join_names


def describe_example_trends(
    rows: Sequence[Row], nodes: int, length: str, manifest: Manifest | None
) -> Iterator[str]:
    """Yield a line for the durations at `nodes` nodes, and one for the sizes at `length`.

    A sweep with several grids gets none, because its grids can differ in their workloads and faults.
    """
    classes = find_cap_classes(manifest)
    if not (manifest and classes and len(manifest["spec"]["grids"]) == 1):
        return
    are_distinct = len(set(classes.values())) == len(classes)
    names = {label: name if are_distinct else label for label, name in classes.items()}
    # A named distribution gives each seed another duration, so it has no place on that axis.
    fixed = [row for row in rows if row["duration_us"] and row["duration"][0].isdigit()]
    by_duration = [row for row in fixed if row["nodes"] == nodes]
    by_size = [row for row in rows if row["duration"] == length]
    for axis, trials in (("duration_us", by_duration), ("nodes", by_size)):
        values = sorted({row[axis] for row in trials})
        if len(values) < 2:
            continue
        ends = [[row for row in trials if row[axis] == it] for it in (values[0], values[-1])]
        if axis == "nodes":
            growth = f"the cluster grew from {values[0]} to {values[-1]} nodes"
        else:
            shortest, longest = map(format_duration, (values[0], values[-1]))
            growth = f"the partition grew from {shortest} to {longest}"
        if availability := _list_changes(ends, names, "availability_during"):
            line = f"As {growth}, overall availability {availability}."
            stale = _list_changes(ends, names, "stale_share_ordered_during", unremarkable="0%")
            yield f"{line} Stale reads {stale}." if stale else line


def _list_changes(
    ends: Sequence[Sequence[Row]], names: Mapping[str, str], column: str, unremarkable: str = ""
) -> str:
    """Return a predicate such as `went from 50% to 59% for CP and stayed at 100% for AP`."""
    changes = []
    for label, name in names.items():
        own = [[row for row in end if row["label"] == label] for end in ends]
        if any(map(has_few_requests, own)):
            continue
        first, last = (format_mean_of_rows(end, column) for end in own)
        if NO_VALUE in (first, last):
            continue
        if first != last:
            changes.append(f"went from {first} to {last} for {name}")
        elif first != unremarkable:
            changes.append(f"stayed at {first} for {name}")
    return join_names(changes) if changes else ""
