"""Draw the CAP plane, which plots the measured availability against the measured consistency.

Each configuration has a small marker for the healthy network and a large numbered marker for the
partition. `capray.plotting.points.cap_points` computes the positions (see also docs/measures.md).

The figure has a fixed size, because overlaps between labels can only be avoided in pixel
coordinates. A narrow version has a legend instead of labels. Only programs for released versions
still draw it, because `capray.plotting.curves.trade_off.metric_paths` has replaced it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray._compat.legacy_menu_figures.menus import MenuChoice, add_choice_menu
from capray._compat.legacy_menu_figures.row_lookups import main_size
from capray.common.plain_data import Row
from capray.common.theme import LINES
from capray.plotting.drawing import style
from capray.plotting.drawing.configuration_styles import assign_configuration_styles
from capray.plotting.drawing.label_placement import (
    Box,
    bounding_box,
    box_around,
    group_overlapping_marks,
    place_label,
)
from capray.plotting.drawing.style import (
    FAINT,
    GRID,
    INK,
    contrasting_text_colour,
    escape_for_plotly,
    format_estimate,
    format_figure_title,
    format_trial_count,
    make_annotation,
    make_error_bars,
    page_layout,
    scatter,
    with_opacity,
)
from capray.plotting.points.cap_points import CapPoint, estimate_cap_pair
from capray.plotting.points.plot_series import (
    healthy_rows,
    labels,
    names_by_label,
    partitioned_rows,
    sizes,
)

MARK = 21  # the diameter of a large marker, in pixels
TITLE = "Consistency and availability during a network partition"
_IMPOSSIBLE_SHORT = "impossible in a partition"
IMPOSSIBLE = f"linearizable and available: {_IMPOSSIBLE_SHORT}"
COLOURS = tuple(INK if colour == LINES["black"] else colour for colour in style.COLOURS)


class Frame(NamedTuple):
    """The figure's size and margins in pixels, and the part of the plane that it shows."""

    width: int
    height: int
    left: int
    right: int
    top: int
    bottom: int
    x: tuple[float, float] = (0.0, 1.0)
    y: tuple[float, float] = (0.0, 1.0)

    @property
    def narrow(self) -> bool:
        """Whether the figure is too narrow for labels beside the markers, and needs a legend."""
        return self.width < 500

    @property
    def plot(self) -> Box:
        """The plot area in pixels, with the origin at its top left corner."""
        across, down = self.width - self.left - self.right, self.height - self.top - self.bottom
        return Box(0.0, 0.0, float(across), float(down))

    def pixel(self, x: float, y: float) -> tuple[float, float]:
        """Convert coordinates of the CAP plane to pixels of the plot area."""
        across = (x - self.x[0]) / (self.x[1] - self.x[0])
        up = (y - self.y[0]) / (self.y[1] - self.y[0])
        return across * self.plot.right, (1 - up) * self.plot.bottom

    def place(self, x: float, y: float) -> tuple[float, float]:
        """Convert pixels of the plot area to coordinates of the CAP plane."""
        across, down = x / self.plot.right, y / self.plot.bottom
        left, low = self.x[0], self.y[0]
        return left + across * (self.x[1] - left), low + (1 - down) * (self.y[1] - low)


WIDE = Frame(760, 640, left=66, right=14, top=56, bottom=56)
NARROW = Frame(372, 400, left=64, right=6, top=80, bottom=52)
STILL = Frame(680, 580, left=66, right=14, top=86, bottom=56)  # also legible at 560 pixels
KEY = 19  # the height of a legend entry in the narrow layout, in pixels


def frame_of(width: int) -> Frame:
    """Return the frame for a CAP plane that is `width` pixels wide."""
    frame = NARROW if width < 500 else STILL
    high = frame.plot.bottom * width / frame.width
    return frame._replace(width=width, height=round(high) + frame.top + frame.bottom)


