"""A process' two clocks, and the ends of time.

Decides: what `Replica.elapsed` shows.
May not know: how fast a clock runs, or who sets it (capray/simulation/nodes/machine.py).

A host has a wall clock, which its administrator or NTP sets (CLOCK_REALTIME: `now`), and one that
only counts (CLOCK_MONOTONIC: `elapsed`). Both run on one crystal, so both drift.
"""

from __future__ import annotations

from typing import Any, Final

NEVER_US: Final = 1 << 62  # later than all times
LONG_AGO_US: Final = -(1 << 62)  # before all times, however a clock was set


class MonotonicClock:
    """The clock that only counts: `now`, minus how far it was set ahead.

    A policy of an earlier version may have an attribute of this name. So it is no property, which
    would refuse the assignment.
    """

    def __get__(self, replica: Any, kind: Any = None) -> int:
        return replica.now - replica.clock_set_us  # type: ignore[no-any-return]
