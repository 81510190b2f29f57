"""Put the figure of availability and stale reads over time into a page, with a menu of sizes."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.plotting.curves.curves_svg import NARROW
from capray.plotting.drawing.canvas import PAGE, render_responsive
from capray.plotting.over_time.time_plotly import plot_time_curves
from capray.plotting.over_time.time_svg import draw_time_svg
from capray.reports.pages.curves_html import DESKTOP, OWN_PAGE, plot_or_drawing, with_caption
from capray.reports.pages.html import Section, folded_notes, join_sections
from capray.reports.pages.plotted_values import fold_time_values
from capray.summaries.over_time.time_caption import describe_time_curves
from capray.summaries.over_time.time_curves import TIME_TITLE, TimeCurves, build_stored_time_curves

ANCHOR = "time-curves"


def time_plot_as_html(curves: TimeCurves, caption: str) -> Section:
    """Return the Plotly figure with its caption, for a page of its own."""
    plot = plot_time_curves(curves)
    forms = plot_or_drawing(f"time-{curves.nodes:d}", plot, _draw(curves, OWN_PAGE))
    return join_sections(with_caption(forms, caption, ANCHOR), fold_time_values(curves))


def _draw(curves: TimeCurves, width: int) -> str:
    return render_responsive(
        lambda is_wide: draw_time_svg(curves, width if is_wide else NARROW, PAGE)
    )


def with_size_menu(figures: Mapping[int, Section]) -> Section:
    """Return a section that shows one of `figures`, with a menu that chooses the cluster size.

    `figures` maps each size to a figure, and the first is shown initially. A single figure
    gets no menu.
    """
    first, *others = figures.values()
    shown = join_sections("<div id=over-time>", first, "</div>")
    if not others:
        return shown
    options = "".join(f"<option value={it:d}>{format_count(it, 'node')}</option>" for it in figures)
    menu = f"<select id=time-size>{options}</select>"
    body = f"<p class=menus><label>Cluster size {menu}</label></p>{shown.html}"
    choices = {nodes: figure.html for nodes, figure in figures.items()}
    return replace(join_sections(*figures.values()), html=body).with_data({"time-sizes": choices})


def time_section(rows: Sequence[Row]) -> Section:
    """Return the report's figure over time with its heading.

    It is empty if no trial with a partition stored its request counts over time.
    """
    figures = {}
    for curves in build_stored_time_curves(rows):
        caption = describe_time_curves(curves)
        figure = with_caption(_draw(curves, DESKTOP), caption.brief, ANCHOR)
        figures[curves.nodes] = join_sections(
            figure, folded_notes(caption.conditions), fold_time_values(curves)
        )
    return (
        join_sections(f"<h2>{TIME_TITLE}</h2>", with_size_menu(figures)) if figures else Section()
    )
