"""Put the curves figure into a page, in a version for desktops and a version for phones."""

from html import escape

from capray.common.theme import make_units_nonbreaking
from capray.plotting.curves.curves_svg import NARROW, draw_curves_svg
from capray.plotting.curves.plotly_sheet import Plain, plot_curves_as_drawn
from capray.plotting.drawing.canvas import PAGE, render_responsive
from capray.reports.pages.html import (
    Section,
    embed_plot,
    figure_page_text,
    folded_notes,
    join_sections,
)
from capray.reports.pages.plotted_values import fold_curve_values
from capray.summaries.curves.metric_paths import MetricPaths
from capray.summaries.curves.panels import Curves

HINT = " Click a point to list its trials."
DESKTOP = 1040  # pixels
OWN_PAGE = 830  # With this width, the text stays legible in a window of half a screen.


def curves_as_html(curves: Curves, anchor: str = "curves") -> str:
    """Return HTML with the curves as an SVG figure, followed by their caption."""
    hint = "" if isinstance(curves, MetricPaths) else HINT  # A path's markers only have tooltips.
    return with_caption(_draw(curves, DESKTOP), curves.caption + hint, anchor).html


def _draw(curves: Curves, width: int) -> str:
    return render_responsive(
        lambda is_wide: draw_curves_svg(curves, width if is_wide else NARROW, PAGE, titled=False)
    )


def with_caption(drawn: Section | str, text: str, anchor: str = "curves") -> Section:
    """Return a figure above its caption, with the ID `anchor`."""
    caption = f"<figcaption class=hint>{escape(make_units_nonbreaking(text))}</figcaption>"
    return join_sections(f"<figure class=curves id={anchor}>", drawn, caption, "</figure>")


def curves_in_report(curves: Curves, anchor: str = "curves") -> str:
    """Return the figure with a short caption, and the rest of its caption as folded notes."""
    figure = curves_as_html(curves._replace(caption=curves.caption_in_report), anchor)
    return figure + folded_notes(curves.folded_notes)


def curves_as_page(curves: Curves) -> str:
    """Return an offline page with the Plotly figure."""
    plot = plot_curves_as_drawn(curves._replace(title=""))
    forms = plot_or_drawing("curves", plot, _draw(curves, OWN_PAGE))
    return figure_page_text(
        curves.title, with_caption(forms, curves.caption), fold_curve_values(curves)
    )


def plot_or_drawing(name: str, plot: Plain, drawn: str) -> Section:
    """Return a figure in two forms: the interactive `plot` and the static SVG `drawn`.

    The page shows the SVG in a narrow browser window or without JavaScript.
    """
    still = f"<div class=still>{drawn}</div>"
    return join_sections("<div class=interactive>", embed_plot(name, plot), "</div>", still)
