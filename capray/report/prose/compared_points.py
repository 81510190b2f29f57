"""Name the points and configurations of a comparison, and say what the comparison covers."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from capray.errors import duration_us
from capray.plain_data import Row
from capray.policies.profiles import registered_profile
from capray.report.configuration_changes import (
    configuration_of,
)
from capray.report.curve_dimensions import describe_swept_values
from capray.report.prose.headline import format_partition_duration
from capray.sweep.comparison.point_differences import (
    Line,
    describe_left_out_trials,
)
from capray.sweep.comparison.point_matching import Place, place_of
from capray.sweep.grid import variant_display_names
from capray.theme import format_count, format_duration

if TYPE_CHECKING:
    from capray.sweep.storage.manifest import Manifest


def point_order(line: Mapping[str, Any]) -> tuple[str, int, float]:
    """Return a sort key that orders points by their label, size and length of the partition."""
    duration = line["duration"]
    return (
        line["label"],
        line["nodes"],
        duration_us(duration) if duration[:1].isdigit() else math.inf,
    )


def name_configurations(table: Sequence[Line], manifest: Manifest) -> dict[str, str]:
    """Return each configuration's display name, or its label if that name is ambiguous."""
    sizes = sorted({line["nodes"] for line in table})
    by_size = [variant_display_names({"kind": "", **manifest}, nodes) for nodes in sizes]
    names = {}
    for label in dict.fromkeys(map(configuration_of, table)):
        candidates = {known.get(label, label) for known in by_size}
        names[label] = candidates.pop() if len(candidates) == 1 else label
    uses = Counter(names.values())
    return {label: name if uses[name] == 1 else label for label, name in names.items()}


def name_points(table: Sequence[Line], manifest: Manifest, rows: Sequence[Row]) -> dict[Place, str]:
    """Name each point by its configuration's display name, and by the coordinates that vary."""
    places = set(map(place_of, table))
    labels, sizes, durations = ({place[index] for place in places} for index in range(3))
    display_names = {
        nodes: variant_display_names({"kind": "", **manifest}, nodes)
        for nodes in {place[1] for place in places}
    }
    names = {}
    swept = describe_swept_values(rows)
    for label, nodes, duration in places:
        name = display_names[nodes].get(label, label)
        is_unique = list(display_names[nodes].values()).count(name) < 2
        raw, in_words = swept.get(label, ("", ""))
        parts = (
            ((name if is_unique else label).removesuffix(raw) + in_words, labels),
            (format_count(nodes, "node"), sizes),
            (_describe_duration(duration), durations),
        )
        names[label, nodes, duration] = ", ".join(text for text, own in parts if len(own) > 1)
    return names


def _describe_duration(duration: str) -> str:
    if not duration[:1].isdigit():
        return f"partitions with {format_partition_duration(duration)}"
    return (
        f"{format_partition_duration(duration)} partition"
        if duration_us(duration)
        else "no partition"
    )


def describe_scope(rows: Sequence[Sequence[Row]], table: Sequence[Line]) -> str:
    """Say what was compared."""
    places = set(map(place_of, table))
    if len(places) == 1:
        return _describe_point(rows, min(places), table)
    return _describe_points(table)


def _describe_points(table: Sequence[Line]) -> str:
    """Say how many points were compared, and name the coordinates that they share."""
    places = set(map(place_of, table))
    sizes = {place[1] for place in places}
    durations = {place[2] for place in places}
    shared = [format_count(min(sizes), "node")] if len(sizes) == 1 else []
    shared += [_describe_duration(min(durations))] if len(durations) == 1 else []
    held = f" ({', '.join(shared)})" if shared else ""
    trials = format_count(max(map(_trials_of, table)), "trial")
    return f"This compares up to {trials} per result at {len(places)} points{held}."


def _describe_point(rows: Sequence[Sequence[Row]], place: Place, table: Sequence[Line]) -> str:
    """Describe the only point that was compared."""
    label, nodes, duration = place
    policies = {
        next((row.get("policy") for row in own if row["label"] == label), None) for own in rows
    } - {None}
    subject = ""  # Two different databases are already named by the summary.
    if len(policies) < 2:
        subject = f"{registered_profile(str(next(iter(policies), ''))).title or label} on "
    has_length = duration[:1].isdigit() and duration != "0s"
    length = format_duration(duration_us(duration)) if has_length else ""
    partition = f" with a partition of {length}" if length else ""
    trials = format_count(max(map(_trials_of, table)), "trial")
    return f"This compares {subject}{format_count(nodes, 'node')}{partition}, using {trials} per result."


def _trials_of(line: Line) -> int:
    """Return the number of trials behind a compared value, including those without a value."""
    totals = line.get("first_total"), line.get("second_total")
    return int(min(filter(None, totals)) if describe_left_out_trials(line) else line["trials"])
