"""Build the result rows that `capray choose` ranks, without running a trial."""

from typing import Any


def candidate_row(answered: float, old: float = 0.0, lost: int = 0, **more: Any) -> dict[str, Any]:
    """Return the result row of a trial with 1,000 requests, half of which are reads.

    `answered` is the availability, `old` is the fraction of stale reads, and `lost` is the number
    of lost writes.
    """
    metrics = {"availability": answered, "stale_read_fraction": old, "lost_writes": lost}
    return {**metrics, "stale_reads_ordered": 500 * old, "operations": 1000, **more}