def plot_cap_plane(rows: Sequence[Row], deadline_us: int, frame: Frame = STILL) -> go.Figure | None:
    """Plot how each configuration moves in the CAP plane when the network is partitioned.

    The marker for a partition is filled only if some trials were checked and all of those were
    linearizable. If there are several cluster sizes, a menu selects the size. Return None if there
    is nothing to plot.
    """
    drawn = build_cap_plane_dict(rows, deadline_us, frame, TITLE)
    return None if drawn is None else go.Figure(drawn).update_layout(width=frame.width)


def build_cap_plane_dict(
    rows: Sequence[Row], deadline_us: int, frame: Frame = WIDE, title: str = ""
) -> dict[str, Any] | None:
    """Return the CAP plane as a dictionary for plotly.js, or None if there is nothing to plot."""
    if not rows:
        return None
    names = labels(rows)
    trials = {nodes: [row for row in rows if row["nodes"] == nodes] for nodes in sizes(rows)}
    pairs = {
        nodes: [
            estimate_cap_pair([row for row in own if row["label"] == name], deadline_us)
            for name in names
        ]
        for nodes, own in trials.items()
    }
    if frame.narrow:
        room = 14 + KEY * len(names)
        frame = frame._replace(height=frame.height + room, bottom=frame.bottom + room)
    frame = _fit_frame([at for own in pairs.values() for two in own for at in two], frame)
    traces: list[dict[str, Any]] = []
    choices = []
    policies = {row["label"]: row.get("policy", "") for own in trials.values() for row in own}
    styles = assign_configuration_styles({name: policies.get(name, "") for name in names})
    for nodes, own in trials.items():
        marks = [
            mark._replace(line_colour=styles[mark.label].colour)
            for mark in _marks(pairs[nodes], names, names_by_label(own), frame)
        ]
        drawn = [trace for mark in marks for trace in _traces(mark, nodes, frame)]
        full_title = format_figure_title(title, _subtitle(own, nodes, deadline_us, frame))
        corner_text = _IMPOSSIBLE_SHORT if frame.narrow else IMPOSSIBLE
        corner = make_annotation(
            1, 1, corner_text, xanchor="right", yanchor="bottom", xshift=12, yshift=13
        )
        name_labels = [] if frame.narrow else _labels(marks, frame)
        changes = {"title.text": full_title, "annotations": [corner, *name_labels]}
        own_traces = range(len(traces), len(traces) + len(drawn))
        choices.append(MenuChoice(f"{nodes} nodes", own_traces, changes))
        traces += drawn
    figure = {"data": traces, "layout": _layout(frame)}
    return add_choice_menu(figure, choices, list(trials).index(main_size(rows))) if traces else None


def _fit_frame(places: Sequence[CapPoint | None], frame: Frame) -> Frame:
    """Return `frame` with axis ranges that include all of these points."""
    lowest = min([0.9, *(at.x.mean if at.x.low is None else at.x.low for at in places if at)])
    left = max(-0.04, lowest - 0.04)
    most = 2 * MARK / frame.plot.right  # Leave room for the markers at x = 1.
    return frame._replace(x=(left, 1 + most * (1 - left) / (1 - most)), y=(-0.07, 1.09))


def _layout(frame: Frame) -> dict[str, Any]:
    layout = page_layout("", frame.height, legend=frame.narrow)
    layout["legend"] |= {"orientation": "v", "font": {"size": 11}, "tracegroupgap": 0}
    layout["margin"] = {"l": frame.left, "r": frame.right, "t": frame.top, "b": frame.bottom}
    for name, span, axis_title, given_up in (
        ("xaxis", frame.x, "reads that were not stale", "consistency"),
        ("yaxis", frame.y, "availability at the worst node", "availability"),
    ):
        text = (
            f"{axis_title} \u2192"
            if frame.narrow
            else f"\u2190 gives up {given_up}      {axis_title}"
        )
        layout[name] |= {"range": list(span), "automargin": False, "tickformat": ".0%"}
        layout[name]["title"] = {"text": text}
    layout["yaxis"]["tickvals"] = [0, 0.2, 0.4, 0.6, 0.8, 1]
    (x, y), (across, down) = frame.pixel(1, 1), frame.plot[2:]
    ends = {"x0": (x - 12) / across, "x1": (x + 12) / across}
    ends |= {"y0": 1 - (y - 12) / down, "y1": 1 - (y + 12) / down}
    line = {"color": FAINT, "dash": "dot", "width": 1.2}
    circle = {"type": "circle", "xref": "paper", "yref": "paper", "line": line, "layer": "below"}
    layout["shapes"] = [{**circle, **ends}]
    return layout


