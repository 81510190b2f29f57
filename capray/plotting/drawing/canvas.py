"""Provide `Drawing`, a small SVG builder that the static figures fill from top to bottom.

A drawing looks its colours up by name. A figure inside a page uses the page's CSS variables
(`PAGE`), so that it follows the light or dark theme. The outcomes of requests are drawn as blue
dots, orange dots and rings, which stay distinguishable in greyscale and for readers with red-green
colour blindness.
"""

import textwrap
from collections.abc import Callable, Mapping
from html import escape

from capray.common.theme import DARK, FONT, LIGHT, make_units_nonbreaking

PAGE = {
    name: f"var(--{name})" for name in LIGHT
}  # `capray.common.theme.css` defines these variables.


class Drawing:
    """An SVG that grows downwards. `y` is the vertical position of the next element."""

    def __init__(self, width: float, colours: dict[str, str]) -> None:
        self.width, self.colours = width, colours
        self.y = 0.0
        self.parts: list[str] = []

    def title(self, content: str, wide: bool) -> None:
        """Write a bold title in lines of similar length, and move `y` below the title."""
        for line in wrap_evenly(content, 50 if wide else 32):
            self.y += 32 if wide else 24
            self.text(0, line, 26 if wide else 18, weight=700)
        self.y += 12

    def text(
        self,
        x: float,
        content: str,
        size: float = 13,
        colour: str = "ink",
        weight: int = 400,
        anchor: str = "start",
        down: float = 0.0,
    ) -> None:
        """Write a text whose baseline is `down` pixels below `y`."""
        look = f'font-size="{size:g}" fill="{self.colours[colour]}"'
        look += f' font-weight="{weight}"' if weight != 400 else ""
        look += f' text-anchor="{anchor}"' if anchor != "start" else ""
        place = f'x="{x:g}" y="{self.y + down:g}"'
        self.parts.append(f"<text {place} {look}>{escape(content)}</text>")

    def go_on(self, content: str, colour: str, look: str = "") -> None:
        """Append words in another colour to the text that was written last.

        `look` holds further SVG attributes of the words.
        """
        attributes = f'fill="{self.colours[colour]}" {look}'.strip()
        more = f"<tspan {attributes}> {escape(content)}</tspan></text>"
        self.parts[-1] = self.parts[-1].removesuffix("</text>") + more

    def path(self, way: str, colour: str, width: float, look: str = "") -> None:
        """Draw the SVG path `way` as a line, unless the path is empty."""
        if way:
            line = f'stroke="{self.colours[colour]}" stroke-width="{width:g}"'
            self.parts.append(f'<path d="{way}" fill="none" {line} {look}/>')

    def marks(self, mark: str, spots: list[tuple[float, float]], size: float) -> None:
        """Draw a dot at each of `spots`, in the colour of the request outcome named by `mark`.

        The outcome `missing` is drawn as rings instead of dots.
        """
        if mark != "missing":
            way = "".join(f"M{x:.4g} {y:.5g}h0" for x, y in spots)
            self.path(way, mark, size, 'stroke-linecap="round"')
            return
        r = size / 2 - 0.7
        ring = f"a{r:g} {r:g} 0 1 0 {2 * r:g} 0a{r:g} {r:g} 0 1 0 {-2 * r:g} 0"
        self.path("".join(f"M{x - r:.4g} {y:.5g}{ring}" for x, y in spots), mark, 1.2)

    @property
    def in_page(self) -> bool:
        """Whether the drawing is embedded in an HTML page, whose script can handle clicks."""
        return self.colours["ink"].startswith("var(")

    def make_button(self, first: int, top: float, does: str, **data: str) -> None:
        """Group the SVG elements from `self.parts[first]` on into one clickable button.

        The button reaches from the pixel `top` down to the current `y`. `does` is its tooltip, and
        `data` becomes `data-` attributes for the page's script.
        """
        attributes = "".join(f' data-{name}="{escape(value)}"' for name, value in data.items())
        place = f'x="-6" y="{top:g}" width="{self.width + 6:g}" height="{self.y - top:g}"'
        self.parts[first:] = [
            f'<g class="button" tabindex="0" role="button"{attributes}>',
            # The title is only a tooltip, because a button's name must be its visible text.
            f'<rect {place} rx="6" fill="transparent"><title>{escape(does)}</title></rect>',
            *self.parts[first:],
            "</g>",
        ]

    def svg(self, title: str) -> str:
        """Return the finished SVG. `title` is its description for screen readers."""
        size = f'viewBox="0 0 {self.width:g} {self.y:g}" width="{self.width:g}" height="{self.y:g}"'
        # An image cannot contain controls, so a drawing with buttons is a group.
        role = "group" if any('role="button"' in part for part in self.parts) else "img"
        return (
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="{FONT}" role="{role}">'
            f"<title>{escape(title)}</title>{''.join(self.parts)}</svg>"
        )


def text_width(text: str, size: float) -> float:
    """Estimate the width of a text in pixels, assuming the widest font that a viewer may use."""
    return size * (0.55 * len(text) + 0.17 * sum(letter.isupper() for letter in text))


def wrap_evenly(text: str, most: int) -> list[str]:
    """Wrap a text into the fewest lines of at most `most` characters, all of similar length.

    A number is never separated from its unit, and a word is broken only if no line can hold it.

    >>> wrap_evenly("Linearizable trials", 16)
    ['Linearizable', 'trials']
    """
    whole = make_units_nonbreaking(text)
    count = len(textwrap.wrap(whole, most))
    if not count:
        return []
    least = min(most, max(len(text) // count, *map(len, whole.split(" "))))
    tried = (textwrap.wrap(whole, width) for width in range(least, most + 1))
    lines = next((wrapped for wrapped in tried if len(wrapped) == count), [text])
    return [line.replace("\u00a0", " ") for line in lines]


def render_responsive(draw: Callable[[bool], str]) -> str:
    """Return HTML with a desktop and a phone version of a figure, which `draw(is_wide)` draws."""
    return f"<div class=desk>{draw(True)}</div><div class=phone>{draw(False)}</div>"


def render_svg_versions(
    name: str, draw: Callable[[bool, Mapping[str, str]], str]
) -> dict[str, str]:
    """Return the wide, narrow, light and dark versions of a figure, keyed by file name.

    `draw(is_wide, colours)` draws one version.
    """
    return {
        f"{name}{'' if wide else '-narrow'}{theme}.svg": draw(wide, colours)
        for wide in (True, False)
        for theme, colours in (("", LIGHT), ("-dark", DARK))
    }
