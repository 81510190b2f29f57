"""Read from a result row which guarantees the trial's configuration lacks.

A random workload that shows no anomaly does not show that there can be none. Summaries and
`--require` therefore confirm such a zero only if the configuration promises it under the trial's
faults and clocks. capray.addons.guarantees.promised computes the two columns that say so. A row
without them, such as that of an imported history, keeps the trial's own verdict.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Any

UNPROMISED = "condition_unpromised"  # The missing promises, separated by spaces.
PROMISING_SETTINGS = "condition_promising_settings"  # Settings that promise linearizability.
NOT_PROMISED = "not promised"  # The verdict for linearizable trials without that promise.


class Promise(StrEnum):
    """A guarantee of a configuration. The value is the word that result rows store."""

    LINEARIZABILITY = "linearizability"
    FRESH_READS = "fresh_reads"  # No read is stale, as in a regular register.
    DURABILITY = "durability"  # No acknowledged write is lost.
    REPAIR = "repair"  # A replica gets the writes that it missed without the help of clients.


def lacks_promise(row: Mapping[str, Any], promise: Promise) -> bool:
    """Return whether a trial's configuration is known not to give a `promise`.

    >>> lacks_promise({UNPROMISED: "linearizability"}, Promise.FRESH_READS)
    False
    """
    return promise in (row.get(UNPROMISED) or "").split()
