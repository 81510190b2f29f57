"""Draw the curves figure as an SVG that needs neither a browser nor a script.

Papers and the README use this form. The comparison page uses `draw_curve_panel` for its small
panels. The markers have the shapes that plotly gives to the same names.
"""

from __future__ import annotations

import math
import textwrap
from collections.abc import Mapping, Sequence
from html import escape
from typing import NamedTuple

from capray.report.curve_axes import Tick
from capray.report.curves import (
    CurveLine,
    CurvePoint,
    Curves,
    Panel,
    axis_fraction,
    readable_ticks,
    value_ticks_for,
)
from capray.report.figures.interactive.style import LineStyle, format_estimate_briefly
from capray.report.figures.static.canvas import Drawing
from capray.theme import LIGHT, make_units_nonbreaking

WIDE, NARROW = 960, 400  # pixels
MARGIN, LEFT, RIGHT, BELOW = 12, 58, 12, 50  # pixels around the figure and around a plot area
LETTER = 0.58  # the average width of a letter in the widest of the fonts, relative to its size
DASH_ARRAYS = {"dash": "7 5", "dot": "2 3", "dashdot": "8 3 2 3", "longdash": "13 5"}


def _star(corners: int, inner: float) -> list[tuple[float, float]]:
    """Return a star around the origin whose inner corners lie at `inner` times its radius."""
    radii = [1.35, 1.35 * inner] * corners
    angles = [math.pi * turn / corners for turn in range(2 * corners)]
    return [(r * math.sin(angle), -r * math.cos(angle)) for r, angle in zip(radii, angles)]


_CROSS = [(0.4, 1.2), (0.4, 0.4), (1.2, 0.4), (1.2, -0.4), (0.4, -0.4), (0.4, -1.2)]
_CROSS += [(-x, -y) for x, y in _CROSS]
MARKER_CORNERS: dict[str, list[tuple[float, float]]] = {
    "square": [(-1, -1), (1, -1), (1, 1), (-1, 1)],
    "diamond": [(0, -1.3), (1.3, 0), (0, 1.3), (-1.3, 0)],
    "triangle-up": [(0, -1.2), (1.2, 0.8), (-1.2, 0.8)],
    "triangle-down": [(0, 1.2), (1.2, -0.8), (-1.2, -0.8)],
    "pentagon": _star(5, 0)[::2],
    "star": _star(5, 0.45),
    "hexagram": _star(6, 0.58),
    "cross": _CROSS,
    "x": [((x - y) * 0.71, (x + y) * 0.71) for x, y in _CROSS],
    "bowtie": [(-1, -1), (1, 1), (1, -1), (-1, 1)],
    "hourglass": [(-1, -1), (1, 1), (-1, 1), (1, -1)],
}


class PlotArea(NamedTuple):
    """The rectangle inside a panel's axes, in pixels."""

    left: float
    top: float
    width: float
    height: float


def draw_curves_svg(
    curves: Curves, width: float = WIDE, colours: Mapping[str, str] = LIGHT, titled: bool = True
) -> str:
    """Return the figure as SVG. If `width` is too small for a row of panels, they are stacked.

    Without `titled`, the title and the caption are left out, because a paper has its own.
    """
    figure, lines = Drawing(width, dict(colours)), curves.printed_lines
    figure.y = MARGIN
    if titled:
        _write_paragraph(figure, curves.title, 18, "ink", 700)
    _draw_legend(figure, lines)
    is_row_of_metrics = (width - MARGIN) / len(curves.panels[0]) >= 200
    grid = curves.panels if is_row_of_metrics else list(zip(*curves.panels))
    if (width - MARGIN) / len(grid[0]) < 170:
        grid = [[panel] for row in curves.panels for panel in row]
    every_panel = [panel for row in grid for panel in row]
    for row in grid:
        cell = (width - MARGIN) / len(row)
        height = max(120, min(260, 0.55 * cell))
        for column, panel in enumerate(row):
            area = PlotArea(column * cell + LEFT + 6, 30, cell - LEFT - RIGHT, height)
            same_metric = [other for other in every_panel if other.metric == panel.metric]
            centre = area.left + area.width / 2
            figure.text(centre, panel.metric.title, 14, weight=600, anchor="middle", down=20)
            draw_curve_panel(figure, panel, lines, area, shared_value_ticks(same_metric, lines))
        title_lines = max(len(_axis_title_lines(panel, cell - LEFT - RIGHT)) for panel in row)
        figure.y += 30 + height + BELOW + 14 * (title_lines - 1)
    if titled:
        omitted = len(curves.lines) - len(lines)
        note = f" The figure shows {len(lines)} of the {len(curves.lines)} configurations."
        _write_paragraph(figure, curves.caption + (note if omitted else ""), 12, "faint")
    figure.y += MARGIN
    figure.parts.insert(0, f'<rect width="100%" height="100%" fill="{colours["paper"]}"/>')
    return figure.svg(f"{curves.title}. {curves.caption}")


def shared_value_ticks(panels: Sequence[Panel], lines: Sequence[CurveLine]) -> list[Tick]:
    """Return vertical ticks that fit these lines in all panels, which show the same metric."""
    points = [point for panel in panels for line in lines for point in _points(panel, line)]
    for panel in panels:
        points += [point for line in lines for point in panel.real_points.get(line.label, ())]
    return value_ticks_for(panels[0].metric, [point.estimate for point in points])


def _points(panel: Panel, line: CurveLine) -> Sequence[CurvePoint]:
    return panel.points.get(line.label, ())


