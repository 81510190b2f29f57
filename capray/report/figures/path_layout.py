"""Lay out the plots of one metric against another, for both the SVG and the Plotly figure.

Every marker lies at its value. A point that lacks one of its values lies in a band beside that
scale, so that a store without a successful read is still shown. If paths end at the same place, the
later ones get hollow markers that enclose the earlier ones. Pixels count from the upper left corner
of the plot area.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import count, groupby, pairwise
from typing import NamedTuple

from capray.report.curve_axes import Tick
from capray.report.curves import CurveLine, CurvePoint, Panel, is_log_scale, value_ticks_for
from capray.report.figures.interactive.label_placement import (
    Box,
    LabelPosition,
    box_around,
    place_label,
)
from capray.report.figures.interactive.style import format_trial_coverage, hollow_marker
from capray.report.figures.static.canvas import wrap_evenly
from capray.report.figures.static.plot_frame import format_point, text_width
from capray.report.metric_paths import NEVER, NO_VALUE, MetricPaths, find_bands
from capray.report.plot_series import describe_missing

Pixel = tuple[float, float]
# The distance of a band from its scale, and the room at each end, as fractions of the scale.
BAND_GAP, PADDING = 0.2, 0.07
SMALL_RADIUS, LARGE_RADIUS, RING_GAP = 2.6, 5.0, 3.0  # pixels
NOTE_SIZE = 10  # The font size of the durations.
NAME_LENGTH = 24  # A longer name is wrapped.


class Coordinate(NamedTuple):
    """A marker's position and interval in the unit of an axis. In a band, it has no `point`."""

    value: float
    low: float
    high: float
    description: str
    point: CurvePoint | None = None


class Scale:
    """The axis of one metric, which all plots share."""

    def __init__(self, paths: MetricPaths, panels: Sequence[Panel]) -> None:
        self.metric = panels[0].metric
        shown = [(panel, line.label) for panel in panels for line in paths.lines_on(panel.axis)]
        estimates = [value for panel, label in shown for value in panel.estimates([label])]
        self.ticks = value_ticks_for(self.metric, estimates, 4)
        self.is_log = is_log_scale(self.ticks)
        needed = {band for panel, label in shown for band in find_bands(panel, label).values()}
        places = {NO_VALUE: -BAND_GAP, NEVER: 1 + BAND_GAP}
        self._bands = {name: place for name, place in places.items() if name in needed}
        used = [0, 1, *self._bands.values()]
        self.ends = self._value_at(min(used) - PADDING), self._value_at(max(used) + PADDING)

    @property
    def title(self) -> str:
        """The metric's title with its unit."""
        unit = ", ".join(filter(None, (self.metric.unit, "log scale" if self.is_log else "")))
        return self.metric.title + (f" ({unit})" if unit else "")

    @property
    def labelled_ticks(self) -> list[Tick]:
        """The ticks of the values and of the bands."""
        return [*self.ticks, *(Tick(self._value_at(at), name) for name, at in self._bands.items())]

    @property
    def bands(self) -> list[tuple[float, float]]:
        """The edges of each band, in the unit of the axis."""
        places = self._bands.values()
        return [(self._value_at(at - PADDING), self._value_at(at + PADDING)) for at in places]

    def fraction(self, value: float) -> float:
        """Return where a value lies between the ends of the axis, from 0 to 1."""
        value, low, high = (math.log(it) if self.is_log else it for it in (value, *self.ends))
        return (value - low) / (high - low)

    def locate(self, panel: Panel, label: str) -> Iterator[Coordinate]:
        """Yield the coordinates of a configuration, from its shortest partition to its longest."""
        metric = self.metric
        bands = find_bands(panel, label)
        points = {point.tick: point for point in panel.points.get(label, ())}
        for tick, trials in sorted(panel.axis.trials[label].items()):
            if point := points.get(tick):
                centre, low, high = (
                    (point.estimate.mean if it is None else it) / metric.divisor
                    for it in point.estimate[:3]
                )
                low = max(low, self.ticks[0].position)  # An interval may reach below a log scale.
                coverage = format_trial_coverage(point.estimate, trials)
                text = f"{metric.title}: {format_point(point, metric)}, {coverage}"
                yield Coordinate(centre, low, high, text, point)
            else:
                value = self._value_at(self._bands[bands[tick]])
                reason = describe_missing(trials, metric.column) or "no value"
                yield Coordinate(value, value, value, f"{metric.title}: {reason}")

    def _value_at(self, fraction: float) -> float:
        low, high = self.ticks[0].position, self.ticks[-1].position
        return (
            low * math.pow(high / low, fraction) if self.is_log else low + (high - low) * fraction
        )


class PathMarker(NamedTuple):
    """One point of the sweep."""

    duration: str
    x: Coordinate
    y: Coordinate
    pixel: Pixel
    radius: float
    growth_mark: str

    @property
    def box(self) -> Box:
        return box_around(*self.pixel, 2.4 * self.radius)

    @property
    def tooltip(self) -> list[str]:
        return [f"Partition duration: {self.duration}", self.y.description, self.x.description]


class ConfigurationPath(NamedTuple):
    """The markers of one configuration. `ring` is 0 for filled markers, and grows outwards."""

    line: CurveLine
    markers: Sequence[PathMarker]
    ring: int

    @property
    def symbol(self) -> str:
        return hollow_marker(self.line.style.marker) if self.ring else self.line.style.marker

    @property
    def runs(self) -> list[list[PathMarker]]:
        """The groups of markers that a line joins. No line leads into or out of a band."""

        def bands(marker: PathMarker) -> list[float | None]:
            return [None if it.point else it.value for it in (marker.x, marker.y)]

        return [list(run) for _, run in groupby(self.markers, bands)]


