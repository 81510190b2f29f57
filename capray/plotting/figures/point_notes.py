"""Place the short texts beside the points of a panel, such as `2 of 3`, so that none hides another.

The lines of a panel often coincide, and so would their notes. A note moves away from its point by
whole lines of text, because Plotly has no other way to move the text of a single point.
"""

from __future__ import annotations

from itertools import count
from typing import NamedTuple

from capray.measures.readings import GROWTH_MARK, UPPER_BOUND_MARK
from capray.plotting.figures.static.canvas import text_width

NOTE_SIZE = 9  # pixels
LINE_HEIGHT = 1.3 * NOTE_SIZE  # This is Plotly's line spacing.
ABOVE_POINT = 7  # pixels from a point to the baseline of the nearest note above it
BELOW_POINT = 13
LEFT_OF_ANCHOR = {"start": 0.0, "middle": 0.5, "end": 1.0}  # as fractions of a text's width


class PointNote(NamedTuple):
    """A text in the `level`-th line above a point, or below the point if `level` is negative."""

    text: str = ""
    level: int = 1
    anchor: str = "middle"

    @property
    def down(self) -> float:
        """The pixels from the point down to the baseline of the text."""
        further = LINE_HEIGHT * (abs(self.level) - 1)
        return -ABOVE_POINT - further if self.level > 0 else BELOW_POINT + further


class NotePlacer:
    """Remembers the notes of one panel. No note is raised above the pixel `top`."""

    def __init__(self, left: float, right: float, top: float) -> None:
        self.left = left
        self.right = right
        self.top = top
        self.placed: list[tuple[str, float, float, float]] = []  # text, left, right and baseline

    def place(self, x: float, y: float, text: str, size: float = NOTE_SIZE) -> PointNote:
        """Return the note for the point at a pixel, which is empty if that text is already there."""
        if not text:
            return PointNote()
        width = text_width(text, size)
        anchor = "middle"
        if x - width / 2 < self.left - 3:
            anchor = "start"
        elif x + width / 2 > self.right + 3:
            anchor = "end"
        left = x - width * LEFT_OF_ANCHOR[anchor]
        highest = max(1, int((y - self.top) / LINE_HEIGHT))
        for attempt in count(1):
            note = PointNote(text, attempt if attempt <= highest else highest - attempt, anchor)
            covered = self._texts_at(left, left + width, y + note.down)
            # Each line keeps its mark, because a user can hide the others.
            if text in (GROWTH_MARK, UPPER_BOUND_MARK):
                covered.discard(text)
            if text in covered:
                return PointNote()
            if not covered:
                break
        self.placed.append((text, left, left + width, y + note.down))
        return note

    def _texts_at(self, left: float, right: float, baseline: float) -> set[str]:
        return {
            text
            for text, start, end, y in self.placed
            if start - 5 < right and left < end + 5 and abs(y - baseline) < LINE_HEIGHT - 1
        }
