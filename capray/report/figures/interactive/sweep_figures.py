"""The figures behind the answer of a sweep: any measure against what was swept.

Decides: what was swept, and which measures are drawn against it.
May not know: where rows come from, how a page is made. A point is a mean over seeds with its 95 %
interval (capray.sweep.stats); a click on it in the report shows its trials: `customdata` begins
with label, nodes and duration. Sources: docs/measures.md, "Statistics" and "The main figure".
"""

from __future__ import annotations

from collections.abc import Sequence

import plotly.graph_objects as go

from capray.report.figures.interactive.cap_plane import STILL, frame_of, plot_cap_plane
from capray.report.figures.interactive.measure_vs_axis import Axis, Plain, plot_measures_vs_axis
from capray.report.pages.labels_and_captions import select_measure_columns
from capray.report.plot_series import (
    DEFAULT_DEADLINE_US,
    Row,
    normalize_rows,
    pick_size_and_duration,
    sizes,
    sort_rows,
)


def plot_sweep_figures(
    rows: Sequence[Row],
    deadline_us: int = DEFAULT_DEADLINE_US,
    names: Sequence[str] = (),
    width: int = 0,
) -> dict[str, go.Figure]:
    """Every figure that these rows allow, by name: `signature lengths sizes`.
    `names` is the order of the labels; without it, alphabetical. `width`: pixels that there are for
    each."""
    tidied = normalize_rows(sort_rows(rows, names))
    if not tidied:
        return {}
    drawn = {
        "signature": plot_cap_plane(tidied, deadline_us, frame_of(width) if width else STILL),
        **{name: go.Figure(figure) for name, figure in plot_detail_figures(tidied).items()},
    }
    return SweepFigures(
        {name: figure for name, figure in drawn.items() if figure is not None}, tidied, deadline_us
    )


class SweepFigures(dict[str, go.Figure]):
    """A sweep's figures by name, with the rows and the client deadline that they were drawn
    from."""

    def __init__(self, drawn: dict[str, go.Figure], rows: Sequence[Row], deadline_us: int) -> None:
        super().__init__(drawn)
        self.rows, self.deadline_us = rows, deadline_us


def plot_detail_figures(
    tidied: Sequence[Row], shown: tuple[int, str] | None = None
) -> dict[str, Plain]:
    """Those that stand behind the answer, as plotly.js reads them. `shown`: the cluster size and
    the length of the cut that a page speaks of."""
    nodes, length = shown or pick_size_and_duration(
        (row["nodes"], row["duration"], row["duration_us"]) for row in tidied
    )
    drawn = {
        "lengths": plot_by_duration([row for row in tidied if row["nodes"] == nodes]),
        "sizes": plot_by_cluster_size([row for row in tidied if row["duration"] == length]),
    }
    return {name: figure for name, figure in drawn.items() if figure is not None}


def plot_by_duration(rows: Sequence[Row]) -> Plain | None:
    """Every measure against the length of the cut; None where there is one."""
    return _every_measure(rows, length_axis(rows))


def length_axis(rows: Sequence[Row]) -> Axis:
    """The lengths of the cut, the shortest first."""
    lengths = {row["duration"]: float(row["duration_us"]) for row in rows}
    said = {text: text if us else "no partition" for text, us in lengths.items()}
    ordered = sorted(lengths, key=lambda text: (lengths[text], text))
    values, seconds = [said[text] for text in ordered], [lengths[text] / 1e6 for text in ordered]
    return Axis("partition duration", values, lambda row: said[row["duration"]], seconds)


def plot_by_cluster_size(rows: Sequence[Row]) -> Plain | None:
    """Every measure against the number of machines; None where there is one."""
    counts = sizes(rows)
    axis = Axis("nodes", list(map(str, counts)), lambda row: str(row["nodes"]), counts)
    return _every_measure(rows, axis)


def _every_measure(rows: Sequence[Row], axis: Axis) -> Plain | None:
    if len(axis.values) < 2:
        return None
    return plot_measures_vs_axis(rows, axis, select_measure_columns(rows))
