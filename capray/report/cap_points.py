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
    clamp_interval,
    estimate,
    estimate_over_seeds,
    first_measured_column,
    healthy_rows,
    measure_value,
    partitioned_rows,
    share_linearizable,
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


class CapPoint(NamedTuple):
    """A policy in the plane: x and y with their intervals, and the share of trials that were
    linearizable."""

    x: Estimate
    y: Estimate
    linearizable: Estimate | None

    @property
    def filled(self) -> bool:
        """Whether every trial with a verdict was linearizable."""
        return self.linearizable is not None and self.linearizable.mean == 1


def estimate_cap_point(rows: Sequence[Row], before: bool = False) -> CapPoint | None:
    """Where these trials of one policy stand, or stood before their cut, of which no verdict is
    known; None where a coordinate was not measured."""
    stale = first_measured_column(rows, *(BEFORE if before else STALE))
    worst = WORST_BEFORE if before else first_measured_column(rows, *WORST)
    x = estimate_over_seeds(
        by_seed(
            rows, lambda row: None if (share := measure_value(row, stale)) is None else 1 - share
        )
    )
    y = estimate(rows, worst)
    verdicts = None if before else share_linearizable(rows)
    return None if x is None or y is None else CapPoint(clamp_interval(x), y, verdicts)


def counterexamples(rows: Sequence[Row], deadline_us: int) -> list[str]:
    """The policies that would contradict the theorem: (1, 1) in the plane while cut, and every
    trial linearizable. A policy whose cuts touched nothing would be one; empty is what the theorem
    says."""
    cut: dict[tuple[str, int], list[Row]] = {}
    for row in partitioned_rows(rows, deadline_us):
        cut.setdefault((row["label"], row["nodes"]), []).append(row)
    places = {where: at for where, own in cut.items() if (at := estimate_cap_point(own))}
    return [
        f"{name} ({nodes} nodes)"
        for (name, nodes), at in places.items()
        if at.filled and at.x.mean == at.y.mean == 1
    ]


def estimate_cap_pair(
    own: Sequence[Row], deadline_us: int
) -> tuple[CapPoint | None, CapPoint | None]:
    """Healthy and partitioned. Without trials that were never cut, healthy is what the others were
    before their cut."""
    during = estimate_cap_point(partitioned_rows(own, deadline_us))
    return estimate_cap_point(healthy_rows(own)) or (
        during and estimate_cap_point(own, before=True)
    ), during
