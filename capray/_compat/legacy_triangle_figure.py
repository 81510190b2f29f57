"""The CAP triangle of released versions, for programs that still draw it.

A policy's position comes from three fractions, measured in partitions that outlast the clients'
timeout (after Gilbert and Lynch 2002). C is the fraction of reads that were not stale. A is the
availability of the worst-served node. P is the availability of the largest side, in the worst
partition topology. The position is the barycentric mean (C, A, P) / (C + A + P).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray._compat.legacy_menu_figures.row_lookups import main_size, result_by_label
from capray.common.plain_data import Row
from capray.common.theme import percent
from capray.plotting.drawing.style import (
    FAINT,
    INK,
    LineStyle,
    assign_line_styles,
    escape_for_plotly,
    format_figure_title,
    hollow_marker,
    make_annotation,
    make_line_shape,
    page_layout,
    scatter,
)
from capray.plotting.points.cap_points import LARGEST, estimate_cap_point
from capray.plotting.points.plot_series import (
    by_seed,
    estimate,
    first_measured_column,
    names_by_label,
    partitioned_rows,
)

HEIGHT = 3**0.5 / 2
CORNERS = {"C": (0.5, HEIGHT), "A": (0.0, 0.0), "P": (1.0, 0.0)}


class Shares(NamedTuple):
    """The measured fractions C, A and P that place a policy in the triangle, each from 0 to 1."""

    c: float
    a: float
    p: float

    def spot(self) -> tuple[float, float] | None:
        """Return the (x, y) position in the triangle, or None if all three fractions are 0."""
        total = self.c + self.a + self.p
        if total <= 0:
            return None
        weights = (self.c / total, self.a / total, self.p / total)
        return (
            sum(w * CORNERS[k][0] for w, k in zip(weights, "CAP")),
            sum(w * CORNERS[k][1] for w, k in zip(weights, "CAP")),
        )


def shares(rows: Sequence[Row]) -> Shares | None:
    """Return C, A and P for one policy's partitioned trials, or None if one was not measured."""
    at = estimate_cap_point(rows)
    shapes = dict.fromkeys(row["shape"] for row in rows)
    largest = [
        estimate(
            [row for row in rows if row["shape"] == shape], first_measured_column(rows, *LARGEST)
        )
        for shape in shapes
    ]
    known = [value.mean for value in largest if value is not None]
    return None if at is None or not known else Shares(at.x.mean, at.y.mean, min(known))


def triangle(rows: Sequence[Row], deadline_us: int) -> go.Figure | None:
    """Return the CAP triangle as a plotly figure. Faint marks show the individual seeds."""
    plain = plain_triangle(rows, deadline_us)
    return plain and go.Figure(plain).update_layout(template="none")


def plain_triangle(rows: Sequence[Row], deadline_us: int) -> dict[str, Any] | None:
    """Return the CAP triangle as the plain dictionary that plotly.js reads."""
    nodes = main_size(rows)
    stores = names_by_label(row for row in rows if row["nodes"] == nodes)
    cut = [row for row in partitioned_rows(rows, deadline_us) if row["nodes"] == nodes]
    data: list[dict[str, Any]] = []
    lost = []
    for name, look in assign_line_styles(list(stores), result_by_label(rows)).items():
        own = [row for row in cut if row["label"] == name]
        known = shares(own) if own else None
        if known is None or known.spot() is None:
            lost.append(escape_for_plotly(stores[name]))
            continue
        seeds = by_seed(own, lambda row: 1.0)
        clouds = [shares([row for row in own if row["seed"] == seed]) for seed in sorted(seeds)]
        cloud = [spot for of_seed in clouds if of_seed and (spot := of_seed.spot())]
        data += [_cloud(cloud, name, look), _mark(stores[name], own, look, known)]
    if not data:
        return None
    note = f"; not placed (nothing measured, or all three 0): {', '.join(lost)}" if lost else ""
    subtitle = (
        f"{nodes} machines, {len(cut)} runs with a cut longer than a client waits; faint: single runs; "
        f"hollow: not every run told one truth{note}<br>C: reads that were not out of date, "
        "A: answered at the worst-served machine, P: answered on the largest side"
    )
    layout = page_layout(
        format_figure_title("The CAP triangle, placed by measurement", subtitle), 640
    )
    layout["margin"] |= {"t": 84, "r": 330, "b": 20}
    place = {"x": 1.02, "xref": "paper", "y": 1, "yref": "paper", "yanchor": "top"}
    layout["legend"] |= {"orientation": "v", **place}
    layout["xaxis"] |= {"visible": False, "range": [-0.12, 1.12]}
    layout["yaxis"] |= {"visible": False, "range": [-0.08, HEIGHT + 0.07]}
    layout["yaxis"] |= {"scaleanchor": "x", "scaleratio": 1}
    return {"data": data, "layout": {**layout, **_corners()}}


