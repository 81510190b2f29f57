"""Put the curves figure into a page, with a legend of buttons and a caption."""

from __future__ import annotations

from html import escape

from capray.report.curves import CurveLine, Curves
from capray.report.figures.interactive.curves_plot import plot_curves_figure
from capray.report.figures.static.curves_svg import draw_line_sample
from capray.report.pages.html import embed_plot, page_text

HINT = " Click a name in the legend to show or hide its line, or a point to list its trials."


def curves_as_html(curves: Curves, hint: str = HINT) -> str:
    """Return the legend, the plot and the caption. `hint` follows the caption."""
    buttons = "".join(_legend_button(number, line) for number, line in enumerate(curves.lines))
    narrow = {"layout": plot_curves_figure(curves, narrow=True)["layout"]}
    return (
        f"<figure class=curves id=curves>{embed_plot('curves', plot_curves_figure(curves), narrow)}"
        f"<div class=legend role=group aria-label='Configurations to show'>{buttons}</div>"
        f"<figcaption class=hint>{escape(curves.caption + hint)}</figcaption></figure>"
    )


def curves_as_page(curves: Curves) -> str:
    """Return a page that contains only the figure and opens offline."""
    hint = " Click a name in the legend to show or hide its line."
    return page_text(curves.title, "", (), [curves_as_html(curves, hint)])


def line_sample_svg(line: CurveLine) -> str:
    """Return the picture of a line's style for a legend."""
    return f"<svg width=28 height=16 aria-hidden=true>{draw_line_sample(line.style, 0, 8)}</svg>"


def _legend_button(number: int, line: CurveLine) -> str:
    state = "true" if line.is_shown else "false"
    return (
        f"<button type=button data-line={number} aria-pressed={state}>"
        f"{line_sample_svg(line)}{escape(line.name)}</button>"
    )
