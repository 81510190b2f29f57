"""Choose the colour, marker and dash of each configuration, so that the figures agree.

The common configurations have a preferred style that follows from their policy and label, so etcd
is blue in the report, in a comparison and in the README. Any other configuration gets the colour
and the marker that are used least, which depends on the other configurations of the sweep. The
configurations of one product share a colour where the palette is too small to separate them.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from capray.common.theme import LINES
from capray.policies.profiles import registered_profile

CORE_LABELS = (  # the configurations of the nine-database sweep that get their preferred styles first
    "cassandra ONE, RF n",
    "redis",
    "cassandra QUORUM, RF n",
    "zookeeper, leader in minority",
    "etcd",
    "rdbms, server in minority",
)
# These replace the theme's darkest colours, so that one palette works on light and dark pages.
GREY, WINE, INDIGO = "#6e7781", "#b03a72", "#7060d0"
COLOURS = {**LINES, "black": GREY, "wine": WINE, "indigo": INDIGO}
PALETTE = tuple(COLOURS.values())
# Each of these colours is too close to another to share a panel with it.
SIMILAR_COLOURS = {COLOURS["teal"]: COLOURS["green"], COLOURS["purple"]: WINE}
MARKERS = (
    *("circle", "square", "diamond", "triangle-up", "triangle-down", "pentagon"),
    *("star", "hexagram", "cross", "x", "bowtie", "hourglass"),
)
DASHES = ("solid", "dash", "dot", "dashdot", "longdash")
OVERLAY_DASHES = (*DASHES, "longdashdot")


class LineStyle(NamedTuple):
    """The colour, marker and dash that distinguish a line in a plot."""

    colour: str
    marker: str
    dash: str


def preferred_styles(policy: str) -> dict[str, LineStyle]:
    """Return the line styles that a policy's profile defines for its configurations.

    Each key is a piece of text. Its style applies to the configurations whose label contains it.
    """
    styles = registered_profile(policy).line_styles
    return {
        text: LineStyle(COLOURS.get(colour, colour), *rest)
        for text, (colour, *rest) in styles.items()
    }


def assign_configuration_styles(policies: Mapping[str, str]) -> dict[str, LineStyle]:
    """Return a line style for each label in `policies`, which maps labels to policy names.

    If a label has no preferred style, or another label has already taken that style, the label gets
    the colour and the marker that are used least.
    """
    styles: dict[str, LineStyle] = {}
    for label in sorted(policies, key=lambda label: label not in CORE_LABELS):
        options = preferred_styles(policies[label])
        style = next((style for text, style in options.items() if text in label.lower()), None)
        if style is not None and style not in styles.values():
            styles[label] = style
    for label in policies:
        if label not in styles:
            styles[label] = _unused_style(list(styles.values()))
    return {label: styles[label] for label in policies}


def _unused_style(used: list[LineStyle]) -> LineStyle:
    """Return a style made of the colour and the marker that are used least."""
    colour = min(PALETTE, key=[style.colour for style in used].count)
    marker = min(MARKERS, key=[style.marker for style in used].count)
    turn = len(used) % len(DASHES)
    candidates = [LineStyle(colour, marker, dash) for dash in (*DASHES[turn:], *DASHES[:turn])]
    return next((style for style in candidates if style not in used), candidates[0])


def make_distinguishable(styles: Sequence[LineStyle]) -> list[LineStyle]:
    """Return styles for lines that share a panel, changed so that they also differ in greyscale.

    A colour, marker or dash is replaced only if an earlier line already uses it.
    """
    colours = _replace_repeats([style.colour for style in styles], PALETTE, SIMILAR_COLOURS)
    markers = _replace_repeats([style.marker for style in styles], MARKERS, {})
    dashes = _replace_repeats([style.dash for style in styles], OVERLAY_DASHES, {})
    return list(map(LineStyle, colours, markers, dashes))


def _replace_repeats(
    values: Sequence[str], choices: Sequence[str], similar: Mapping[str, str]
) -> list[str]:
    """Return `values` with each repetition replaced by an unused item of `choices`.

    A repetition stays if no choice is left. `similar` maps a value to another that looks alike, and
    the two count as the same value.
    """
    looks = [similar.get(value, value) for value in values]
    unused = (choice for choice in choices if choice not in looks and choice not in similar)
    return [
        next(unused, value) if looks[index] in looks[:index] else value
        for index, value in enumerate(values)
    ]
