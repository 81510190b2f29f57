"""A figure of plotly's under its title: the page says it, in lines that fit any window.

Decides: what stands in a figure and what beside it, and how it looks on a telephone.
May not know: what is drawn.
"""

from __future__ import annotations

import html
import re
from collections.abc import Mapping, Sequence
from textwrap import wrap
from typing import Any

from capray.report.figures.interactive.style import legend_room
from capray.report.figures.static.canvas import wrap_evenly
from capray.report.pages.html import embed_plot, figure_to_dict, height_of, page_text

TITLE, LINE = 52, 44  # pixels that a title of two lines takes, and a legend of one
WHOLE = 900  # a higher figure is not seen whole
PHONE = 360


def figure_to_standalone_html(figure: Any, narrow: Any = None) -> str:
    """A figure as a page of its own that opens offline, on a telephone too."""
    title, drawn = figure_as_html("alone", figure, narrow)
    return page_text(title or "A figure", "", (), [drawn])


def figure_as_html(name: str, figure: Any, narrow: Any = None) -> tuple[str, str]:
    """A figure's title, which a heading says, and the figure in its box, with what stood below its
    title as a caption. `narrow`: what stands in its place on a telephone."""
    made, title, subtitle = split_off_title(figure)
    other = adapt_for_phone(made) if narrow is None else split_off_title(narrow, PHONE)[0]
    drawn = embed_plot(name, made, other, made["layout"].get("width", 0))
    return title, f"{drawn}<p class=caption>{html.escape(subtitle)}</p>"


def adapt_for_phone(made: Mapping[str, Any]) -> dict[str, Any] | None:
    """What a telephone changes of a figure without its title: the legend stands below the plot, an
    entry a line, in lines that fit. None for one of several panels, which scrolls."""
    layout = made["layout"]
    if "xaxis2" in layout or layout.get("width"):
        return None
    data = [
        {**trace, "name": _in_lines(trace["name"], 40)} if trace.get("name") else trace
        for trace in made["data"]
    ]
    x, y, margin = layout.get("xaxis", {}), layout.get("yaxis", {}), layout["margin"]
    below = wrap_evenly((x.get("title") or {}).get("text") or " ", 24)
    entries = _legend_lines(data) if layout.get("showlegend") is not False else 0
    room = 60 + 20 * entries + 17 * (len(below or "-") - 1)
    high, left = layout["height"] - margin["t"] - margin.get("b", 80), 50
    top = margin["t"] if "updatemenus" in layout else min(margin["t"], 36)  # no legend is there
    if y.get("scaleanchor"):  # a drawing without axes
        high, left = min(high, 300), 8
    # which side a machine stands on goes below its name
    ticks = [str(text).replace(" <span", "<br><span") for text in y.get("ticktext") or ()]
    place = {"x": 0, "xanchor": "left", "xref": "paper", "y": 0, "yanchor": "bottom"}
    changed = {
        "xaxis": {**x, "title": {"text": "<br>".join(below)}},
        "yaxis": {**y, "ticktext": [_in_lines(text, 20) for text in ticks]} if ticks else y,
        "margin": {**margin, "l": left, "r": 8, "t": top, "b": room},
        "legend": {**layout.get("legend", {}), **place, "yref": "container", "orientation": "v"},
        "height": top + high + room,
    }
    drawn: dict[str, Any] = {"layout": {**layout, **changed}}
    return drawn if data == made["data"] else {**drawn, "data": data}


def _in_lines(text: str, most: int) -> str:
    """A name in lines of so many letters, unless it has lines of its own."""
    return text if "<br>" in text else "<br>".join(wrap(text, most))


def _legend_lines(data: Sequence[Mapping[str, Any]]) -> int:
    """The lines of a legend with an entry a line; what is hidden or empty has none."""
    return sum(
        1 + str(trace.get("name", "")).count("<br>")
        for trace in data
        if False not in (trace.get("showlegend"), trace.get("visible")) and len(trace.get("x", "-"))
    )


def split_off_title(figure: Any, wide: int = 1000) -> tuple[dict[str, Any], str, str]:
    """A figure as plotly.js reads it, without its title and the room for that. A legend of one
    line, or of a figure that no window shows whole, stands above the plot, where it is seen before
    the marks. Then both lines of the title, as plain text."""
    made = figure_to_dict(figure)
    layout, high = dict(made["layout"]), height_of(made)
    text = str(layout.pop("title", {}).get("text") or "")
    title, _, subtitle = ("", "", text) if text.startswith("<span") else text.partition("<br>")
    names = [
        str(trace["name"])
        for trace in made["data"]
        if trace.get("name") and trace.get("showlegend") is not False
    ]
    room, legend = legend_room(names, wide), layout.get("legend", {})
    below = legend.get("orientation") == "h" and layout.get("showlegend") is not False
    above = below and (room <= LINE or high > WHOLE)
    top = layout.get("margin", {}).get("t")
    titled = (TITLE + 16 * subtitle.count("<br>")) * bool(text)
    saved = min(titled, top or 0) - room * above
    layout["margin"] = {**layout.get("margin", {}), "t": (80 if top is None else top) - saved}
    layout["height"] = high - saved
    if above:
        layout["legend"] = {**legend, "y": 1, "yanchor": "top"}
    return {**made, "layout": layout}, strip_markup(title), strip_markup(subtitle)


def strip_markup(text: str) -> str:
    """The text of a figure's title without its marks, its lines apart."""
    text = re.sub("(?<=[^;:,])<br>", "; ", text)
    return " ".join(html.unescape(re.sub("<[^>]+>", " ", text)).split())
