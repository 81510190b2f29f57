"""Decide whether a sweep only adds trials to a stored sweep, so that the stored trials stay valid.

A trial depends only on its point, its seed and the fields that all points share. A sweep may
therefore gain durations, cluster sizes, configurations, values of an axis and seeds. It may not
lose any, because the directory would then hold trials that its manifest does not describe.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import msgspec

from capray.sweep.comparable_spec import DISPLAY_FIELDS, describe_first_difference
from capray.sweep.grid import Point, points, sweep_from_stored_spec

GROWING_FIELDS = ("variants", "grids", "seeds", "files")


def describe_obstacle_to_growth(stored: Mapping[str, Any], wanted: Mapping[str, Any]) -> str:
    """Say why a stored sweep cannot be extended to the sweep `wanted`, or return "" if it can.

    The specification `wanted` may add seeds or grid points, but must keep every trial of the
    specification `stored` unchanged.

    Raises InputError if a specification cannot be read or its policies cannot be loaded.
    """
    old_fields, new_fields = (
        {name: value for name, value in spec.items() if name not in GROWING_FIELDS}
        for spec in (stored, wanted)
    )
    if difference := describe_first_difference(old_fields, new_fields, "spec"):
        return difference
    old = sweep_from_stored_spec(stored)
    new = sweep_from_stored_spec(wanted)
    # The rounds of a stopping rule depend on the initial number of seeds.
    if new.seeds < old.seeds or (old.until and new.seeds != old.seeds):
        return describe_first_difference(old.seeds, new.seeds, "spec.seeds")
    most_seeds = old.until.max_seeds if old.until else old.seeds
    new_points = {name_grid_point(point): point for point in points(new)}
    for point in points(old):
        name = name_grid_point(point)
        if name not in new_points:
            return f"this run lacks the stored trials of {name}"
        successor = new_points[name]
        if difference := describe_first_difference(_inputs(point), _inputs(successor), "point"):
            return f"{difference.removeprefix('point.')} ({name})"
        stored_seeds = min(most_seeds, point.max_seeds or most_seeds)
        if not successor.has_seed(stored_seeds - 1):
            return f"max_seeds leaves out stored trials of {name}"
    return ""


def name_grid_point(point: Point) -> str:
    """Name a point in a message, as in "'etcd' with 3 nodes and duration 10s"."""
    return f"{point.variant.label!r} with {point.nodes} nodes and duration {point.duration}"


def _inputs(point: Point) -> Any:
    """Return the policy, settings and other fields that decide a grid point's results."""
    fields = msgspec.to_builtins(point.variant)
    for name in DISPLAY_FIELDS:
        del fields[name]
    fields["grids"] = {"base": point.base, "over": point.over}
    return json.loads(json.dumps(fields))
