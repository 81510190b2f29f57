"""Build the result rows that `capray choose` ranks, without running a trial."""

from __future__ import annotations

from typing import Any


def row(answered: float, old: float = 0.0, lost: int = 0, **more: Any) -> dict[str, Any]:
    """A trial of 1,000 requests, half of them reads."""
    found = {"availability": answered, "stale_share_ordered": old, "lost_writes": lost}
    return {**found, "stale_reads_ordered": 500 * old, "operations": 1000, **more}
