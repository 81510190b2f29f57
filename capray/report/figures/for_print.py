"""The figures of a sweep on paper: the same as on its page, each with the numbers that it shows.

Decides: which figures there are, in which forms, and what stands in their tables.
May not know: how a figure becomes a file.
"""

from __future__ import annotations

import csv
from collections.abc import Mapping, Sequence
from io import StringIO
from typing import Any

from capray.report.figures.interactive.sweep_figures import figures
from capray.report.figures.static.by_duration import by_length, sheet, what_copies_allow
from capray.report.figures.static.canvas import four_looks
from capray.report.figures.static.headline_dots import draw_cut
from capray.report.pages.labels_and_captions import CAPTIONS, SUMMARY
from capray.report.pages.sweep_page import variants_of, with_names
from capray.report.partition_summary import cut_at, every_cut, opens_with
from capray.report.plot_series import (
    MEMBERS,
    Row,
    best_estimate,
    called,
    deadline_of,
    line,
    ordered,
    sizes,
    tidy,
)
from capray.theme import LIGHT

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
    "answered": "By the length of the cut: answered on the larger side (thick) and on the smaller "
    "side (thin); reads out of date (orange), confirmed writes lost (dashed).",
    "allowed": "By the length of the cut: the most that any protocol could answer (pale), reads "
    "answered (thin), writes answered (dashed).",
}
COLUMNS = {name: one.columns for name, one in CAPTIONS.items()}


def printed_figures(
    rows: Sequence[Row], manifest: Mapping[str, Any], width: int = 0
) -> tuple[dict[str, Any], dict[str, str]]:
    """The figures by name (plotly's, or SVG), and by the same names what they show as CSV. `width`:
    pixels that there are for each; without it the headline comes light and dark, wide and
    narrow."""
    deadline_us, names = deadline_of(manifest), variants_of(manifest)
    tidied = tidy(with_names(ordered(rows, names), manifest))
    nodes, length = opens_with(manifest, tidied)
    cut = cut_at(tidied, nodes, length, deadline_us)
    looks = {
        name.removesuffix(".svg"): svg
        for name, svg in four_looks("headline", lambda *look: draw_cut(cut, *look)).items()
    }
    if width:  # a paper says the sentence in its caption
        looks = {"headline": draw_cut(cut, width >= NARROW_PX, titled=False)}
    drawn: dict[str, Any] = figures(tidied, deadline_us, names, width)
    lengths = every_cut(tidied)[nodes]
    cuts = [cut_at(tidied, nodes, one, deadline_us) for one in lengths]
    own = [row for row in tidied if row["nodes"] == nodes]
    for name, panels in (
        ("answered", by_length(cuts, LIGHT) if len(cuts) > 1 else []),
        ("allowed", what_copies_allow(own, lengths, LIGHT)),
    ):
        drawn |= {name: sheet(panels, KEYS[name])} if panels else {}
    at = [row for row in tidied if (row["nodes"], row["duration"]) == (nodes, length)]
    named = dict.fromkeys(name for row in at for name in row if MEMBERS.match(name))
    numbers = {"headline": as_csv(at, [*DOTS, *named])}
    for name in drawn:
        every = [column for _, column, _ in SUMMARY]
        columns = every if name in ("lengths", "sizes") else COLUMNS.get(name, DOTS)
        numbers[name] = as_csv(tidied, [one for one in columns if one != "linearizable"])
    return {**looks, **drawn}, numbers


def as_csv(rows: Sequence[Row], columns: Sequence[str]) -> str:
    """A line for each store, size, length of the cut and measure: its mean over seeds, its 95%
    interval, and how many trials that is."""
    out = StringIO()
    table = csv.writer(out, lineterminator="\n")
    table.writerow(HEAD)
    for nodes in sizes(rows):
        stores = called(row for row in rows if row["nodes"] == nodes)
        for label, name in stores.items():
            for point in line(rows, label, nodes):
                for column in columns:
                    if estimate := best_estimate(point.rows, column):
                        place = (name, label, nodes, point.duration, column)
                        table.writerow((*place, *estimate))
    return out.getvalue()
