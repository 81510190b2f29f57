"""Draw the outcome of a hundred produced messages for each of several configurations.

A message arrived, was acknowledged and then lost, or was never acknowledged. The figure uses the
dots and the dimensions of `headline_figure/dots.py`.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from capray.common import theme
from capray.common.theme import LIGHT, percent
from capray.plotting.drawing.canvas import Drawing
from capray.plotting.headline_figure.dots import NARROW, WIDE

COUNT, DEEP = 100, 4  # the dots of one configuration, and their number of rows
LEGEND = (
    ("answered", "arrived", 76),
    ("stale", "acknowledged, then lost", 186),
    ("missing", "not acknowledged", 0),
)


class MessageOutcomes(NamedTuple):
    """The fractions of a configuration's messages that arrived, or were acknowledged and then lost.

    `name` describes the configuration, and `exact` gives its settings as an operator types them.
    """

    name: str
    exact: str
    arrived: float
    lost: float


def draw_messages(
    title: str,
    groups: Mapping[str, Sequence[MessageOutcomes]],
    wide: bool = True,
    colours: Mapping[str, str] = LIGHT,
    titled: bool = True,
) -> str:
    """Return the figure of message outcomes as SVG.

    `groups` maps each heading to the configurations below it. `title` is drawn above the figure
    only if `titled` is true.
    """
    figure = MessagesDrawing(wide, colours)
    if titled:
        figure.title(title, wide)
    figure.legend()
    for heading, fates in groups.items():
        figure.y += 28
        figure.text(0, heading, 15, weight=700)
        figure.y += 10
        for fate in fates:
            figure.row(fate)
    return figure.svg(title)


class MessagesDrawing(Drawing):
    """A drawing of the message outcomes, with one method for each of its parts."""

    def __init__(self, wide: bool, colours: Mapping[str, str]) -> None:
        form = WIDE if wide else NARROW
        super().__init__(form.width, dict(colours))
        self.wide, self.pitch, self.left = wide, form.pitch, form.left
        self.right = form.left + COUNT / DEEP * form.pitch

    def legend(self) -> None:
        """Draw the legend that explains the three kinds of dot."""
        self.y += 18
        self.text(0, f"Each dot is one of {COUNT} messages:", 13, "faint")
        x = 230.0 if self.wide else 0.0
        self.y += 0 if self.wide else 21
        for mark, meaning, width in LEGEND:
            if not (self.wide or width):  # A narrow figure has no room for the last entry.
                x, self.y = 0.0, self.y + 21
            self.marks(mark, [(x + 5, self.y - 4.5)], 10)
            self.text(x + 15, meaning, 13)
            x += width

    def row(self, fate: MessageOutcomes) -> None:
        """Draw the name, the dots and the percentages of one configuration."""
        self.y += 0 if self.wide else 16
        self.text(0, fate.name, 14, weight=600, down=20 if self.wide else 0)
        self.y += 0 if self.wide else 16
        self.text(0, fate.exact, 12, "faint", down=37 if self.wide else 0)
        self.y += 0 if self.wide else 6
        counts = theme.allocate_dots(COUNT, fate.arrived + fate.lost, fate.lost)
        first = 0
        for mark, count in (
            ("answered", counts.answered),
            ("stale", counts.stale),
            ("missing", counts.missing),
        ):
            spots = [self._spot(i) for i in range(first, first + count)]
            self.marks(mark, spots, self.pitch - 2.4)
            first += count
        self.numbers(fate)
        self.y += DEEP * self.pitch + (14 if self.wide else 30)

    def _spot(self, number: int) -> tuple[float, float]:
        """Return the centre of the dot with this index. The dots fill one column after another."""
        column, row = divmod(number, DEEP)
        return self.left + (column + 0.5) * self.pitch, self.y + (row + 0.5) * self.pitch

    def numbers(self, fate: MessageOutcomes) -> None:
        """Write the percentages of messages that arrived and were lost, beside or below the
        dots.
        """
        labels = [(f"{percent(fate.arrived)} arrived", "answered")]
        labels += [(f"{percent(fate.lost)} lost", "said")] if fate.lost > 0 else []
        for i, (words, colour) in enumerate(labels):
            x = self.right + 12 if self.wide else self.left + 130 * i
            down = 20 + 18 * i if self.wide else DEEP * self.pitch + 16
            self.text(x, words, 14, colour, 700, down=down)
