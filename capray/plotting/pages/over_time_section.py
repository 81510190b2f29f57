"""Put the figure over time into a page, with a menu that chooses the cluster size."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from html import escape

from capray.common.plain_data import Row
from capray.common.theme import format_count, make_units_nonbreaking
from capray.plotting.data.time_curves import TIME_TITLE, TimeCurves, build_stored_time_curves
from capray.plotting.figures.static.canvas import PAGE, render_responsive
from capray.plotting.figures.static.curves_svg import NARROW
from capray.plotting.figures.static.time_svg import draw_time_svg
from capray.plotting.pages.curves_html import DESKTOP
from capray.plotting.pages.html import embed_json, folded_notes
from capray.plotting.prose.time_caption import describe_time_curves


def time_figure_as_html(curves: TimeCurves, caption: str) -> str:
    """Return the drawing for desktops and for phones, with its caption."""
    drawn = render_responsive(
        lambda is_wide: draw_time_svg(curves, DESKTOP if is_wide else NARROW, PAGE)
    )
    text = escape(make_units_nonbreaking(caption))
    return f"<figure class=curves>{drawn}<figcaption class=hint>{text}</figcaption></figure>"


def with_size_menu(figures: Mapping[int, str]) -> str:
    """Show the first of the HTML figures by cluster size. The page's script swaps the others in."""
    first, *others = figures.values()
    shown = f"<div id=over-time>{first}</div>"
    if not others:
        return shown
    options = "".join(f"<option value={it:d}>{format_count(it, 'node')}</option>" for it in figures)
    menu = f"<select id=time-size autocomplete=off>{options}</select>"
    data = embed_json("time-sizes", figures)
    return f"<p class=menus><label>Cluster size {menu}</label></p>{shown}{data}"


def time_section(rows: Sequence[Row]) -> str:
    """Return a report's figure with its heading, or "" if no partitioned point has stored counts."""
    figures = {}
    for curves in build_stored_time_curves(rows):
        caption = describe_time_curves(curves)
        figure = time_figure_as_html(curves, " ".join([*caption.opening, *caption.caveats]))
        figures[curves.nodes] = figure + folded_notes(caption.conditions)
    return f"<h2>{TIME_TITLE}</h2>{with_size_menu(figures)}" if figures else ""