def _corners() -> dict[str, Any]:
    """Return the triangle's outline and the labels of its corners and sides."""
    path = " L ".join(f"{x} {y}" for x, y in CORNERS.values())
    edge = {"type": "path", "path": f"M {path} Z", "fillcolor": "#fafafa", "layer": "below"}
    centre, dotted = (0.5, HEIGHT / 3), {"color": "#cccccc", "width": 1, "dash": "dot"}
    middles = (0.25, HEIGHT / 2), (0.75, HEIGHT / 2), (0.5, 0.0)
    texts = [
        make_annotation(
            x, CORNERS[name][1], f"<b>{name}</b> {label}", 13, INK, xanchor=across, **more
        )
        for name, label, x, across, more in (
            ("C", "consistent", 0.5, "center", {"yanchor": "bottom", "yshift": 8}),
            ("A", "available", -0.1, "left", {"yanchor": "top"}),
            ("P", "survives the cut", 1.1, "right", {"yanchor": "top"}),
        )
    ]
    texts += [
        make_annotation(x, y, label, 13, xanchor=across, yanchor=above)
        for label, x, y, across, above in (
            ("(1, 1, 1) is here +", centre[0] + 0.008, centre[1], "right", "middle"),
            ("CA: gives up P", 0.235, HEIGHT / 2, "right", "middle"),
            ("CP: gives up A", 0.765, HEIGHT / 2, "left", "middle"),
            ("AP: gives up C", 0.5, -0.015, "center", "top"),
        )
    ]
    lines = [make_line_shape(centre, middle, dotted) for middle in middles]
    shapes = [{**edge, "line": {"color": INK, "width": 1.5}}, *lines]
    return {"shapes": shapes, "annotations": texts}


def _cloud(spots: Sequence[tuple[float, float]], name: str, look: LineStyle) -> dict[str, Any]:
    marker = {"symbol": look.marker, "size": 5, "color": look.colour}
    quiet = {"legendgroup": name, "showlegend": False, "hoverinfo": "skip"}
    x, y = zip(*spots) if spots else ((), ())
    return scatter(x, y, mode="markers", marker=marker, opacity=0.35, **quiet)


def _mark(name: str, own: Sequence[Row], look: LineStyle, shares: Shares) -> dict[str, Any]:
    """Return the trace that marks one configuration, whose trials are `own`, in the triangle."""
    at, label, (x, y) = estimate_cap_point(own), own[0]["label"], shares.spot() or (0.0, 0.0)
    symbol = look.marker if at is not None and at.filled else hollow_marker(look.marker)
    line = {"width": 2, "color": look.colour}
    numbers = f"C {percent(shares.c)}  A {percent(shares.a)}  P {percent(shares.p)}"
    return scatter(
        [x],
        [y],
        mode="markers",
        marker={"symbol": symbol, "size": 13, "color": look.colour, "line": line},
        name=f"{escape_for_plotly(name)}<br><span style='font-size:11px;color:{FAINT}'>{numbers}</span>",
        legendgroup=label,
        customdata=[[label, own[0]["nodes"], "partitioned", numbers, len(own)]],
        hovertemplate=f"<b>{escape_for_plotly(name)}</b><br>%{{customdata[3]}}<br>"
        "%{customdata[4]} trials<extra></extra>",
    )