def _subtitle(used: Sequence[Row], nodes: int, deadline_us: int, frame: Frame) -> str:
    cut, uncut = (
        format_trial_count(partitioned_rows(used, deadline_us)),
        format_trial_count(healthy_rows(used)),
    )
    if frame.narrow:
        return (
            f"{nodes} nodes, {cut} with a partition<br>hollow: not linearizable; square: unchecked"
        )
    small = f"{uncut} without a partition" if healthy_rows(used) else "before the partition"
    return (
        f"{nodes} nodes; large: {cut} with a partition longer than the timeout; small: {small}"
        "<br>bars: 95% confidence intervals; hollow: not always linearizable; square: not checked"
    )


# ---- markers -------------------------------------------------------------------------------------
class Mark(NamedTuple):
    """The marker of one configuration in the CAP plane.

    `at` is the measured position, and `before` is the healthy position if `at` belongs to a
    partition. `spot` is the pixel at which the marker is drawn.
    """

    number: int
    label: str
    name: str
    before: CapPoint | None
    at: CapPoint
    state: str
    spot: tuple[float, float]
    line_colour: str = ""  # the colour that the configuration has in the other figures

    @property
    def colour(self) -> str:
        """The colour of the configuration, which is the same at every cluster size."""
        return self.line_colour or colour_of(self.number - 1)


def _marks(
    pairs: Sequence[tuple[CapPoint | None, CapPoint | None]],
    names: Sequence[str],
    configurations: Mapping[str, str],
    frame: Frame,
) -> list[Mark]:
    """Return the markers for one cluster size. Each lies at its value, even if they overlap."""
    marks = []
    for number, (label, (before, during)) in enumerate(zip(names, pairs), 1):
        if at := during or before:
            first, state = (None, "healthy") if during is None else (before, "partitioned")
            spot = frame.pixel(at.x.mean, at.y.mean)
            marks.append(Mark(number, label, configurations[label], first, at, state, spot))
    return marks


def colour_of(number: int) -> str:
    """Return the palette's colour with this index. The palette repeats."""
    return COLOURS[number % len(COLOURS)]


def _traces(mark: Mark, nodes: int, frame: Frame) -> list[dict[str, Any]]:
    """Return the plotly traces of one configuration in the CAP plane.

    These are the large marker and, if the healthy position is known, a small marker and a line
    between the two.
    """
    at, colour, (x, y) = mark.at, mark.colour, frame.place(*mark.spot)
    filled = at.filled or (at.linearizable is None and mark.state == "healthy")
    symbol = "square" if at.linearizable is None and not filled else "circle"
    look = {"symbol": symbol, "size": MARK - 3, "color": colour if filled else "white"}
    large = scatter(
        [x],
        [y],
        mode="markers+text",
        marker={**look, "line": {"width": 2.5, "color": colour}, "opacity": 1},
        error_x={**make_error_bars([at.x]), "color": with_opacity(colour, 0.55)},
        error_y={**make_error_bars([at.y]), "color": with_opacity(colour, 0.55)},
        text=[f"<b>{mark.number}</b>"],
        textposition="middle center",
        textfont={"size": 11, "color": contrasting_text_colour(colour) if filled else INK},
        cliponaxis=False,
        **_tooltip(mark, nodes, mark.state, at),
    )
    if frame.narrow:
        large["name"] = escape_for_plotly(f"{mark.number} {mark.name}")
    if mark.before is None:
        return [large]
    x0, y0 = mark.before.x.mean, mark.before.y.mean
    line = {"color": with_opacity(colour, 0.35), "width": 1.5}
    quiet = {"legendgroup": mark.label, "showlegend": False, "hoverinfo": "skip"}
    way = scatter([x0, x], [y0, y], mode="lines", line=line, **quiet)
    small = scatter([x0], [y0], mode="markers", marker={"size": 7, "color": colour})
    small |= {"showlegend": False, **_tooltip(mark, nodes, "healthy", mark.before)}
    return [way, small, large]


