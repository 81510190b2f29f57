"""Draw the curves figure with plotly.

The figure is built as plain dictionaries, because validating it with `plotly.graph_objects` would
delay the preview of a running sweep. It has no legend of its own. The page provides a legend that
works with the keyboard and finds a configuration's traces by their `legendgroup`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from capray.report.curves import CurveLine, Curves, Panel, axis_range, readable_ticks
from capray.report.figures.interactive.style import (
    INK,
    escape_for_plotly,
    format_estimate_briefly,
    format_trial_coverage,
    make_annotation,
    make_error_bars,
    page_layout,
    scatter,
)

PLOT_HEIGHT, ABOVE, BELOW = 165, 28, 48  # pixels: a plot area, its title and its axis
DESKTOP_WIDTH, PHONE_WIDTH = 780, 366  # pixels: the least width that each layout is used at
LEFT = 62  # pixels for the ticks and the title of a vertical axis


def plot_curves_figure(curves: Curves, narrow: bool = False) -> dict[str, Any]:
    """Return the figure as plotly.js reads it. With `narrow`, the panels form a single column."""
    panels = [panel for row in curves.panels for panel in row]
    across, width = (1, PHONE_WIDTH) if narrow else (len(curves.panels[0]), DESKTOP_WIDTH)
    plot_height = PLOT_HEIGHT if narrow or len(curves.panels) > 1 else 2 * PLOT_HEIGHT
    row_height = ABOVE + plot_height + BELOW
    height = row_height * len(panels) // across
    layout = page_layout("", height, legend=False)
    common = layout.pop("xaxis") | {"automargin": False, "showline": True, "fixedrange": True}
    layout |= {"margin": {"l": LEFT, "r": 8, "t": 0, "b": 0}, "annotations": []}
    layout["paper_bgcolor"] = layout["plot_bgcolor"] = "rgba(0,0,0,0)"  # The page may be dark.
    gap = (LEFT + 10) / (width - LEFT)
    cell = (1 + gap) / across
    data = []
    for number, panel in enumerate(panels):
        row, column = divmod(number, across)
        suffix = str(number + 1) if number else ""
        left, right = column * cell, min(1.0, (column + 1) * cell - gap)
        top = 1 - (row * row_height + ABOVE) / height
        layout[f"xaxis{suffix}"] = {
            **common,
            **_horizontal_axis(panel, (right - left) * (width - LEFT)),
            "domain": [left, right],
            "anchor": f"y{suffix}",
        }
        layout[f"yaxis{suffix}"] = {
            **common,
            **_vertical_axis(panel),
            "domain": [top - plot_height / height, top],
            "anchor": f"x{suffix}",
        }
        title = f"<b>{escape_for_plotly(panel.metric.title)}</b>"
        place = {"xref": "paper", "yref": "paper", "xanchor": "center", "yanchor": "bottom"}
        layout["annotations"] += [make_annotation((left + right) / 2, top, title, 14, INK, **place)]
        data += _traces(panel, curves.lines, suffix)
    return {"data": data, "layout": layout}


def _horizontal_axis(panel: Panel, width_px: float) -> dict[str, Any]:
    ticks, title = readable_ticks(panel.axis, width_px), panel.axis.full_title
    if 6.4 * len(title) > width_px + LEFT:  # The caption names the fixed values too.
        title = panel.axis.title + (", log scale" if panel.axis.is_log else "")
    return {
        "title": _axis_title(title),
        "type": "log" if panel.axis.is_log else "linear",
        "range": axis_range(panel.axis),
        "tickvals": [tick.position for tick in ticks],
        "ticktext": [escape_for_plotly(tick.text) for tick in ticks],
        "tickangle": 0,
        "showgrid": False,
    }


def _vertical_axis(panel: Panel) -> dict[str, Any]:
    """Fractions always span 0 to 100%. Other axes follow the lines that are switched on."""
    title = _axis_title(panel.metric.unit)
    if panel.metric.how == "share":
        return {"title": title, "range": [-0.05, 1.05], "tickformat": ".0%", "dtick": 0.25}
    return {"title": title, "autorangeoptions": {"include": [0, 1 / panel.metric.divisor]}}


def _axis_title(text: str) -> dict[str, Any]:
    return {"text": escape_for_plotly(text), "standoff": 4, "font": {"size": 12}}


def _traces(panel: Panel, lines: Sequence[CurveLine], suffix: str) -> list[dict[str, Any]]:
    """Return a plotly trace for each line that has points in `panel`.

    The page uses a point's `customdata` to list its trials when the point is clicked.
    """
    traces, metric = [], panel.metric
    for number, line in enumerate(lines):
        if not (points := panel.points.get(line.label)):
            continue
        colour, marker, dash = line.style
        bars = make_error_bars([point.estimate for point in points], lambda y: y / metric.divisor)
        details = [
            [
                *(point.trials[0][column] for column in ("label", "nodes", "duration")),
                escape_for_plotly(line.name),
                escape_for_plotly(f"{panel.axis.title}: {point.tick.text}"),
                escape_for_plotly(
                    f"{metric.title}: {format_estimate_briefly(point.estimate, metric.how)}"
                ),
                format_trial_coverage(point.estimate, point.trials),
            ]
            for point in points
        ]
        trace = scatter(
            [point.tick.position for point in points],
            [point.estimate.mean / metric.divisor for point in points],
            xaxis=f"x{suffix}",
            yaxis=f"y{suffix}",
            mode="lines+markers",
            name=escape_for_plotly(line.name),
            legendgroup=str(number),
            visible=line.is_shown,
            line={"color": colour, "dash": dash, "width": 2},
            marker={"symbol": marker, "size": 8, "color": colour},
            error_y={**bars, "color": colour},
            customdata=details,
            hovertemplate="<b>%{customdata[3]}</b><br>%{customdata[4]}<br>%{customdata[5]}<br>"
            "%{customdata[6]}<extra></extra>",
        )
        traces.append(trace)
    return traces