def _write_paragraph(
    figure: Drawing, text: str, size: float, colour: str, weight: int = 400
) -> None:
    letter = size * (LETTER if weight > 400 else 0.53)
    for line in textwrap.wrap(
        make_units_nonbreaking(text), int((figure.width - 2 * MARGIN) / letter)
    ):
        figure.y += size * 1.35
        figure.text(MARGIN, line, size, colour, weight)
    figure.y += 6


def _draw_legend(figure: Drawing, lines: Sequence[CurveLine]) -> None:
    x = math.inf
    for line in lines:
        capitals = sum(letter.isupper() for letter in line.name)
        width = 36 + 13 * (LETTER * len(line.name) + 0.15 * capitals)
        if x + width > figure.width:
            x, figure.y = MARGIN, figure.y + 20
        figure.parts.append(draw_line_sample(line.style, x, figure.y - 4.5))
        figure.text(x + 33, line.name)
        x += width + 8
    figure.y += 8


def draw_line_sample(style: LineStyle, x: float, y: float) -> str:
    """Return the short line with a marker that stands for a configuration in a legend."""
    return _stroke(f"M{x:g} {y:g}h28", style) + _marker(style, x + 14, y)


def draw_curve_panel(
    figure: Drawing,
    panel: Panel,
    lines: Sequence[CurveLine],
    area: PlotArea,
    value_ticks: Sequence[Tick],
) -> None:
    """Draw the axes and the lines of a panel. `area.top` counts from the drawing's current `y`."""
    lowest, highest = value_ticks[0].position, value_ticks[-1].position

    def x_of(tick: Tick) -> float:
        return round(area.left + area.width * axis_fraction(panel.axis, tick.position), 1)

    def y_of(value: float) -> float:
        fraction = (value - lowest) / (highest - lowest)
        return round(figure.y + area.top + (area.height - 8) * (1 - fraction), 1)

    for tick in value_ticks:
        y = y_of(tick.position)
        figure.path(f"M{area.left:g} {y:g}h{area.width:g}", "rule", 0.7)
        figure.text(area.left - 5, tick.text, 11, anchor="end", down=round(y - figure.y + 4, 1))
    bottom = area.top + area.height
    frame = f"M{area.left:g} {figure.y + area.top:g}v{area.height:g}h{area.width:g}"
    marks = "".join(f"M{x_of(tick):g} {figure.y + bottom:g}v4" for tick in panel.axis.ticks)
    figure.path(frame + marks, "faint", 1)
    for tick in readable_ticks(panel.axis, area.width):
        figure.text(x_of(tick), tick.text, 11, anchor="middle", down=bottom + 17)
    _write_axis_titles(figure, panel, area)
    for line in lines:
        style, divisor = line.style, panel.metric.divisor
        corners, marks = [], ""
        for point in _points(panel, line):
            x, (mean, low, high, _) = x_of(point.tick), point.estimate
            corners.append(f"{x:g} {y_of(mean / divisor):g}")
            if low is not None and high is not None and low < high:
                top, base = y_of(high / divisor), y_of(low / divisor)
                bar = f"M{x - 3:g} {top:g}h6m-3 0V{base:g}m-3 0h6"
                marks += f'<path d="{bar}" fill="none" stroke="{style.colour}"/>'
            hint = f"{line.name}: {format_estimate_briefly(point.estimate, panel.metric.how)}"
            marker = "" if panel.real_points else _marker(style, x, y_of(mean / divisor))
            marks += f"<g><title>{escape(hint)}</title>{marker}</g>" if figure.in_page else marker
        for point in panel.real_points.get(line.label, ()):
            marks += _marker(style, x_of(point.tick), y_of(point.estimate.mean / divisor))
        if corners:
            stroke = _stroke("M" + "L".join(corners), style)
            figure.parts.append(f'<g class="curve">{stroke}{marks}</g>')


def _axis_title_lines(panel: Panel, width: float) -> list[str]:
    title, room = panel.axis.full_title, int((width + 30) / (12 * 0.53))
    return [title] if len(title) <= room else title.replace(", ", ",\n", 1).splitlines()


def _write_axis_titles(figure: Drawing, panel: Panel, area: PlotArea) -> None:
    for number, text in enumerate(_axis_title_lines(panel, area.width)):
        down = area.top + area.height + 35 + 14 * number
        figure.text(area.left + area.width / 2, text, 12, anchor="middle", down=down)
    place = f"translate({area.left - 44:g} {figure.y + area.top + area.height / 2:g}) rotate(-90)"
    figure.parts.append(
        f'<text transform="{place}" font-size="11" text-anchor="middle" '
        f'fill="{figure.colours["ink"]}">{escape(panel.metric.unit)}</text>'
    )


def _stroke(path: str, style: LineStyle) -> str:
    dashes = f' stroke-dasharray="{DASH_ARRAYS[style.dash]}"' if style.dash in DASH_ARRAYS else ""
    return f'<path d="{path}" fill="none" stroke="{style.colour}" stroke-width="2"{dashes}/>'


def _marker(style: LineStyle, x: float, y: float) -> str:
    shape = style.marker.removesuffix("-open")
    is_open, radius = shape != style.marker, 4
    paint = f'fill="{style.colour}"'
    if is_open:  # An open marker is larger, so that it encloses a filled marker at the same place.
        paint, radius = f'fill="none" stroke="{style.colour}" stroke-width="1.5"', 6
    if shape not in MARKER_CORNERS:
        return f'<circle cx="{x:g}" cy="{y:g}" r="{radius * 1.1:g}" {paint}/>'
    corners = (f"{x + radius * dx:.1f} {y + radius * dy:.1f}" for dx, dy in MARKER_CORNERS[shape])
    return f'<path d="M{"L".join(corners)}z" {paint}/>'
