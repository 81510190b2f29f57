"""The monotonic clock of a replica, the units of time, and the distant past and future.

A host has two clocks. The wall clock (CLOCK_REALTIME, `Replica.now`) can be set by an administrator
or by NTP. The monotonic clock (CLOCK_MONOTONIC, `Replica.elapsed`) is never set. Both use the same
oscillator, so both drift. `capray/simulation/nodes/machine.py` simulates the drift and the jumps.
"""

from typing import Any, Final

MS: Final = 1_000  # All times are in microseconds.
SECOND: Final = 1_000_000
MINUTE: Final = 60_000_000
NEVER_US: Final = 1 << 62  # Later than any time in a trial.
LONG_AGO_US: Final = -(1 << 62)  # Earlier than any clock reading, even with clock skew.


class MonotonicClock:
    """The descriptor behind `Replica.elapsed`, which returns the wall clock minus its offset.

    This is not a property, because an existing policy may assign its own attribute `elapsed`, and a
    property would reject the assignment.
    """

    def __get__(self, replica: Any, kind: Any = None) -> int:
        return replica.now - replica.clock_set_us  # type: ignore[no-any-return]
