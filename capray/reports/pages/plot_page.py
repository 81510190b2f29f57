"""Write an experiment's main figure with its caption as a page that opens offline."""

from html import escape
from pathlib import Path
from typing import Any

from capray.common.atomic_write import clear_links, write_file
from capray.plotting.drawing.canvas import PAGE, render_responsive
from capray.reports.pages.curves_html import curves_as_page
from capray.reports.pages.figure_html import figure_as_html
from capray.reports.pages.html import Section, figure_page_text
from capray.summaries.curves.origin_notes import describe_other_origin, note_other_origin
from capray.summaries.curves.panels import Curves
from capray.sweep.results import Results

PLOT_PAGE = "plot.html"


def write_plot_page(
    directory: Path, figure: Any, title: str = "", caption: str = "", narrow: Any = None
) -> Path:
    """Write `plot.html` into a results directory, and return the page's path.

    Args:
        directory: The results directory.
        figure: A Plotly figure, `Curves`, or a drawing as SVG or HTML.
        title: The heading of the page, if the figure has no title.
        caption: Plain text that follows the figure's own caption or subtitle.
        narrow: The Plotly figure or the drawing that replaces `figure` on a phone.
    """
    results = Results(directory)
    shown = [results.manifest()] if results.manifest_path.exists() else []
    if isinstance(figure, Curves):
        figure = note_other_origin(figure, shown)
        caption = f"{figure.caption} {caption}".strip()
        page = curves_as_page(figure._replace(title=figure.title or title, caption=caption))
    else:
        if isinstance(figure, str):
            body = Section(_embed_drawing(figure, narrow))
        else:
            own_title, body = figure_as_html("alone", figure, narrow)
            title = own_title or title
        caption = f"{caption} {describe_other_origin(shown)}".strip()
        page = figure_page_text(title, body, f"<p class=caption>{escape(caption)}</p>")
    path = clear_links(directory, PLOT_PAGE)
    write_file("plot", path, page)
    return path


def _embed_drawing(wide: str, narrow: str | None) -> str:
    """Return the HTML that shows the drawing `wide`, or `narrow` on a phone if it is given.

    An SVG with fixed colours keeps a white background in dark mode.
    """
    has_fixed_colours = wide.startswith("<svg") and PAGE["ink"] not in wide
    body = render_responsive(lambda is_wide: wide if is_wide else narrow) if narrow else wide
    return f"<div class=light>{body}</div>" if has_fixed_colours else body
