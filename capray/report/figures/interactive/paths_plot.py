"""Convert the plots of one metric against another to Plotly, at the places from `path_layout.py`.

A Plotly figure takes the width of its page. The plots therefore form one column, and their texts
are placed for a phone, which leaves them more room on a wider page.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Any

from capray.report.configuration_styles import GREY
from capray.report.figures.interactive.curves_plot import PHONE_WIDTH
from capray.report.figures.interactive.restylable import layout_with_template, make_panel_title
from capray.report.figures.interactive.style import (
    escape_for_plotly,
    hollow_marker,
    legend_room,
    make_line_shape,
    scatter,
    with_opacity,
)
from capray.report.figures.path_layout import (
    NAME_SIZE,
    NOTE_SIZE,
    ConfigurationPath,
    Coordinate,
    PathMarker,
    PathPlot,
    Scale,
    lay_out_plots,
)
from capray.report.figures.static.canvas import wrap_evenly
from capray.report.metric_paths import MetricPaths

PLOT_HEIGHT, ABOVE, BELOW = 310, 40, 56  # pixels: a plot area, its heading and its axis
LEFT, RIGHT, TOP = 72, 8, 70  # pixels around the plots
TITLE_LENGTH = 38  # The characters that fit on a phone, because Plotly does not wrap text.


def plot_metric_paths(paths: MetricPaths) -> dict[str, Any]:
    """Return the figure as plotly.js reads it."""
    plots = lay_out_plots(paths, PHONE_WIDTH - LEFT - RIGHT, PLOT_HEIGHT)
    height = len(plots) * (ABOVE + PLOT_HEIGHT + BELOW)
    below = legend_room([line.name for line in paths.printed_lines], PHONE_WIDTH)
    layout = layout_with_template(_wrap(paths.title), TOP + height + below)
    layout["title"] |= {"xref": "container", "pad": {"l": 8}, "y": 1 - 40 / layout["height"]}
    layout["legend"]["itemsizing"] = "constant"
    layout["margin"] = {"l": LEFT, "r": RIGHT, "t": TOP, "b": below}
    layout |= {"annotations": [], "shapes": []}
    data = []
    in_legend = set()
    for number, plot in enumerate(plots):
        suffix = str(number + 1) if number else ""
        x, y = f"x{suffix}", f"y{suffix}"
        top = 1 - number / len(plots) - ABOVE / height
        domain = [top - PLOT_HEIGHT / height, top]
        layout[f"xaxis{suffix}"] = _build_axis(plot.x) | {"anchor": y}
        layout[f"yaxis{suffix}"] = _build_axis(plot.y) | {"anchor": x, "domain": domain}
        layout["annotations"].append(make_panel_title(f"<b>{_wrap(plot.heading)}</b>", 0.5, top))
        axes = {"xref": x, "yref": y}
        _add_names(layout, plot, axes)
        layout["annotations"] += [text | axes for text in _annotate_durations(plot)]
        layout["shapes"] += _shade_bands(plot, x, y)
        for path in plot.paths:
            rank = paths.printed_lines.index(path.line) + 1
            for run in path.runs:
                legend = {"legendrank": rank, "showlegend": rank not in in_legend}
                data.append(_build_trace(path, run) | legend | {"xaxis": x, "yaxis": y})
                in_legend.add(rank)
    return {"data": data, "layout": layout}


def _wrap(text: str) -> str:
    return _join_lines(wrap_evenly(text, TITLE_LENGTH))


def _join_lines(lines: Sequence[str]) -> str:
    return "<br>".join(map(escape_for_plotly, lines))


def _on_axis(scale: Scale, value: float) -> float:
    """Return a value as Plotly expects it in a range or an annotation."""
    return math.log10(value) if scale.is_log else value


def _build_axis(scale: Scale) -> dict[str, Any]:
    return {
        "title": {"text": _wrap(scale.title), "standoff": 4, "font": {"size": 12}},
        "type": "log" if scale.is_log else "linear",
        "range": [_on_axis(scale, end) for end in scale.ends],
        "tickvals": [tick.position for tick in scale.labelled_ticks],
        "ticktext": [tick.text for tick in scale.labelled_ticks],
        "showgrid": True,
        "zeroline": False,
    }


def _shade_bands(plot: PathPlot, x: str, y: str) -> Iterator[dict[str, Any]]:
    look = {"fillcolor": with_opacity(GREY, 0.12), "line": {"width": 0}, "layer": "below"}
    bands = [(*band, *plot.y.ends) for band in plot.x.bands]
    bands += [(*plot.x.ends, *band) for band in plot.y.bands]
    for band in bands:
        edges = dict(zip(("x0", "x1", "y0", "y1"), band))
        yield {"type": "rect", "xref": x, "yref": y, **edges, **look}


def _add_names(layout: dict[str, Any], plot: PathPlot, axes: dict[str, str]) -> None:
    """Add each name with a line to its path. A name has coordinates, so it moves with the paths."""
    for path, lines, position in plot.names:
        end = path.markers[-1]
        anchor = plot.values_at(end.pixel[0] + position.dx, end.pixel[1] + position.dy)
        sides = {
            "xanchor": position.xanchor,
            "yanchor": position.yanchor,
            "align": position.xanchor,
        }
        layout["annotations"].append(_annotate(plot, *anchor, lines, NAME_SIZE) | sides | axes)
        line = {"color": GREY, "width": 0.8}
        layout["shapes"].append(
            make_line_shape((end.x.value, end.y.value), anchor, line, opacity=1, **axes)
        )


def _annotate(
    plot: PathPlot, x: float, y: float, lines: Sequence[str], size: int
) -> dict[str, Any]:
    place = {"x": _on_axis(plot.x, x), "y": _on_axis(plot.y, y)}
    return {**place, "text": _join_lines(lines), "font": {"size": size}, "showarrow": False}


def _annotate_durations(plot: PathPlot) -> Iterator[dict[str, Any]]:
    for marker, (x, y) in plot.durations:
        yield _annotate(plot, marker.x.value, marker.y.value, [marker.duration], NOTE_SIZE) | {
            "xshift": x - marker.pixel[0],
            "yshift": marker.pixel[1] - y,
            "opacity": 0.7,
        }


def _build_trace(path: ConfigurationPath, run: Sequence[PathMarker]) -> dict[str, Any]:
    sizes = [2.2 * marker.radius for marker in run]
    shape = path.line.style.marker
    symbols = [hollow_marker(shape) if marker.ring else shape for marker in run]
    outline = {"width": [1.4 if marker.ring else 0 for marker in run]}
    return scatter(
        [marker.x.value for marker in run],
        [marker.y.value for marker in run],
        name=escape_for_plotly(path.line.name),
        legendgroup=path.line.label,
        mode="lines+markers+text",
        text=[marker.growth_mark for marker in run],
        textposition="top center",
        line={"color": path.line.style.colour, "dash": path.line.style.dash, "width": 1.6},
        marker={"symbol": symbols, "size": sizes, "opacity": 1, "line": outline},
        error_x=_build_error_bars([marker.x for marker in run]),
        error_y=_build_error_bars([marker.y for marker in run]),
        hovertext=[_join_lines(marker.tooltip) for marker in run],
        hovertemplate="<b>%{fullData.name}</b><br>%{hovertext}<extra></extra>",
    )


def _build_error_bars(coordinates: Sequence[Coordinate]) -> dict[str, Any]:
    return {
        "array": [it.high - it.value for it in coordinates],
        "arrayminus": [it.value - it.low for it in coordinates],
        "thickness": 0.4,
        "width": 0,
    }
