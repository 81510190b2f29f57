"""Plot the detailed figures of a sweep: the metrics by duration and by size.

The metrics are those of the report's summary table, including any custom metrics. `measure_vs_axis.py`
draws them.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from capray._compat.legacy_menu_figures.measure_vs_axis import (
    Axis,
    Plain,
    plot_measures_vs_dimension,
)
from capray.common.plain_data import Row
from capray.plotting.curves.axes import DURATION, NODES, value_with_most
from capray.plotting.pages.report_sections.labels_and_captions import select_measure_columns
from capray.plotting.points.plot_series import (
    pick_size_and_duration,
)


def plot_detail_figures(
    tidied: Sequence[Row],
    shown: tuple[int, str] | None = None,
    plotted: Mapping[str, Collection[str]] = {},
) -> dict[str, Plain]:
    """Return figures of the summary table's metrics against the partition duration and the cluster
    size, under the keys `lengths` and `sizes`.

    `shown` is the cluster size and the partition duration to hold fixed. `plotted` maps the name of
    an x axis to the metrics that another figure already plots against it, which are left out.
    """
    nodes, length = shown or pick_size_and_duration(
        (row["nodes"], row["duration"], row["duration_us"]) for row in tidied
    )
    by_duration = [row for row in tidied if row["nodes"] == nodes]
    length = value_with_most(
        [row for row in tidied if row["duration_us"]] or tidied, DURATION, NODES, length
    )
    by_size = [row for row in tidied if row["duration"] == length]
    drawn = {
        "lengths": plot_by_duration(by_duration, plotted.get(DURATION, ())),
        "sizes": plot_by_cluster_size(by_size, plotted.get(NODES, ())),
    }
    return {name: figure for name, figure in drawn.items() if figure is not None}


def plot_by_duration(rows: Sequence[Row], skipped: Collection[str] = ()) -> Plain | None:
    """Plot the metrics of the report's summary table by partition duration.

    Return None if there are fewer than two durations, or if no metric has a value.
    """
    return _every_measure(rows, DURATION, skipped)


def length_axis(rows: Sequence[Row]) -> Axis:
    """Return the axis of the partition durations in `rows`, in ascending order."""
    lengths = {row["duration"]: float(row["duration_us"]) for row in rows}
    tick_texts = {text: text if us else "no partition" for text, us in lengths.items()}
    ordered = sorted(lengths, key=lambda text: (lengths[text], text))
    values, seconds = (
        [tick_texts[text] for text in ordered],
        [lengths[text] / 1e6 for text in ordered],
    )
    return Axis("partition duration", values, lambda row: tick_texts[row["duration"]], seconds)


def plot_by_cluster_size(rows: Sequence[Row], skipped: Collection[str] = ()) -> Plain | None:
    """Plot the metrics of the report's summary table by cluster size.

    Return None if there are fewer than two sizes, or if no metric has a value.
    """
    return _every_measure(rows, NODES, skipped)


def _every_measure(rows: Sequence[Row], column: str, skipped: Collection[str]) -> Plain | None:
    if len({row[column] for row in rows}) < 2:
        return None
    measures = [each for each in select_measure_columns(rows) if each.column not in skipped]
    return plot_measures_vs_dimension(rows, column, measures)
