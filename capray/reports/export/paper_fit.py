"""Fit exported figures into a column of a paper, and suggest a width for those that do not fit.

A figure's text keeps its size at every width, so that it stays legible. A narrow figure therefore
grows taller, or has no room for its labels.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any

import plotly.graph_objects as go

from capray.common.theme import LIGHT, join_names
from capray.errors import InputError
from capray.plotting.curves.curves_svg import LEAST_WIDTH, draw_curves_svg, fit_to_height
from capray.reports.export.files import PictureFormat, lay_out_picture
from capray.reports.export.svg_conversion import POINT, svg_size
from capray.reports.pages.figure_html import adapt_for_phone, split_off_title
from capray.summaries.curves.panels import Curves

TALLEST_PT = 650  # The height of the text on a page.
COLUMN_PT = 240  # The least width for a Plotly figure with a single panel.
REPORT_PT = 570  # The least width at which a report shows any Plotly figure.
WIDER_PT = (380, 504, REPORT_PT, 720)  # The widths to suggest. Two columns are 504 pt wide.
LEGEND_LETTERS = 30  # The characters that fit into a line of the legend in one column.


def draw_curves_for_paper(curves: Curves, width: int, colours: Mapping[str, str] = LIGHT) -> str:
    """Return the curves as SVG for a paper's column of `width` pixels.

    If the figure is too tall for a page, its panels are made shorter, provided that it then fits.
    """
    drawn_width = max(width, LEAST_WIDTH)
    svg = draw_curves_svg(curves, drawn_width, colours)
    if not fits_on_page(svg, width / POINT):
        with suppress(InputError):  # Even the lowest panels are too tall, which a note will say.
            lower = fit_to_height(curves, drawn_width, TALLEST_PT - 2, POINT * drawn_width / width)
            return draw_curves_svg(lower, drawn_width, colours)
    return svg


def adapt_for_paper(figure: Any, width_pt: float) -> Any:
    """Return a Plotly figure in its phone layout if `width_pt` is narrower than the HTML report.

    That layout lists the legend below the plot. An SVG is returned unchanged. So is a Plotly figure
    with several panels, a fixed width, annotations or long tick labels.
    """
    if isinstance(figure, str) or not 0 < width_pt < REPORT_PT or not _is_adaptable(figure):
        return figure
    plain, _, _ = split_off_title(figure)
    return go.Figure(plain | (adapt_for_phone(plain, LEGEND_LETTERS) or {}))


def _is_adaptable(figure: go.Figure) -> bool:
    """Return whether a Plotly figure can be made narrower without its labels colliding.

    It must have a single panel, no fixed width, no annotations and only short tick labels.
    """
    layout = figure.layout
    is_crowded = sum(_label_lengths(figure, "x")) > 36
    has_row_names = max(_label_lengths(figure, "y"), default=0) > 8
    has_labels = bool(layout.annotations) or is_crowded or has_row_names
    return not (has_labels or "xaxis2" in layout or layout.width)


def _label_lengths(figure: go.Figure, axis: str) -> list[int]:
    """Return the number of characters of each tick label or category on the axis `x` or `y`."""
    texts = figure.layout[f"{axis}axis"].ticktext
    if texts is None:
        columns = (trace[axis] for trace in figure.data if axis in trace)
        texts = {
            it for own in columns if isinstance(own, tuple) for it in own if isinstance(it, str)
        }
    return [len(str(text)) for text in texts]


def fits_on_page(figure: Any, width_pt: float) -> bool:
    """Return whether a figure has room for its labels at this width, and is not too tall."""
    if not 0 < width_pt <= WIDER_PT[-1]:  # Such a figure is meant for a screen or a poster.
        return True
    if isinstance(figure, str):
        width, height = svg_size(figure)
        return width_pt * height / width <= TALLEST_PT
    if width_pt < (COLUMN_PT if _is_adaptable(figure) else REPORT_PT):
        return False
    layout = lay_out_picture(figure, PictureFormat(width_pt))["layout"]
    return bool(layout["height"] <= TALLEST_PT * POINT)


def describe_needed_widths(
    figures: Mapping[str, Any], width_pt: float, redraw: Callable[[float], Mapping[str, Any]]
) -> Iterator[str]:
    """Yield notes that suggest a larger width for the figures that do not fit at `width_pt`.

    `redraw` is called with each width to try, and returns all figures at that width.
    """
    names = [name for name, figure in figures.items() if not fits_on_page(figure, width_pt)]
    for wider in WIDER_PT:
        if not names or wider <= width_pt:
            continue
        redrawn = redraw(wider)
        if fitting := [name for name in names if fits_on_page(redrawn[name], wider)]:
            names = [name for name in names if name not in fitting]
            yield (
                f"use a width of {wider} pt for {join_names(fitting)}, because at {width_pt:g} pt "
                f"the labels do not fit or the height exceeds {TALLEST_PT} pt"
            )
    if names:
        yield (
            f"the height of {join_names(names)} exceeds {TALLEST_PT} pt even at a width of "
            f"{WIDER_PT[-1]} pt, so plot fewer configurations or metrics"
        )
