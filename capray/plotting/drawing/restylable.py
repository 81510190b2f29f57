"""Build Plotly figures whose look a user can change with a template or a colorway (colour list).

Settings in a figure's own layout would override any template. capray therefore stores its look as
the figure's template, which a user's template simply replaces.

Plotly assigns a colorway's colours trace by trace, which would give one line a different colour in
each panel. The traces therefore have explicit colours, and a callback reassigns those colours
whenever the colorway or the template changes.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Any

import plotly.graph_objects as go

from capray.plotting.drawing.canvas import text_width
from capray.plotting.drawing.font_scaling import follow_font_size
from capray.plotting.drawing.style import page_layout, wrap_for_plotly

LOOK = ("font", "paper_bgcolor", "plot_bgcolor", "hoverlabel", "xaxis", "yaxis")
TOP_LEGEND = {
    "orientation": "h",
    "traceorder": "normal",
    "x": 0,
    "y": 1,
    "yanchor": "top",
    "bgcolor": "rgba(0,0,0,0)",
}
TOOLBAR = 26  # pixels at the top of a figure, which Plotly's buttons cover


def layout_with_template(title: str, height: int) -> dict[str, Any]:
    """Return the common layout, with its colours, fonts and axis styles moved into a template."""
    layout = page_layout(title, height)
    look = {name: layout.pop(name) for name in LOOK}
    look["xaxis"] |= {"showgrid": False, "showline": True}
    return {**layout, "template": {"layout": look}}


def set_wrapped_title(layout: dict[str, Any], title: str, width: float) -> None:
    """Give a layout a title that fits `width` pixels, and add the room for it to the top margin."""
    text = wrap_for_plotly(title, width - 24, 9)
    room = TOOLBAR + (21 * text.count("<br>") + 22 if text else 0)
    layout["margin"]["t"] += room
    layout["height"] += room
    # Plotly anchors a title of several lines at its first baseline, and not at its top.
    top = 22 + (12 if "<br>" in text else 0)
    place = {"xref": "container", "pad": {"l": 12}, "y": 1 - top / layout["height"]}
    layout["title"] |= {"text": text, **place}


def legend_height(names: Sequence[str], width: float) -> int:
    """Estimate the height in pixels of a horizontal legend with these names and this width.

    If the names need several rows, all entries are as wide as the widest.
    """
    if not names:
        return 0
    widths = [45 + text_width(name, 12) for name in names]
    across = len(names) if sum(widths) < width - 10 else max(1, (width - 10) // max(widths))
    breaks = sum(wrap_for_plotly(name, width - 60).count("<br>") for name in names)
    return 10 + 19 * (math.ceil(len(names) / across) + breaks)


def make_panel_title(text: str, x: float, y: float, size: int = 14) -> dict[str, Any]:
    """Return a Plotly annotation that is centred above (x, y), in Plotly's `paper` coordinates.

    The annotation has no colour of its own, so it follows the template.
    """
    place = {"xref": "paper", "yref": "paper", "xanchor": "center", "yanchor": "bottom"}
    return {"x": x, "y": y, "text": text, "font": {"size": size}, "showarrow": False, **place}


def linear_range(lowest: float, highest: float) -> dict[str, Any]:
    """Return Plotly axis options that fix the range of a linear axis, but not that of a log axis.

    A plain `range` would be read as exponents if a user switched the axis to a log scale. A log
    axis ignores these options instead, provided that `lowest` is not positive.
    """
    return {"autorangeoptions": {"minallowed": lowest, "maxallowed": highest}}


def build_restylable_figure(plain: Mapping[str, Any]) -> go.Figure:
    """Build a Plotly figure whose lines are recoloured when a user sets a colorway or a template.

    `plain` is the figure as a dictionary. Each trace of a line needs a `line.color`. It also needs
    a `legendrank`, which is the line's position in the legend, counted from 1. Markers and error
    bars without a colour of their own take the line's colour. All texts follow the layout's font
    size.
    """
    figure = go.Figure(plain)
    assigned = {trace.legendrank: trace.line.color for trace in figure.data if trace.legendrank}

    def recolour(layout: go.Layout, *_: object) -> None:
        colorway = layout.colorway or layout.template.layout.colorway
        if not colorway:
            return
        # A trace that the user has added or recoloured keeps its colour.
        own = [
            trace
            for trace in figure.select_traces({"type": "scatter"})
            if trace.legendrank in assigned and trace.line.color == assigned[trace.legendrank]
        ]
        assigned.update({rank: colorway[(rank - 1) % len(colorway)] for rank in assigned})
        for trace in own:
            if trace.textfont.color == trace.line.color:  # The text is the arrow of a bound.
                trace.textfont.color = assigned[trace.legendrank]
            trace.line.color = assigned[trace.legendrank]

    figure.layout.on_change(recolour, "colorway", "template")
    follow_font_size(figure)
    return figure
