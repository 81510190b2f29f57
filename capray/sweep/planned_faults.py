"""Read the workload and the additional faults of a sweep from its specification.

The rows of a sweep hold neither, so captions and headlines get them from this module.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from capray.errors import InputError
from capray.record.record import FaultWindow
from capray.scenario.scenario import from_dict
from capray.scenario.workload import LEADER, Workload
from capray.sweep.grid import Point, Sweep, points, raw_scenario, sweep_of


def planned_workloads(manifest: Mapping[str, Any]) -> set[Workload]:
    """Return the distinct workloads of a sweep, or an empty set if they are not known."""
    if manifest.get("kind") != "sweep":
        return set()
    sweep = sweep_of(dict(manifest))
    tables = [raw_scenario(sweep, point, 0).get("workload", {}) for point in points(sweep)]
    try:
        return {msgspec.convert(table, Workload) for table in tables}
    except msgspec.ValidationError:
        return set()


def planned_fault_windows(sweep: Sweep, point: Point) -> list[FaultWindow]:
    """Those of its `base`. Among their nodes LEADER is whoever leads then."""
    raw = raw_scenario(sweep, point, 0)
    if not raw.get("faults"):
        return []
    try:
        faults = from_dict(raw).faults
    except InputError:  # a policy or a fault of somebody's own that is not at hand
        return [
            FaultWindow(kind=one.get("kind", "a cut"), at=0, until=None) for one in raw["faults"]
        ]
    return [
        FaultWindow(
            kind=one.kind,
            at=one.at_us,
            until=one.at_us + one.for_us if one.for_us else None,
            shape=one.shape,
            nodes=one.numbers or (LEADER,) * one.seeks_leader,
        )
        for one in faults
    ]
