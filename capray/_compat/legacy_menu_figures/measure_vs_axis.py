"""Plot any metric against one dimension of a sweep, with a menu that selects the metric.

The points and their traces are those of the curves figure. A point's `customdata` holds its label,
cluster size and duration.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from capray._compat.legacy_menu_figures.menus import MenuChoice, add_choice_menu
from capray._compat.legacy_menu_figures.row_lookups import result_by_label
from capray.common.plain_data import Row
from capray.plotting.curves.axes import CurveAxis, Tick, line_label
from capray.plotting.curves.curves_plotly import (
    horizontal_axis,
    line_traces,
    separate_notes,
    vertical_axis,
)
from capray.plotting.curves.curves_svg import shared_value_ticks
from capray.plotting.curves.layout.category_labels import extra_label_height
from capray.plotting.curves.panels import (
    CurveLine,
    Metric,
    Panel,
    build_lines,
    build_panel,
    in_fitting_unit,
    metric_for,
)
from capray.plotting.drawing.configuration_styles import (
    CORE_LABELS,
    assign_configuration_styles,
)
from capray.plotting.drawing.style import (
    assign_line_styles,
    escape_for_plotly,
    page_layout,
)
from capray.plotting.pages.report_sections.labels_and_captions import MeasureColumn
from capray.plotting.points.curve_dimensions import find_dimensions
from capray.plotting.points.plot_series import names_by_label

Plain = dict[str, Any]
HIGH, TOP = 380, 56  # pixels: the height of the plot, and the space above it for the menu
NARROWEST = 300  # pixels: the width of the plot on a phone, at which the ticks must still fit
LEGEND_WIDTH = 640  # pixels: the width of the plot in a small window, where the legend is tallest
MOST_SHOWN = 6  # lines that a panel opens with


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


def plot_measures_vs_dimension(
    rows: Sequence[Row], name: str, measures: Sequence[MeasureColumn]
) -> Plain | None:
    """Plot the `measures` against the dimension `name`, such as `nodes` or a swept setting.

    There is a line for each combination of a configuration and the other dimensions that vary, and
    the title of the axis names the rest. Return None if none of the metrics has a value.
    """
    dimensions = find_dimensions(rows)
    across = next(dimension for dimension in dimensions if dimension.name == name)
    placed = [(row, tick) for row in rows if (tick := across.tick_of(row))]
    others = [dimension for dimension in dimensions if dimension is not across]
    phrases = [[it.phrases[t] for it in others if (t := it.tick_of(row))] for row, _ in placed]
    fixed = tuple(text for text in phrases[0] if all(text in own for own in phrases))
    names = {line.label: line.name for line in build_lines(rows)}
    trials: dict[str, dict[Tick, list[Row]]] = {}
    examples = {}
    for (row, tick), own in zip(placed, phrases):
        varied = ", ".join(text for text in own if text not in fixed)
        suffix = f" ({varied})" if varied else ""
        label = line_label(row) + suffix
        trials.setdefault(label, {}).setdefault(tick, []).append(row)
        if label not in examples:
            examples[label] = row | {"label": label, "name": names[line_label(row)] + suffix}
    is_log = across.needs_log_scale({tick for _, tick in placed})
    axis = CurveAxis(name, across.title, fixed, is_log, trials, bool(across.log_from))
    return _plot_with_menu(axis, _styled_lines(list(examples.values())), measures)


def plot_measures_vs_axis(
    rows: Sequence[Row], axis: Axis, measures: Sequence[MeasureColumn]
) -> Plain | None:
    """Plot each configuration against `axis`, with a menu that selects one of the `measures`.

    Return None if none of the metrics has a value.
    """
    ticks = {value: Tick(place, value) for place, value in zip(axis.places, axis.values)}
    trials: dict[str, dict[Tick, list[Row]]] = {}
    for row in rows:
        if tick := ticks.get(axis.of(row)):
            trials.setdefault(row["label"], {}).setdefault(tick, []).append(row)
    curve_axis = CurveAxis(axis.title, axis.title, (), False, trials, bool(axis.positions))
    return _plot_with_menu(curve_axis, _styled_lines(rows), measures)


def _styled_lines(rows: Sequence[Row]) -> list[CurveLine]:
    """Return a line for each label. If there are many lines, only some are shown at first."""
    names = names_by_label(rows)
    if results := result_by_label(rows):
        styles = assign_line_styles(list(names), results)
    else:
        styles = assign_configuration_styles({it["label"]: it.get("policy", "") for it in rows})
    shown = select_initial_labels(names)
    return [CurveLine(label, names[label], styles[label], label in shown) for label in styles]


def select_initial_labels(labels: Iterable[str]) -> list[str]:
    """Return the labels of up to `MOST_SHOWN` lines that are visible when a figure opens.

    The labels in `CORE_LABELS` come first, and the others follow in their original order.
    """
    return sorted(labels, key=lambda label: label not in CORE_LABELS)[:MOST_SHOWN]


def grouped_legend_room(names: Sequence[str], width: int) -> int:
    """Estimate the height in pixels of a horizontal legend in which each name has its own group.

    Plotly wraps such entries like words, instead of arranging them in columns of equal width.
    """
    rows, free = 0, 0
    for name in names:
        entry = len(name) * 7 + 40
        if entry > free:
            rows, free = rows + 1, width
        free -= entry
    return 24 + 20 * rows


def _plot_with_menu(
    axis: CurveAxis, lines: Sequence[CurveLine], measures: Sequence[MeasureColumn]
) -> Plain | None:
    room = grouped_legend_room([line.name for line in lines], LEGEND_WIDTH)
    room += extra_label_height(axis, NARROWEST)
    # Plotly makes a legend scroll if it takes more than half of the figure's height.
    layout = page_layout("", max(TOP + HIGH + 60, room) + room)
    layout["legend"]["tracegroupgap"] = 0
    data: list[Plain] = []
    choices = []
    for title, column, how in measures:
        metric = Metric(column, title, metric_for(column).unit, how)
        [panel] = in_fitting_unit([build_panel(axis, metric)])
        if panel.points or panel.censored:
            traces, vertical = _draw_panel(panel, lines)
            indices = range(len(data), len(data) + len(traces))
            choices.append(MenuChoice(title, indices, {"yaxis": {**layout["yaxis"], **vertical}}))
            data += traces
    if not data:
        return None
    layout["margin"] = {"l": 70, "r": 24, "t": TOP, "b": 60 + room}
    layout["xaxis"] |= horizontal_axis(axis, NARROWEST)
    layout["xaxis"]["title"] = {"text": escape_for_plotly(axis.full_title), "standoff": 8}
    figure = add_choice_menu({"data": data, "layout": layout}, choices, 0)
    for menu in layout.get("updatemenus", ()):  # The menu takes the place of the title.
        menu |= {"x": 0, "xanchor": "left", "pad": {"b": 12}, "showactive": True}
    return figure


def _draw_panel(panel: Panel, lines: Sequence[CurveLine]) -> tuple[list[Plain], Mapping[str, Any]]:
    """Return the traces of one metric and their vertical axis."""
    metric, ticks = panel.metric, shared_value_ticks([panel], lines)
    traces = [
        {**trace, "showlegend": not number, "visible": line.is_shown or "legendonly"}
        for line in lines
        if panel.has(line.label)
        for number, trace in enumerate(line_traces(panel, line, ticks))
    ]
    shown = [trace for trace in traces if trace["visible"] is True]
    separate_notes(shown, panel, ticks, 2 * NARROWEST, HIGH)
    title = metric.title[0].upper() + metric.title[1:]
    if metric.unit and metric.unit not in metric.title:
        title += f" ({metric.unit})"
    return traces, {
        **vertical_axis(panel, ticks),
        "title": {"text": escape_for_plotly(title), "standoff": 6},
    }
