"""Functions of the studies that only programs written for released versions call."""

from __future__ import annotations

from typing import Any

from capray.record.record import Record


def count_lost_writes(record: Record, primary: int) -> int:
    """Count the acknowledged writes that the server `primary` lacks at the end of the trial."""
    kept: set[Any] = set()
    for version in record.versions or ():
        if version.node == primary:
            (kept.discard if version.kind == "discard" else kept.add)(version.value)
    return sum(
        op.type == "ok" and op.f == "write" and op.value not in kept for op in record.history
    )


lost = count_lost_writes
