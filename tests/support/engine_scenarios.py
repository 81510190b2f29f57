"""Scenarios with many kinds of faults at once, on which all engines must agree."""

from capray.scenario.faults import Fault

S = 1_000_000


def overlapping_faults(nodes: int, start: int = S) -> tuple[Fault, ...]:
    """Return overlapping faults of many kinds, some of which start when a node becomes leader."""
    last = nodes - 1
    faults = [
        Fault(kind="slow", nodes=(last,), at_us=start, for_us=3 * S, factor=20, service_us=300),
        Fault(kind="skew", nodes=(0,), at_us=start, for_us=4 * S, offset_us=-70_000),
        Fault(kind="pause", nodes=(nodes // 2,), at_us=start + 500_000, for_us=S),
        Fault(kind="crash-process", nodes=(last,), at_us=start + 2 * S, for_us=S),
        Fault(kind="crash-host", at_us=start + 2_500_000, for_us=1_500_000),
        Fault(kind="pause", at_us=0, for_us=700_000, on_role="leader"),
    ]
    if nodes > 1:
        faults += [
            Fault(shape="leader-minority", at_us=start, for_us=1_700_000),
            Fault(shape="one-way", at_us=start + 2 * S, for_us=2 * S),
            Fault(shape="flapping", period_us=230_000, at_us=start + 3 * S, for_us=2 * S),
            Fault(shape="isolate", at_us=0, for_us=S, on_role="leader"),
        ]
    return tuple(faults)
