"""Where a policy stands between consistency and availability, measured.

Decides: the two coordinates of the plane, and which trials count for each.
May not know: policies, how a place is drawn.
Sources: docs/measures.md; Gilbert and Lynch 2002 (no store is both available to every node and
linearizable while cut).

x = 1 - share of stale reads, y = availability of the worst-served node. Healthy: trials without a
cut. Partitioned: trials whose cut is longer than the clients' deadline, of every such length and
shape; each seed's trials are averaged first, then mean and interval over seeds.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from capray.report.plot_series import (
    Estimate,
    Row,
    by_seed,
    estimate,
    estimate_of,
    first_known,
    healthy,
    partitioned,
    share_linearizable,
    value,
    within,
)

WORST = ("availability_worst_node_during", "availability_worst_node")
STALE = (  # by the store's own order of writes, where that is known
    "stale_share_ordered_during",
    "stale_share_during",
    "stale_share_ordered",
    "stale_share",
)
BEFORE = ("stale_share_ordered_before", "stale_share_before")
WORST_BEFORE = "availability_worst_node_before"
LARGEST = ("availability_during_largest", "availability_during_majority")


class Place(NamedTuple):
    """A policy in the plane: x and y with their intervals, and the share of trials that were
    linearizable."""

    x: Estimate
    y: Estimate
    linearizable: Estimate | None

    @property
    def filled(self) -> bool:
        """Whether every trial with a verdict was linearizable."""
        return self.linearizable is not None and self.linearizable.mean == 1


def place(rows: Sequence[Row], before: bool = False) -> Place | None:
    """Where these trials of one policy stand, or stood before their cut, of which no verdict is
    known; None where a coordinate was not measured."""
    stale = first_known(rows, *(BEFORE if before else STALE))
    worst = WORST_BEFORE if before else first_known(rows, *WORST)
    x = estimate_of(
        by_seed(rows, lambda row: None if (share := value(row, stale)) is None else 1 - share)
    )
    y = estimate(rows, worst)
    verdicts = None if before else share_linearizable(rows)
    return None if x is None or y is None else Place(within(x), y, verdicts)


def counterexamples(rows: Sequence[Row], deadline_us: int) -> list[str]:
    """The policies that would contradict the theorem: (1, 1) in the plane while cut, and every
    trial linearizable. A policy whose cuts touched nothing would be one; empty is what the theorem
    says."""
    cut: dict[tuple[str, int], list[Row]] = {}
    for row in partitioned(rows, deadline_us):
        cut.setdefault((row["label"], row["nodes"]), []).append(row)
    places = {where: at for where, own in cut.items() if (at := place(own))}
    return [
        f"{name} ({nodes} nodes)"
        for (name, nodes), at in places.items()
        if at.filled and at.x.mean == at.y.mean == 1
    ]


def pair(own: Sequence[Row], deadline_us: int) -> tuple[Place | None, Place | None]:
    """Healthy and partitioned. Without trials that were never cut, healthy is what the others were
    before their cut."""
    during = place(partitioned(own, deadline_us))
    return place(healthy(own)) or (during and place(own, before=True)), during
