"""Make the texts of a Plotly figure, and the room around its panels, follow the layout's font size.

capray places headings and labels itself, so Plotly's automatic margins cannot make room for them.
A callback therefore scales every text and every gap between the panels by the same factor. The
figure grows with them. If the user has set a width or a height, the panels take what remains.
"""

from collections.abc import Iterable, Sequence
from typing import Any

import numpy as np
import plotly.graph_objects as go

SCREEN_WIDTH = 800  # pixels: the least width that a figure is laid out for, half of a screen
FONT_SIZE = 12  # pixels: the layout's font size that a figure is laid out for
MOST_GAPS = 0.8  # The panels keep the rest of a figure that is too small for its texts.


def follow_font_size(figure: go.Figure) -> None:
    """Adapt `figure` whenever its font size, template, width or height changes."""
    figure.layout.on_change(_Scaler(figure).adapt, "font.size", "template", "width", "height")


class _Direction:
    """The panels and the gaps between them along the width (`x`) or the height (`y`) of a figure."""

    def __init__(self, name: str, axes: Iterable[Any], length: float, margins: float) -> None:
        self.name = name
        self.axes = [axis for axis in axes if axis.domain]
        self.length = length
        self.margins = margins
        domains = [axis.domain for axis in self.axes] or [(0, 1)]
        self.edges = np.unique([0, 1, *np.ravel(domains)])  # as fractions of the plotting area
        self.pieces = np.diff(self.edges)
        middles = self.edges[:-1] + self.pieces / 2
        self.is_gap = np.array([not any(a < it < b for a, b in domains) for it in middles])

    def fit(self, length: float, factor: float, placed: Sequence[Any]) -> None:
        """Give the gaps `factor` times their original pixels in a figure of `length` pixels.

        The annotations and shapes in `placed` move with the panels.
        """
        gaps = self.pieces[self.is_gap].sum()
        if not gaps:
            return
        pixels = factor * gaps * (self.length - self.margins)
        wanted = min(MOST_GAPS, pixels / max(1, length - factor * self.margins))
        stretch = np.where(self.is_gap, wanted / gaps, (1 - wanted) / (1 - gaps))
        edges = np.concatenate([[0], np.cumsum(self.pieces * stretch)]).clip(0, 1)

        def move(position: float) -> float:
            return float(np.interp(position, self.edges, edges)) if 0 < position < 1 else position

        for axis in self.axes:
            axis.domain = [move(end) for end in axis.domain]
        for part in placed:
            for key in (self.name, f"{self.name}0", f"{self.name}1"):
                if part[f"{self.name}ref"] == "paper" and key in part and part[key] is not None:
                    part[key] = move(part[key])
        self.edges = edges


class _Scaler:
    """Applies each change relative to the last, so that the user's other changes are kept."""

    def __init__(self, figure: go.Figure) -> None:
        layout = figure.layout
        left, right, top, bottom = (layout.margin[side] or 0 for side in "lrtb")
        self.figure = figure
        self.across = _Direction("x", figure.select_xaxes(), SCREEN_WIDTH, left + right)
        self.down = _Direction("y", figure.select_yaxes(), layout.height, top + bottom)
        self.factor = 1.0
        self.size = {"width": layout.width, "height": layout.height}  # as of the last change
        self.set_by_user: set[str] = set()
        self.title_top = (1 - layout.title.y) * layout.height  # pixels
        self.title_y = layout.title.y

    def adapt(self, layout: go.Layout, *_: object) -> None:
        """Scale the texts to the layout's font size, and fit the panels into the figure's size."""
        factor = (layout.font.size or layout.template.layout.font.size or FONT_SIZE) / FONT_SIZE
        resized = {name for name, length in self.size.items() if layout[name] != length}
        if factor == self.factor and not resized:
            return
        self.set_by_user |= resized
        # Without a width, a figure fills its window.
        width = round(factor * SCREEN_WIDTH) if factor > 1 else None
        self.size = {"width": width, "height": round(factor * self.down.length)}
        self.size |= {name: layout[name] for name in self.set_by_user}
        self._scale_pixels(factor / self.factor)
        self.factor = factor
        height = self.size["height"] or self.down.length
        placed = [*layout.annotations, *layout.shapes]
        self.across.fit(self.size["width"] or SCREEN_WIDTH, factor, placed)
        self.down.fit(height, factor, placed)
        if layout.title.y == self.title_y:
            self.title_y = layout.title.y = max(0, 1 - factor * self.title_top / height)
        with self.figure.batch_update():  # This calls `adapt` only after both have changed.
            layout.update(self.size)

    def _scale_pixels(self, ratio: float) -> None:
        layout = self.figure.layout
        axes = [*self.figure.select_xaxes(), *self.figure.select_yaxes()]
        fonts = [
            layout.title.font,
            *(text.font for text in layout.annotations),
            *(font for axis in axes for font in (axis.tickfont, axis.title.font)),
            *(trace.textfont for trace in self.figure.select_traces({"type": "scatter"})),
        ]
        lengths = [
            *((font, "size") for font in fonts),
            *((text, shift) for text in layout.annotations for shift in ("xshift", "yshift")),
            *((layout.margin, side) for side in "lrtb"),
        ]
        for part, key in lengths:
            if part[key] is not None:
                part[key] = np.multiply(part[key], ratio).tolist()
