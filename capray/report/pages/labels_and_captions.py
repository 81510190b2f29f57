"""Which measures a page shows, and by which words: in its table of numbers, below its figures.

What a measure means stands beside it, in capray/measures/; the names here lead there.
May not know: how anything is drawn.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from capray.measures.definition import Definition
from capray.measures.measure import DEFINITIONS, definition_of
from capray.report.plot_series import BROKE, OF_RESULT, WORKLOAD
from capray.sweep.user_measures import is_user_measure

__all__ = ["DEFINITIONS", "Definition", "definition_of"]


class MeasureColumn(NamedTuple):
    """A column of the table by its name for readers; `how`: `share`, `us` (a duration) or
    `count`."""

    title: str
    column: str
    how: str


SUMMARY = tuple(
    MeasureColumn(*one)
    for one in (
        ("answered", "availability_during", "share"),
        ("on the smaller side", "availability_during_minority", "share"),
        ("on the larger side", "availability_during_majority", "share"),
        ("at the worst machine", "availability_worst_node_during", "share"),
        ("reads out of date", "stale_share_ordered_during", "share"),
        ("reads out of date, at least", "stale_share_during", "share"),
        ("out of date by up to", "staleness_max_ordered_us", "us"),
        ("out of date by at least", "staleness_max_us", "us"),
        ("writes lost", "lost_writes", "count"),
        ("writes never visible", "never_visible_writes", "count"),
        ("conflicts", "conflicts", "count"),
        ("copies alike after", "convergence_us", "us"),
        ("changes of leader", "leader_changes", "count"),
        ("without a leader", "no_leader_us", "us"),
    )
)
# What a history alone says, and what says it by the store's own order: that stands in its place.
BOUNDS = {
    "stale_share_during": "stale_share_ordered_during",
    "staleness_max_us": "staleness_max_ordered_us",
}


def select_measure_columns(rows: Sequence[Mapping[str, Any]]) -> list[MeasureColumn]:
    """The lines of SUMMARY that these trials have, and one for each measure of the user's own."""
    columns = dict.fromkeys(name for row in rows for name in row)
    own = [
        MeasureColumn(
            name.removesuffix("_us").replace("_", " "),
            name,
            "us" if name.endswith("_us") else "count",
        )
        for name in columns
        if name not in (OF_RESULT, BROKE, WORKLOAD) and is_user_measure(name)
    ]
    lines = [*SUMMARY, *own]
    known = {one.column for one in lines if any(row.get(one.column) is not None for row in rows)}
    return [one for one in lines if one.column in known and BOUNDS.get(one.column) not in known]


class Caption(NamedTuple):
    """A figure: its heading, how to read it, and the columns of the table that it is drawn from."""

    heading: str
    text: str
    columns: tuple[str, ...]


CAPTIONS = {
    "times": Caption(
        "How long the cut was felt",
        "The time from the cut to the first answer to what was asked after it, and the longest time "
        "without an answer, both on the largest side, under the longest cut that was swept. No mark: "
        "no answer came before the cut had healed.",
        ("failover_read_us", "failover_write_us", "gap_read_us", "gap_write_us"),
    ),
    "signature": Caption(
        "Consistency and availability",
        "Every database has two marks: a small one before the cut, a large one during it. Further right: "
        "fewer reads were out of date. Further up: the machine that was served worst answered more of "
        "its clients. Hollow: not every run told one truth. The theorem says that no large, filled "
        "mark stands in the upper right corner.",
        ("stale_share_ordered_during", "availability_worst_node_during", "linearizable"),
    ),
    "lengths": Caption(
        "Any measure, by the length of the cut",
        "Mean over seeds with its 95% interval; the menu chooses the measure. What a cut leaves behind "
        "counts in the measures of the whole run. Of a measure that some runs do not have, such as the "
        "time to converge, the mean is over the others.",
        ("availability_during", "stale_share_ordered_during", "lost_writes", "convergence_us"),
    ),
    "sizes": Caption(
        "Any measure, by the number of machines",
        "The same, in clusters of every size that was swept.",
        ("availability_during", "stale_share_ordered_during", "lost_writes", "convergence_us"),
    ),
    "allowed": Caption(
        "Where each copy lies",
        "With fewer copies than machines, a machine can answer for a key only if it reaches enough of "
        "that key's copies. The pale lines are the most that any protocol could answer, the thin ones "
        "what was measured, writes dashed. The distance is the protocol's own: time-outs, asking "
        "the wrong copy, waiting before the next try.",
        (
            "availability_during_read",
            "availability_during_write",
            "allowed_availability_read",
            "allowed_availability_write",
        ),
    ),
}
