"""The faults that a point of a sweep has beside its cut, as a record would have them.

Decides: nothing that a trial could see.
May not know: how they are told.
"""

from __future__ import annotations

from capray.errors import InputError
from capray.record.record import FaultWindow
from capray.scenario.scenario import from_dict
from capray.scenario.workload import LEADER
from capray.sweep.grid import Point, Sweep, raw_scenario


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
