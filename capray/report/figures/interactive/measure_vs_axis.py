"""Plot any metric against a swept parameter: partition duration, cluster size or a setting.

The figure has one line for each configuration, and a menu that selects the metric. Each point is a
mean over seeds with its 95% confidence interval. A point's `customdata` begins with its label,
cluster size and duration, which the report uses to list the trials when the point is clicked.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from itertools import cycle
from typing import Any, NamedTuple

from capray.plain_data import Row
from capray.report.configuration_styles import assign_configuration_styles, select_initial_labels
from capray.report.figures.interactive.style import (
    LineStyle,
    MenuChoice,
    add_choice_menu,
    assign_line_styles,
    escape_for_plotly,
    format_estimate,
    format_trial_count,
    legend_room,
    make_error_bars,
    page_layout,
    scatter,
    value_ticks,
)
from capray.report.pages.labels_and_captions import MeasureColumn
from capray.report.plot_series import (
    Estimate,
    SymlogScale,
    best_estimate,
    count_missing,
    history_only_column,
    names_by_label,
    result_by_label,
)
from capray.sweep.stats import MetricSummary

Plain = dict[str, Any]
HIGH, TOP = 380, 56  # pixels: the height of the plot, and the space above it for the menu


class Axis(NamedTuple):
    """A swept parameter: its title, its values in order, and a function that gives a row's value.

    `positions` places the values to scale. Without positions, the values are evenly spaced.
    """

    title: str
    values: Sequence[str]
    of: Callable[[Row], str]
    positions: Sequence[float] = ()

    @property
    def places(self) -> Sequence[float]:
        """The horizontal position of each value."""
        return self.positions or range(len(self.values))


class _Point(NamedTuple):
    """The trials of one line at one value of the axis. Censored trials leave it without a mean."""

    place: float
    value: str
    trials: Sequence[Row]
    estimate: Estimate | None
    missing: MetricSummary

    @property
    def note(self) -> str:
        """The censored trials, or else the trials in the mean if that omits some, such as `2/3`."""
        counts = self.missing
        is_whole = counts.trials == counts.total
        return "" if is_whole else f"{counts.censored or counts.trials}/{counts.total}"


def plot_measures_vs_axis(
    rows: Sequence[Row], axis: Axis, measures: Sequence[MeasureColumn]
) -> Plain | None:
    """Plot each configuration against `axis`, with a menu that selects one of the `measures`.

    Return None if none of the metrics has a value.
    """
    stores = names_by_label(rows)
    policies = {row["label"]: str(row.get("policy", "")) for row in rows}
    styles = assign_configuration_styles(policies)
    if results := result_by_label(rows):
        styles = assign_line_styles(list(stores), results)
    shown = select_initial_labels(stores)
    by_place: dict[tuple[str, str], list[Row]] = {}
    for row in rows:
        by_place.setdefault((row["label"], axis.of(row)), []).append(row)
    room = legend_room(list(stores.values()))
    layout = page_layout("", TOP + HIGH + 60 + room)
    data: list[Plain] = []
    choices = []
    for measure in measures:
        values, has_censored = _values(rows, measure), count_missing(rows, measure.column).censored
        if not values and not has_censored:
            continue
        scale = None if measure.how == "share" else SymlogScale.of_values(values, 4)
        vertical = {**layout["yaxis"], **_vertical(measure, scale, max(values, default=0))}
        never = vertical["range"][1] + 0.4  # the height of the points with censored trials
        if has_censored:
            vertical["tickvals"].append(never)
            vertical["ticktext"].append("never")
            vertical["range"][1] = never + 0.3
        lines = _lines(stores, styles, by_place, axis, measure, scale, never)
        trace_indices = range(len(data), len(data) + len(lines))
        choices.append(MenuChoice(measure.title, trace_indices, {"yaxis": vertical}))
        data += lines
    if not data:
        return None
    layout["margin"] = {"l": 70, "r": 24, "t": TOP, "b": 60 + room}
    layout["xaxis"] |= {
        "title": {"text": escape_for_plotly(axis.title), "standoff": 8},
        "tickvals": list(axis.places),
        "ticktext": _tick_texts(axis),
    }
    for trace, label in zip(data, cycle(styles)):
        trace["visible"] = True if label in shown else "legendonly"
    figure = add_choice_menu({"data": data, "layout": layout}, choices, 0)
    for menu in layout.get("updatemenus", ()):  # The menu takes the place of the title.
        menu |= {"x": 0, "xanchor": "left", "pad": {"b": 12}, "showactive": True}
    return figure


def _tick_texts(axis: Axis) -> list[str]:
    """Return the text of each tick, or "" for a tick that is too close to the previous text."""
    texts: list[str] = []
    least, previous = (axis.places[-1] - axis.places[0]) / 40, -math.inf
    for place, value in zip(axis.places, axis.values):
        texts.append(escape_for_plotly(value) if place - previous >= least else "")
        previous = place if texts[-1] else previous
    return texts


def _values(rows: Sequence[Row], measure: MeasureColumn) -> list[float]:
    """Return a metric's value in each trial, falling back to the metric's history-only variant."""
    columns = (measure.column, history_only_column(measure.column))
    known = (
        next((v for name in columns if (v := row.get(name)) is not None), None) for row in rows
    )
    return [float(value) for value in known if value is not None]


def _lines(
    stores: Mapping[str, str],
    styles: Mapping[str, LineStyle],
    by_place: Mapping[tuple[str, str], list[Row]],
    axis: Axis,
    measure: MeasureColumn,
    scale: SymlogScale | None,
    never: float,
) -> list[Plain]:
    """Return one plotly trace of the metric for each configuration.

    Fractions use a linear axis. Durations and counts use `scale`, a log scale that includes 0. A
    point with censored trials lies at the height `never`.
    """
    traces = []
    for label, style in styles.items():
        points = []
        for place, value in zip(axis.places, axis.values):
            trials = by_place.get((label, value), [])
            missing = count_missing(trials, measure.column)
            estimate = None if missing.censored else best_estimate(trials, measure.column)
            if estimate or missing.censored:
                points.append(_Point(place, value, trials, estimate, missing))
        name = escape_for_plotly(stores[label])
        line = scatter(
            [point.place for point in points],
            [(scale or float)(p.estimate.mean) if p.estimate else never for p in points],
            mode="lines+markers+text",
            text=[point.note for point in points],
            textposition="top center",
            textfont={"size": 10, "color": style.colour},
            name=name,
            line={"color": style.colour, "dash": style.dash, "width": 1.8},
            marker={"symbol": style.marker, "size": 8, "color": style.colour},
            error_y=make_error_bars([p.estimate for p in points], scale, None if scale else 1.0),
            customdata=[_point_details(point, measure) for point in points],
            hovertemplate=f"<b>{name}</b><br>{axis.title}: %{{customdata[3]}}<br>"
            f"{escape_for_plotly(measure.title)}: %{{customdata[4]}}<br>"
            "%{customdata[5]}<extra></extra>",
        )
        line["error_y"]["color"] = style.colour
        traces.append(line)
    return traces


def _point_details(point: _Point, measure: MeasureColumn) -> list[Any]:
    """Return a point's `customdata`: the grid coordinates of its trials, then its tooltip texts."""
    first = point.trials[0]
    place = [first.get("variant") or first["label"], first["nodes"], first["duration"], point.value]
    value = format_estimate(point.estimate, measure.how) if point.estimate else "no mean"
    return [*place, value, point.missing.note(measure.column) or format_trial_count(point.trials)]


def _vertical(measure: MeasureColumn, scale: SymlogScale | None, top: float) -> Plain:
    title = {"text": escape_for_plotly(measure.title), "standoff": 6}
    if scale is not None:
        return {"title": title, **value_ticks(scale, top, measure.how)}
    ticks = {"tickformat": ".0%", "tickvals": None, "ticktext": None}
    return {"title": title, "range": [-0.03, 1.05], **ticks}
