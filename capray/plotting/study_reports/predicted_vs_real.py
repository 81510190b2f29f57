"""Draw predicted against real values, with one square panel for each metric.

Each marker is one trial on real servers, and its vertical line is the range of the simulated trials.
A bound is a bar with an arrow. experiments/validation/differential.py uses this figure.
"""

from collections.abc import Mapping, Sequence
from html import escape
from textwrap import wrap
from typing import NamedTuple

from capray.common.theme import LIGHT, format_count
from capray.measures.reading_types import Kind
from capray.plotting.curves.layout.curve_scales import round_ticks
from capray.plotting.curves.layout.plot_frame import MARGIN, Pen, draw_legend
from capray.plotting.drawing.canvas import Drawing
from capray.summaries.curves.configuration_styles import LineStyle, assign_configuration_styles

WIDTH, SIDE, SCALE, INSET = 830, 222, 48, 6  # pixels
TITLE = "Predicted against real values under random fault schedules"


class ScatterValue(NamedTuple):
    """A number, and whether it is exact, a lower bound or an upper bound."""

    position: float
    kind: Kind

    @property
    def direction(self) -> int:
        """1 if the true value can be higher, -1 if it can be lower, and 0 if it is exact."""
        return {Kind.AT_LEAST: 1, Kind.AT_MOST: -1}.get(self.kind, 0)


class ScatterPoint(NamedTuple):
    """One real value with the median and the range of the simulated values."""

    database: str
    policy: str
    real: ScatterValue
    predicted: ScatterValue
    lowest: ScatterValue
    highest: ScatterValue
    is_busy: bool
    tooltip: str


class ScatterPanel(NamedTuple):
    """The points of one metric. `title` includes the unit."""

    title: str
    points: Sequence[ScatterPoint]


def draw_predicted_vs_real(panels: Sequence[ScatterPanel], trials: int) -> str:
    """Return the figure as SVG.

    `trials` is the total number of real trials. A panel with fewer points gets a remark such as
    `known in 5 of 8 trials`.
    """
    figure = Drawing(WIDTH, dict(LIGHT))
    figure.y = 24
    figure.text(MARGIN, TITLE, 17, weight=700)
    points = [point for panel in panels for point in panel.points]
    policies = {it.database: it.policy for it in sorted(points, key=lambda it: it.database.lower())}
    styles = assign_configuration_styles(policies)
    pens = {name: _pen(styles[name]) for name in policies}
    draw_legend(figure, list(pens.items()))
    figure.y += 20
    for number, panel in enumerate(panels):
        left = MARGIN + SCALE + number * (SIDE + SCALE)
        figure.text(left, panel.title, 12.5, weight=700)
        if len(panel.points) < trials:
            known = f"known in {len(panel.points)} of {format_count(trials, 'trial')}"
            figure.text(left + SIDE - 4, known, 11, "faint", anchor="end", down=SIDE)
        if panel.points:
            _draw_panel(figure, left, panel.points, pens)
    figure.y += SIDE + 50
    caption = (
        f"Each marker is one of {format_count(trials, 'trial')} on three real servers. Its height is "
        "the median of the simulated trials, and its vertical line is their range. A perfect "
        "prediction lies on the diagonal."
    )
    if any(point.is_busy for point in points):
        caption += " An open marker is a trial for which the machine was too busy."
    if any(point.real.direction or point.predicted.direction for point in points):
        caption += (
            " A bar with an arrow is a bound, and the arrow points to where the value can be."
        )
    if any(point.lowest.direction or point.highest.direction for point in points):
        caption += " A range is dotted if one of its ends is a bound."
    for line in wrap(caption, 132):
        figure.y += 15
        figure.text(MARGIN, line, 11.5, "faint")
    figure.y += MARGIN
    figure.parts.insert(0, f'<rect width="100%" height="100%" fill="{LIGHT["paper"]}"/>')
    return figure.svg(TITLE)


def _pen(style: LineStyle) -> Pen:
    """Return a pen with a filled marker, because an open marker stands for a busy machine."""
    return Pen(LineStyle(style.colour, style.marker.removesuffix("-open"), "solid"), 1, 3, 0.85)


def _draw_panel(
    figure: Drawing, left: float, points: Sequence[ScatterPoint], pens: Mapping[str, Pen]
) -> None:
    """Draw one square panel, with real values on the x axis and predicted values on the y axis.

    Both axes have the same scale. The panel starts at the pixel `left`, just below `figure.y`.
    """
    values = [value.position for it in points for value in (it.real, it.lowest, it.highest)]
    lowest, highest = min(values), max(values)
    ticks = round_ticks(lowest, highest, 5) if lowest < highest else round_ticks(0, highest or 1, 5)
    first, last, bottom = ticks[0].position, ticks[-1].position, figure.y + 8 + SIDE

    def along(value: float) -> float:
        return round(INSET + (SIDE - 2 * INSET) * (value - first) / (last - first), 1)

    for tick in ticks:
        x, y = left + along(tick.position), bottom - along(tick.position)
        figure.path(f"M{x:g} {bottom:g}v{-SIDE}M{left:g} {y:g}h{SIDE}", "rule", 0.6)
        figure.text(x, tick.text, 11, "faint", anchor="middle", down=SIDE + 22)
        figure.text(left - 4, tick.text, 11, "faint", anchor="end", down=y - figure.y + 4)
    figure.path(f"M{left:g} {bottom:g}l{SIDE} {-SIDE}", "faint", 0.8)
    figure.text(left + SIDE / 2, "Real servers", 12, anchor="middle", down=SIDE + 39)
    figure.text(left - 30, "Predicted", 12, anchor="middle", down=8 + SIDE / 2)
    turn = f"rotate(-90 {left - 30:g} {bottom - SIDE / 2:g})"
    figure.parts[-1] = f'<g transform="{turn}">{figure.parts[-1]}</g>'
    for point in points:
        pen, x = pens[point.database], left + along(point.real.position)
        y, low, high = (
            bottom - along(it.position) for it in (point.predicted, point.lowest, point.highest)
        )
        dash = "dot" if point.lowest.direction or point.highest.direction else "solid"
        line = pen._replace(style=pen.style._replace(dash=dash)).stroke(f"M{x:g} {low:g}V{high:g}")
        arrows = _draw_bound(x, y, point.real.direction, 0)
        arrows += _draw_bound(x, y, 0, -point.predicted.direction)
        marker = pen.stroke(arrows) if arrows else ""
        if point.is_busy or not arrows:
            marker += pen.marker(x, y, point.is_busy)
        title = f"<title>{escape(point.tooltip)}</title>"
        figure.parts.append(pen.group(title + line + marker, "trial"))


def _draw_bound(x: float, y: float, right: int, down: int) -> str:
    """Return the SVG path of a bound's symbol at (x, y), which is a bar with an arrow.

    `right` and `down` are each -1, 0 or 1, and give the arrow's direction. If both are 0, the value
    is exact and the result is "".
    """
    if not (right or down):
        return ""

    def corner(along: float, across: float) -> str:
        return f"{x + along * right + across * down:g} {y + along * down + across * right:g}"

    bar = f"M{corner(0, -4)}L{corner(0, 4)}"
    return f"{bar}M{corner(0, 0)}L{corner(8, 0)}M{corner(5, -2.5)}L{corner(8, 0)}L{corner(5, 2.5)}"