def _tooltip(mark: Mark, nodes: int, state: str, at: CapPoint) -> dict[str, Any]:
    """Return a marker's tooltip, and the data by which a click on the marker finds its trials."""
    verdicts, name = at.linearizable, escape_for_plotly(mark.label)
    linear = (
        "not checked"
        if verdicts is None
        else f"{format_estimate(verdicts)} of {verdicts.trials} trials"
    )
    return {
        "name": name,
        "legendgroup": mark.label,
        "customdata": [
            [
                mark.label,
                nodes,
                state,
                format_estimate(at.x),
                format_estimate(at.y),
                linear,
                at.y.trials,
            ]
        ],
        "hovertemplate": f"<b>{name}</b>, {nodes} nodes, {state}<br>not stale: "
        "%{customdata[3]}<br>worst node: %{customdata[4]}<br>linearizable: "
        "%{customdata[5]}<br>%{customdata[6]} trials<extra></extra>",
    }


# ---- labels --------------------------------------------------------------------------------------
def _labels(marks: Sequence[Mark], frame: Frame) -> list[dict[str, Any]]:
    """Return a label for each group of adjacent markers, with one line for each configuration."""
    x, y = frame.pixel(1, 1)
    occupied = [box_around(*mark.spot, MARK + 2) for mark in marks]
    occupied.append(Box(x - 7 * len(IMPOSSIBLE), y - 30, x + 14, y + 12))
    faint = [box for mark in marks for box in _areas_to_avoid(mark.at, frame)]
    annotations = []
    groups = group_overlapping_marks(
        [frame.pixel(mark.at.x.mean, mark.at.y.mean) for mark in marks], MARK
    )
    for group in sorted(groups, key=lambda group: (-len(group), group)):
        members = [marks[i] for i in group]
        whole = bounding_box([box_around(*mark.spot, MARK) for mark in members])
        lines = [mark.name for mark in members]
        if len(group) > 1:  # The numbers match the names to the markers.
            lines = [f"{mark.number} {mark.name}" for mark in members]
        spot = place_label(whole, lines, frame.plot, occupied, faint)
        occupied.append(spot.box)
        middle = frame.place((whole.left + whole.right) / 2, (whole.top + whole.bottom) / 2)
        text = make_annotation(
            *middle, "<br>".join(map(escape_for_plotly, lines)), 12, INK, borderpad=0
        )
        text |= {"ax": spot.dx, "ay": spot.dy, "xanchor": spot.xanchor, "yanchor": spot.yanchor}
        text["align"] = "right" if spot.xanchor == "right" else "left"
        # The label is offset from its point by an arrow, which is usually invisible.
        text |= {"showarrow": True, "arrowhead": 0, "arrowwidth": 1, "standoff": MARK // 2}
        text["arrowcolor"] = GRID if spot.led else "rgba(0,0,0,0)"
        annotations.append(text)
    return annotations


def _areas_to_avoid(at: CapPoint, frame: Frame) -> list[Box]:
    """Return the areas that labels should avoid: a marker's error bars and its line to (1, 1)."""
    x, y = frame.pixel(at.x.mean, at.y.mean)
    x1, y1 = frame.pixel(1, 1)
    steps = [(x + (x1 - x) * i / 9, y + (y1 - y) * i / 9) for i in range(9)]
    boxes = [box_around(*step, 12) for step in steps]
    if at.x.low is not None and at.x.high is not None:
        left, right = (frame.pixel(end, at.y.mean)[0] for end in (at.x.low, at.x.high))
        boxes.append(Box(left, y - 4, right, y + 4))
    if at.y.low is not None and at.y.high is not None:
        low, high = (frame.pixel(at.x.mean, end)[1] for end in (at.y.low, at.y.high))
        boxes.append(Box(x - 4, high, x + 4, low))
    return boxes
