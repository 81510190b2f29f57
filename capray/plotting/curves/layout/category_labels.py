"""Fit the label of every category below a horizontal axis, for both the SVG and the Plotly figure.

A reader can interpolate a missing number, but not a missing name, so no label is left out. Long
labels are wrapped. If a word is still wider than its category, all labels are rotated by 90
degrees.
"""

import math
import re
from collections.abc import Sequence
from typing import NamedTuple

from capray.common.theme import make_units_nonbreaking
from capray.plotting.drawing.canvas import text_width
from capray.summaries.curves.axes import CurveAxis

LABEL_SIZE = 10.5  # The largest font size in pixels.
LINE_SPACING = 1.3  # This is Plotly's, relative to the size of the font.
GAP = 5  # pixels between two labels
LONGEST_UPRIGHT = 110  # An upright label is wrapped at this many pixels, if its category has room.
MOST_LINES = 4  # A label with more lines is easier to read upright.
_PIECES = re.compile(r"[^ _-]+[ _-]*|[ _-]+")


class CategoryLabels(NamedTuple):
    """The lines of each tick's label, their font size and their direction."""

    lines: Sequence[Sequence[str]]
    size: float
    is_upright: bool

    @property
    def extra_height(self) -> int:
        """The height in pixels that the labels need beyond a single line of text."""
        if self.is_upright:
            longest = max(_width(line, self.size) for own in self.lines for line in own)
            return max(0, math.ceil(longest - self.size))
        return math.ceil(LINE_SPACING * self.size * (max(map(len, self.lines)) - 1))


def fit_category_labels(axis: CurveAxis, width: float, size: float = LABEL_SIZE) -> CategoryLabels:
    """Return the labels of all ticks for an axis that is `width` pixels wide."""
    ticks = axis.ticks
    size = min(size, LABEL_SIZE)
    slot = width / (ticks[-1].position - ticks[0].position + 1)
    level = [_wrap(tick.text, slot - GAP, size) for tick in ticks]
    fits = all(_width(line, size) <= slot - GAP for own in level for line in own)
    if fits and max(map(len, level)) <= MOST_LINES:
        return CategoryLabels(level, size, False)
    size = min(size, round(slot / 1.1, 1))
    most_lines = max(1, int(slot / (LINE_SPACING * size)))
    upright = []
    for tick in ticks:
        length = LONGEST_UPRIGHT
        while len(lines := _wrap(tick.text, length, size)) > most_lines:
            length += 20
        upright.append(lines)
    return CategoryLabels(upright, size, True)


def extra_label_height(axis: CurveAxis, width: float, size: float = LABEL_SIZE) -> int:
    """Return the pixels that the labels of an axis need beyond a single line."""
    return 0 if axis.is_numeric else fit_category_labels(axis, width, size).extra_height


def width_for_level_labels(axis: CurveAxis, size: float = LABEL_SIZE) -> int:
    """Return the width in pixels that an axis needs to show its category labels without rotation.

    The result is 0 for a numeric axis.
    """
    if axis.is_numeric:
        return 0
    ticks = axis.ticks
    widest = max(_width(line, size) for tick in ticks for line in _wrap(tick.text, 0, size))
    return math.ceil((widest + GAP + 1) * (ticks[-1].position - ticks[0].position + 1))


def _width(text: str, size: float) -> float:
    return 1.04 * text_width(text, size)  # A single word can be wider than the average.


def _wrap(text: str, width: float, size: float) -> list[str]:
    """Break a text after spaces, hyphens and underscores, but never within a word."""
    lines: list[str] = []
    for piece in _PIECES.findall(make_units_nonbreaking(text)):
        if lines and _width((lines[-1] + piece).rstrip(), size) <= width:
            lines[-1] += piece
        else:
            lines.append(piece)
    return [line.rstrip().replace("\u00a0", " ") for line in lines] or [""]
