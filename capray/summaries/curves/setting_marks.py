"""Find the settings that explain a configuration's curves, such as the timeout of its failover.

The values come from the sweep's specification and the database's profile. Rows without a
specification, and policies without a profile, get no marks.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from capray.common.plain_data import Row
from capray.common.theme import format_duration
from capray.errors import InputError
from capray.policies.profiles import registered_profile
from capray.scenario.partition_shapes import needs_zones
from capray.summaries.curves.axes import DURATION, NODES, CurveAxis, Tick
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.specification.point_key import place_of_row
from capray.sweep.storage.stored_scenarios import sweep_from_manifest

if TYPE_CHECKING:
    from capray.sweep.storage.manifest import Manifest


def find_axis_marks(axes: Sequence[CurveAxis], manifest: Manifest) -> dict[tuple[str, str], Tick]:
    """Return the marks that show on a horizontal axis where a setting takes effect.

    An example is the failover timeout on the axis of the partition duration. Each mark has a
    position and a text, and is keyed by the axis's name and the line's label.
    """
    if manifest.get("kind") != "sweep":
        return {}
    sweep = sweep_from_manifest(manifest)
    planned = {point.place: point for point in points(sweep)}

    def marks_at(axis: CurveAxis, row: Row) -> Iterator[Tick]:
        profile = registered_profile(str(row.get("policy", "")))
        point = planned.get(place_of_row(row))
        if point is None or not profile.name or not row["duration_us"]:
            return
        try:
            settings = build_trial_scenario(sweep, point, row["seed"]).policy_settings
        except InputError:  # Another version of capray stored settings that are unknown here.
            return
        # Zones spread the replicas and votes, so node numbers do not decide the loss of a zone.
        is_by_number = axis.name == NODES and not needs_zones(point.variant.shape)
        if is_by_number and (text := profile.explain_cluster_size(settings, point.nodes)):
            yield Tick(point.nodes, text)
        if axis.name == DURATION and (timeout := profile.partition_timeout(settings)):
            label, duration_us = timeout
            yield Tick(duration_us / 1e6, f"{label}, {format_duration(duration_us)}")

    marks = {}
    for axis in (axis for axis in axes if axis.name in (DURATION, NODES)):
        for label, ticks in axis.trials.items():
            found = (mark for tick in sorted(ticks) for mark in marks_at(axis, ticks[tick][0]))
            if mark := next(found, None):
                marks[axis.name, label] = mark
    return marks