class PathPlot:
    """One plot with its paths and the places of its texts.

    Attributes:
        names: Each path with the lines of its name and their position.
        durations: The markers that have room for their duration, each with the text's centre.
    """

    def __init__(
        self,
        lines: Sequence[CurveLine],
        panels: tuple[Panel, Panel],
        scales: tuple[Scale, Scale],
        area: Box,
    ) -> None:
        self.x, self.y = scales
        self.area = area
        axis = panels[0].axis
        ticks = axis.restricted_to([line.label for line in lines]).ticks
        self.heading = ", ".join([*axis.fixed, _describe_durations(ticks)])
        self.paths: list[ConfigurationPath] = []
        for line in lines:
            self.paths.append(self._build_path(line, *panels))
        self._taken = [marker.box for path in self.paths for marker in path.markers]
        self._strokes = [
            box
            for path in self.paths
            for start, end in pairwise(path.markers)
            for box in _boxes_along(start.pixel, end.pixel)
        ]
        from_top = sorted(self.paths, key=lambda path: path.markers[-1].pixel[1])
        self.names = [(path, *self._place_name(path, ticks[-1])) for path in from_top]
        self.durations = list(self._place_durations())

    def pixel_x(self, value: float) -> float:
        return round(self.area.right * self.x.fraction(value), 1)

    def pixel_y(self, value: float) -> float:
        return round(self.area.bottom * (1 - self.y.fraction(value)), 1)

    def _build_path(self, line: CurveLine, horizontal: Panel, vertical: Panel) -> ConfigurationPath:
        places = [*zip(self.x.locate(horizontal, line.label), self.y.locate(vertical, line.label))]
        pixels = [(self.pixel_x(x.value), self.pixel_y(y.value)) for x, y in places]
        used = {
            path.ring
            for path in self.paths
            if math.dist(path.markers[-1].pixel, pixels[-1]) < LARGE_RADIUS
        }
        ring = next(ring for ring in count() if ring not in used)
        radii = [SMALL_RADIUS + ring * RING_GAP / 2] * (len(places) - 1)
        radii.append(LARGE_RADIUS + ring * RING_GAP)
        ticks = sorted(horizontal.axis.trials[line.label])
        markers = [
            PathMarker(_format_duration(tick), x, y, pixel, radius, self._growth_mark(x, y))
            for tick, (x, y), pixel, radius in zip(ticks, places, pixels, radii, strict=True)
        ]
        return ConfigurationPath(line, markers, ring)

    def _growth_mark(self, x: Coordinate, y: Coordinate) -> str:
        points = ((x.point, self.x.metric), (y.point, self.y.metric))
        return max(point.growth_mark(metric) if point else "" for point, metric in points)

    def _place_name(
        self, path: ConfigurationPath, longest: Tick
    ) -> tuple[list[str], LabelPosition]:
        """Reserve room for a name, which has the path's last duration if other paths go further."""
        end, name = path.markers[-1], path.line.name
        if end.duration != _format_duration(longest):
            name += f" ({end.duration})"
        text = wrap_evenly(name, min(NAME_LENGTH, int(self.area.right / 9))) or [""]
        position = place_label(end.box, text, self.area, self._taken, self._strokes)
        self._taken.append(position.box)
        anchor = end.pixel[0] + position.dx, end.pixel[1] + position.dy
        self._strokes += _boxes_along(end.pixel, anchor)
        return text, position

    def _place_durations(self) -> Iterator[tuple[PathMarker, Pixel]]:
        """Yield a free place for each duration that cannot be mistaken for another marker's."""
        markers = [marker for path in self.paths for marker in path.markers]
        for marker in (it for path in self.paths if path.markers[1:] for it in path.markers[::-1]):
            x, y = marker.pixel
            half_width, half_height = text_width(marker.duration, NOTE_SIZE) / 2, NOTE_SIZE / 2
            dx, dy = (half + 1.2 * marker.radius + 2 for half in (half_width, half_height))
            if any(it is not marker and math.dist(it.pixel, (x, y)) < NOTE_SIZE for it in markers):
                continue
            for a, b in ((x, y + dy), (x + dx, y), (x, y - dy), (x - dx, y)):
                box = Box(a - half_width, b - half_height, a + half_width, b + half_height)
                is_inside = math.isclose(box.shared(self.area), box.area)
                if is_inside and not any(map(box.shared, (*self._taken, *self._strokes))):
                    self._taken.append(box)
                    yield marker, (a, b)
                    break


def lay_out_plots(paths: MetricPaths, width: float, height: float) -> list[PathPlot]:
    """Return the figure's plots, each for a plot area of this size in pixels."""
    scales = {panels[0].metric: Scale(paths, panels) for panels in zip(*paths.printed_panels)}
    area = Box(0, 0, width, height)
    return [
        PathPlot(paths.lines_on(x.axis), (x, y), (scales[x.metric], scales[y.metric]), area)
        for x, y in paths.pairs
    ]


def _format_duration(tick: Tick) -> str:
    return (
        f"{tick.text} s" if tick.text[0].isdigit() else tick.text
    )  # The latter is a distribution.


def _describe_durations(ticks: Sequence[Tick]) -> str:
    shortest, longest = _format_duration(ticks[0]), _format_duration(ticks[-1])
    return f"partitions of {shortest} to {longest}" if ticks[1:] else f"partition of {longest}"


def _boxes_along(start: Pixel, end: Pixel) -> Iterator[Box]:
    """Yield small squares that cover a straight line."""
    steps = int(math.dist(start, end) / 5)
    for step in range(1, steps):
        x, y = (a + (b - a) * step / steps for a, b in zip(start, end))
        yield box_around(x, y, 5)
