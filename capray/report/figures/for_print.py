"""The figures of a sweep on paper: the same as on its page, each with the numbers that it shows.

Decides: which figures there are, in which forms, and what stands in their tables.
May not know: how a figure becomes a file.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from capray.report.curves import Curves, build_curves, curves_as_csv
from capray.report.figures.interactive.sweep_figures import plot_sweep_figures
from capray.report.figures.static.by_duration import (
    draw_bound_panels,
    draw_duration_panels,
    tile_panels,
)
from capray.report.figures.static.canvas import render_svg_versions
from capray.report.figures.static.curves_svg import NARROW, draw_curves_svg
from capray.report.figures.static.headline_dots import draw_headline_dots
from capray.report.pages.labels_and_captions import CAPTIONS, SUMMARY
from capray.report.pages.sweep_page import add_display_names, variants_of
from capray.report.plot_series import (
    MEMBERS,
    Row,
    best_estimate,
    build_series,
    deadline_of,
    names_by_label,
    normalize_rows,
    sizes,
    sort_rows,
)
from capray.report.summary_by_database import (
    default_size_and_duration,
    durations_by_size,
    summarize_partition,
)
from capray.text_files import format_csv
from capray.theme import DARK, LIGHT

NARROW_PX = 500  # a figure that has less room takes its narrow form
HEAD = ("database", "label", "machines", "cut", "measure", "mean", "low", "high", "trials")
DOTS = tuple(  # what the dots stand for
    f"{measure}_during{side}{kind}"
    for side in ("", "_minority", "_majority")
    for measure, kinds in (
        ("availability", ("", "_write", "_read")),
        ("stale_share_ordered", ("",)),
    )
    for kind in kinds
)

KEYS = {
    "answered": "The lines show availability on the majority side (thick) and on the minority side "
    "(thin), stale reads (orange) and lost acknowledged writes (dashed), by partition duration.",
    "allowed": "The lines show the highest availability that any protocol could reach (pale) and "
    "the measured availability of reads (thin) and writes (dashed), by partition duration.",
}
COLUMNS = {name: one.columns for name, one in CAPTIONS.items()}


def build_print_figures(
    rows: Sequence[Row], manifest: Mapping[str, Any], width: int = 0
) -> tuple[dict[str, Any], dict[str, str]]:
    """The figures by name (plotly's, or SVG), and by the same names what they show as CSV. `width`:
    pixels that there are for each; without it the headline comes light and dark, wide and
    narrow."""
    deadline_us, names = deadline_of(manifest), variants_of(manifest)
    tidied = normalize_rows(add_display_names(sort_rows(rows, names), manifest))
    nodes, length = default_size_and_duration(manifest, tidied)
    cut = summarize_partition(tidied, nodes, length, deadline_us)
    looks = {
        name.removesuffix(".svg"): svg
        for name, svg in render_svg_versions(
            "headline", lambda *look: draw_headline_dots(cut, *look)
        ).items()
    }
    if width:  # a paper says the sentence in its caption
        looks = {"headline": draw_headline_dots(cut, width >= NARROW_PX, titled=False)}
    drawn: dict[str, Any] = plot_sweep_figures(tidied, deadline_us, names, width)
    lengths = durations_by_size(tidied)[nodes]
    cuts = [summarize_partition(tidied, nodes, one, deadline_us) for one in lengths]
    own = [row for row in tidied if row["nodes"] == nodes]
    for name, panels in (
        ("answered", draw_duration_panels(cuts, LIGHT) if len(cuts) > 1 else []),
        ("allowed", draw_bound_panels(own, lengths, LIGHT)),
    ):
        drawn |= {name: tile_panels(panels, KEYS[name])} if panels else {}
    at = [row for row in tidied if (row["nodes"], row["duration"]) == (nodes, length)]
    named = dict.fromkeys(name for row in at for name in row if MEMBERS.match(name))
    numbers = {"headline": as_csv(at, [*DOTS, *named])}
    for name in drawn:
        every = [column for _, column, _ in SUMMARY]
        columns = every if name in ("lengths", "sizes") else COLUMNS.get(name, DOTS)
        numbers[name] = as_csv(tidied, [one for one in columns if one != "linearizable"])
    curves = build_curves(tidied, manifest)
    if curves.panels:
        numbers["curves"] = curves_as_csv(curves)
        looks |= _curves_versions(curves, width)
    return {**looks, **drawn}, numbers


def _curves_versions(curves: Curves, width: int) -> dict[str, str]:
    """Return the curves for a paper's column of `width` pixels, or else light and dark."""
    if width:
        return {"curves": draw_curves_svg(curves, max(width, NARROW), titled=False)}
    return {"curves": draw_curves_svg(curves), "curves-dark": draw_curves_svg(curves, colours=DARK)}


def as_csv(rows: Sequence[Row], columns: Sequence[str]) -> str:
    """A line for each store, size, length of the cut and measure: its mean over seeds, its 95%
    interval, and how many trials that is."""
    table: list[Sequence[object]] = [HEAD]
    for nodes in sizes(rows):
        stores = names_by_label(row for row in rows if row["nodes"] == nodes)
        for label, name in stores.items():
            for point in build_series(rows, label, nodes):
                for column in columns:
                    if estimate := best_estimate(point.rows, column):
                        place = (name, label, nodes, point.duration, column)
                        table.append((*place, *estimate))
    return format_csv(table)
