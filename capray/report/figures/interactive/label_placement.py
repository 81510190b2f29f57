"""Names beside their points: where a text stands so that it covers nothing.

Decides: which points stand together, and where their names go.
May not know: what a point means. All lengths are pixels of the plot, y downwards; what a text takes
is estimated from its number of letters, as no font is known here.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import NamedTuple

LETTER, LINE = 7.0, 16.0  # of a text of 12 pixels
GAPS = (5.0, 20.0, 38.0, 60.0, 90.0, 130.0)
LED_FROM = 30.0  # a text farther away has a line to its point


class Box(NamedTuple):
    """A part of the plot."""

    left: float
    top: float
    right: float
    bottom: float

    def shared(self, other: Box) -> float:
        """The area that two have in common."""
        left, top, right, bottom = self
        if other[0] >= right or other[2] <= left or other[1] >= bottom or other[3] <= top:
            return 0.0
        across = min(right, other[2]) - max(left, other[0])
        return across * (min(bottom, other[3]) - max(top, other[1]))

    @property
    def area(self) -> float:
        """Its area."""
        return (self.right - self.left) * (self.bottom - self.top)


class LabelPosition(NamedTuple):
    """Where a text stands: its anchor's distance from the middle of its points, and which of its
    sides the anchor is on."""

    dx: float
    dy: float
    xanchor: str
    yanchor: str
    box: Box
    led: bool


def box_around(x: float, y: float, size: float) -> Box:
    """A mark of that size."""
    return Box(x - size / 2, y - size / 2, x + size / 2, y + size / 2)


def group_overlapping_marks(places: Sequence[tuple[float, float]], size: float) -> list[list[int]]:
    """The points whose marks of that size would touch, together; each set of them in its order.
    Marks of a group stand side by side, so a group is as wide as its marks are."""
    groups = [[i] for i in range(len(places))]

    def touch(one: list[int], other: list[int]) -> bool:
        return _extent(places, one, size).shared(_extent(places, other, size)) > 0

    while pair := next((two for two in combinations(groups, 2) if touch(*two)), None):
        one, other = pair
        one[:] = sorted(one + other)
        groups.remove(other)
    return groups


def spread_marks(
    places: Sequence[tuple[float, float]], group: Sequence[int], size: float
) -> dict[int, tuple[float, float]]:
    """Where the marks of a group stand: each at its own height, one beside the other."""
    middle = sum(places[i][0] for i in group) / len(group)
    return {
        i: (middle + (at - (len(group) - 1) / 2) * size, places[i][1]) for at, i in enumerate(group)
    }


def _extent(places: Sequence[tuple[float, float]], group: Sequence[int], size: float) -> Box:
    return bounding_box(
        [box_around(*at, size) for at in spread_marks(places, group, size).values()]
    )


def bounding_box(boxes: Sequence[Box]) -> Box:
    """The smallest one that holds all of these."""
    return Box(
        min(box.left for box in boxes),
        min(box.top for box in boxes),
        max(box.right for box in boxes),
        max(box.bottom for box in boxes),
    )


def place_label(
    mark: Box, lines: Sequence[str], plot: Box, taken: Sequence[Box], faint: Sequence[Box]
) -> LabelPosition:
    """The best place for a text beside its mark: inside the plot, on nothing that is `taken`, on as
    little as can be of what is `faint`, and near."""
    wide, high = LETTER * max(map(len, lines)) + 6, LINE * len(lines) + 2

    def cost(spot: LabelPosition) -> float:
        outside = 1 - spot.box.shared(plot) / spot.box.area
        covers = sum(spot.box.shared(other) for other in taken) / spot.box.area
        crosses = sum(spot.box.shared(other) for other in faint) / spot.box.area
        far = abs(spot.dx) + abs(spot.dy)
        return 1000 * outside + 100 * covers + 30 * crosses + 0.01 * far

    return min(_spots(mark, wide, high), key=cost)


def _spots(mark: Box, wide: float, high: float) -> Iterator[LabelPosition]:
    middle, centre = (mark.left + mark.right) / 2, (mark.top + mark.bottom) / 2
    for gap in GAPS:
        xs = (("right", mark.left - gap), ("center", middle), ("left", mark.right + gap))
        ys = (("bottom", mark.top - gap), ("middle", centre), ("top", mark.bottom + gap))
        for xanchor, x in xs:
            left = x - {"left": 0.0, "center": wide / 2, "right": wide}[xanchor]
            for yanchor, y in ys:
                if (xanchor, yanchor) != ("center", "middle"):
                    top = y - {"top": 0.0, "middle": high / 2, "bottom": high}[yanchor]
                    box = Box(left, top, left + wide, top + high)
                    yield LabelPosition(
                        x - middle, y - centre, xanchor, yanchor, box, gap > LED_FROM
                    )
