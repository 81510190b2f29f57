"""Compute the curves figure: each metric of each configuration against each axis of a sweep.

The figure has one row of panels for each axis and one column for each metric. This module holds
its numbers, its caption and its CSV. `figures/interactive/curves_plot.py` draws the figure with
plotly, and `figures/static/curves_svg.py` draws it as SVG.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from typing import Any, NamedTuple

from capray.errors import invalid_value
from capray.measures.measure import current_name, definition_of
from capray.report.configuration_styles import (
    CORE_LABELS,
    assign_configuration_styles,
    select_initial_labels,
)
from capray.report.curve_axes import CurveAxis, Tick, find_curve_axes, line_label
from capray.report.figures.interactive.style import LineStyle
from capray.report.plot_series import Estimate, Row, best_estimate, merge_names_across_sizes
from capray.report.prose.curves_caption import describe_curves, describe_real_servers
from capray.report.summary_by_database import default_size_and_duration
from capray.text_files import format_csv

TITLE = "Availability and inconsistency during a network partition"
CSV_HEADER = ("axis", "value", "fixed", "configuration", "label", "metric", *Estimate._fields)


class Metric(NamedTuple):
    """A column of the results with its title and unit. Values are divided by `divisor` to draw."""

    column: str
    title: str
    unit: str
    how: str  # `share`, `us` or `count`, as in the metric's definition

    @property
    def divisor(self) -> float:
        """The factor between the stored unit and the unit of the axis."""
        return 1e6 if self.how == "us" else 1.0


AVAILABILITY = Metric("availability_during", "Availability", "% of all requests", "share")
STALE_READS = Metric("stale_share_ordered_during", "Stale reads", "% of successful reads", "share")
LOST_WRITE_TIME = Metric("lost_write_time_us", "Lost writes", "seconds of writes lost", "us")
LOST_WRITES = Metric("lost_writes_during", "Lost writes", "number of writes", "count")
METRIC_TITLES = {
    "failover_write_us": "Failover time for writes",
    "failover_read_us": "Failover time for reads",
    "gap_write_us": "Longest write outage",
    "gap_read_us": "Longest read outage",
    "convergence_us": "Time to converge",
    "no_leader_us": "Time without a leader",
}


class CurveLine(NamedTuple):
    """A configuration: its label, its display name, its style, and whether it is shown at first."""

    label: str
    name: str
    style: LineStyle
    is_shown: bool = True


class CurvePoint(NamedTuple):
    """The mean of a metric at one tick, with the trials that it was computed from."""

    tick: Tick
    estimate: Estimate
    trials: Sequence[Row]


class Panel(NamedTuple):
    """One metric against one axis. `points` holds the points of each line by its label."""

    axis: CurveAxis
    metric: Metric
    points: Mapping[str, Sequence[CurvePoint]]
    # Single trials on real servers. If a panel has these, its lines are drawn without markers.
    real_points: Mapping[str, Sequence[CurvePoint]] = {}


class Curves(NamedTuple):
    """The whole figure. `panels` has one row for each axis."""

    title: str
    lines: Sequence[CurveLine]
    panels: Sequence[Sequence[Panel]]
    caption: str

    @property
    def varies(self) -> bool:
        """Whether the figure has an axis with more than one value."""
        return any(len(row[0].axis.ticks) > 1 for row in self.panels)

    @property
    def printed_lines(self) -> list[CurveLine]:
        """The lines of a static figure, whose legend cannot switch further lines on.

        The built-in sweep is printed with its core configurations, and any other sweep in full.
        """
        has_core = set(CORE_LABELS) <= {line.label for line in self.lines}
        return [line for line in self.lines if line.is_shown or not has_core]


def default_metrics(rows: Sequence[Row]) -> list[Metric]:
    """Return availability, stale reads and lost writes.

    Lost writes are plotted in seconds of writes, because their count grows with the number of
    clients. Results that lack this column fall back to the count.
    """
    has_time = any(row.get(LOST_WRITE_TIME.column) is not None for row in rows)
    return [AVAILABILITY, STALE_READS, LOST_WRITE_TIME if has_time else LOST_WRITES]


def metric_for(column: str) -> Metric:
    """Return the title and the unit for any numeric column of the results."""
    for metric in (AVAILABILITY, STALE_READS, LOST_WRITE_TIME, LOST_WRITES):
        if metric.column == column:
            return metric
    definition = definition_of(column)
    how = "us" if column.endswith("_us") else "count" if definition is None else definition.how
    title = METRIC_TITLES.get(column, column.removesuffix("_us"))
    return Metric(column, title, {"us": "seconds", "share": "%"}.get(how, ""), how)


def require_metric(name: str, rows: Sequence[Row]) -> Metric:
    """Return the metric that a user named. Raise InputError if the rows have no numbers for it."""
    numeric = {key for row in rows for key, value in row.items() if isinstance(value, int | float)}
    if current_name(name) not in numeric:
        similar = get_close_matches(name, sorted(numeric), 4) or [AVAILABILITY.column]
        raise invalid_value("metrics", name, "a column with numbers, such as " + ", ".join(similar))
    return metric_for(current_name(name))


def build_curves(
    rows: Sequence[Row],
    manifest: Mapping[str, Any],
    metrics: Sequence[Metric] = (),
    title: str = TITLE,
    labels: Sequence[str] = (),
) -> Curves:
    """Compute the figure from normalized rows. A metric that no trial has gets no column.

    If `labels` is not empty, the figure has only these configurations and shows all of them.
    """
    lines, metrics = build_lines(rows), metrics or default_metrics(rows)
    if labels:
        lines = [line._replace(is_shown=True) for line in lines if line.label in labels]
        rows = [row for row in rows if line_label(row) in labels]
    axes = find_curve_axes(rows, default_size_and_duration(manifest, rows))
    columns = [[build_panel(axis, metric) for axis in axes] for metric in metrics]
    columns = [column for column in columns if any(panel.points for panel in column)]
    caption = describe_curves(axes, manifest, [metric.column for metric in metrics])
    return Curves(title, lines, list(zip(*columns)), caption)


def build_lines(rows: Sequence[Row]) -> list[CurveLine]:
    """Return the configurations of the rows, beginning with those that are shown at first."""
    policies: dict[str, str] = {}
    names: dict[str, dict[str, None]] = {}
    for row in rows:
        label = line_label(row)
        swept_values = row["label"].removeprefix(label)
        if row.get("name"):
            names.setdefault(label, {})[row["name"].removesuffix(swept_values)] = None
        policies[label] = str(row.get("policy", ""))
    styles, shown = assign_configuration_styles(policies), select_initial_labels(policies)
    return [
        CurveLine(
            label,
            merge_names_across_sizes([*names.get(label, [label])]),
            styles[label],
            label in shown,
        )
        for label in dict.fromkeys([*shown, *policies])
    ]


def build_panel(axis: CurveAxis, metric: Metric) -> Panel:
    """Average the metric over the seeds at every tick of every line."""
    points = {
        label: [
            CurvePoint(tick, estimate, trials)
            for tick, trials in sorted(ticks.items())
            if (estimate := best_estimate(trials, metric.column)) is not None
        ]
        for label, ticks in axis.trials.items()
    }
    return Panel(axis, metric, {label: line for label, line in points.items() if line})


def add_real_trials(curves: Curves, rows: Sequence[Row]) -> Curves:
    """Add each real trial as a point to the panels of a simulated result.

    A real trial is shown where the simulated result has the same label, size and duration.
    """

    def place_of(row: Row) -> tuple[Any, ...]:
        return row["label"], row["nodes"], row["duration"]

    def real_points(panel: Panel, simulated: Sequence[CurvePoint]) -> list[CurvePoint]:
        return [
            CurvePoint(point.tick, estimate, [row])
            for point in simulated
            for row in rows
            if place_of(row) == place_of(point.trials[0])
            and (estimate := best_estimate([row], panel.metric.column)) is not None
        ]

    def with_real_points(panel: Panel) -> Panel:
        points = {label: real_points(panel, line) for label, line in panel.points.items()}
        return panel._replace(real_points=points)

    of_lines = curves.caption.replace("The trials are simulated", "The lines are simulated")
    of_lines = of_lines.replace("Points are means", "The lines join means")
    caption = f"{of_lines} Each marker is one real trial. {describe_real_servers(rows)}"
    panels = [[with_real_points(panel) for panel in row] for row in curves.panels]
    return curves._replace(panels=panels, caption=caption)


def value_ticks_for(metric: Metric, estimates: Sequence[Estimate]) -> list[Tick]:
    """Return round ticks for a vertical axis that includes 0 and every confidence interval."""
    if metric.how == "share":
        return [Tick(percent / 100, f"{percent}%") for percent in range(0, 101, 25)]
    ends = [end for estimate in estimates for end in estimate[:3] if end is not None]
    lowest, highest = min([0, *ends]) / metric.divisor, max([0, *ends]) / metric.divisor
    if lowest == highest:
        return [Tick(0, "0"), Tick(1, "1")]
    power = 10.0 ** math.floor(math.log10((highest - lowest) / 5))
    step = next(power * size for size in (1, 2, 5, 10) if (highest - lowest) / power / size <= 5)
    steps = range(math.floor(lowest / step), math.ceil(highest / step) + 1)
    return [Tick(step * number, f"{step * number:,.10g}") for number in steps]


def axis_range(axis: CurveAxis) -> tuple[float, float]:
    """Return the ends of a horizontal axis, as logarithms if the axis has a log scale."""
    lowest, highest = axis.ticks[0].position, axis.ticks[-1].position
    if not axis.is_numeric:
        return lowest - 0.5, highest + 0.5
    if axis.is_log:
        lowest, highest = math.log10(lowest), math.log10(highest)
    margin = 0.06 * (highest - min(lowest, lowest if axis.is_log else 0)) or 1.0
    return (lowest - margin if axis.is_log or lowest < margin else 0.0), highest + margin


def axis_fraction(axis: CurveAxis, position: float) -> float:
    """Return where a position lies on the axis, from 0 at the left end to 1 at the right end."""
    left, right = axis_range(axis)
    return ((math.log10(position) if axis.is_log else position) - left) / (right - left)


def readable_ticks(axis: CurveAxis, width_px: float) -> list[Tick]:
    """Return the ticks whose texts do not overlap on an axis of this width.

    A linear axis that starts at zero also gets a tick at 0 if its text fits.
    """
    kept: list[Tick] = []
    free_until = math.inf
    starts_at_zero = not axis.is_log and not axis_range(axis)[0]
    for tick in reversed([Tick(0, "0"), *axis.ticks] if starts_at_zero else axis.ticks):
        centre, half = axis_fraction(axis, tick.position) * width_px, 3.8 * len(tick.text) + 2
        if centre + half <= free_until:
            kept.append(tick)
            free_until = centre - half
    return kept[::-1]


def curves_as_csv(curves: Curves) -> str:
    """Return one line for each point of the figure, with the metric in its stored unit."""
    table: list[tuple[object, ...]] = [CSV_HEADER]
    for panel in (panel for row in curves.panels for panel in row):
        fixed = "; ".join(panel.axis.fixed)
        for line in curves.lines:
            for point in panel.points.get(line.label, ()):
                place = (panel.axis.title, point.tick.text, fixed, line.name, line.label)
                table.append((*place, panel.metric.column, *point.estimate))
            for point in panel.real_points.get(line.label, ()):
                place = (panel.axis.title, point.tick.text, fixed, f"{line.name}, real", line.label)
                table.append((*place, panel.metric.column, *point.estimate))
    return format_csv(table)
