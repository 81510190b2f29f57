"""Figures that need no script: SVG, drawn line by line from the top.

Decides: the colours and the type of the headline figure, a trial and the small panels.
May not know: what is drawn.

Blue, orange and empty stay apart in grey and for people who do not tell red from green. In a page
the colours are its own, light or dark.
"""

from __future__ import annotations

import textwrap
from collections.abc import Callable, Mapping
from html import escape

from capray.theme import DARK, FONT, LIGHT, make_units_nonbreaking

PAGE = {name: f"var(--{name})" for name in LIGHT}  # as look.css() defines them


class Drawing:
    """An SVG that grows downwards: `y` is where the next thing stands."""

    def __init__(self, width: float, colours: dict[str, str]) -> None:
        self.width, self.colours = width, colours
        self.y = 0.0
        self.parts: list[str] = []

    def title(self, said: str, wide: bool) -> None:
        """The bold sentence, in lines about as long as one another."""
        for line in wrap_evenly(said, 50 if wide else 32):
            self.y += 32 if wide else 24
            self.text(0, line, 26 if wide else 18, weight=700)
        self.y += 12

    def text(
        self,
        x: float,
        said: str,
        size: float = 13,
        colour: str = "ink",
        weight: int = 400,
        anchor: str = "start",
        down: float = 0.0,
    ) -> None:
        """Write at the height of `y`, or `down` from there."""
        look = f'font-size="{size:g}" fill="{self.colours[colour]}"'
        look += f' font-weight="{weight}"' if weight != 400 else ""
        look += f' text-anchor="{anchor}"' if anchor != "start" else ""
        place = f'x="{x:g}" y="{self.y + down:g}"'
        self.parts.append(f"<text {place} {look}>{escape(said)}</text>")

    def go_on(self, said: str, colour: str) -> None:
        """Write on behind the last text, in another colour."""
        more = f'<tspan fill="{self.colours[colour]}"> {escape(said)}</tspan></text>'
        self.parts[-1] = self.parts[-1].removesuffix("</text>") + more

    def path(self, way: str, colour: str, width: float, look: str = "") -> None:
        """Stroke a path; nothing where it is empty."""
        if way:
            line = f'stroke="{self.colours[colour]}" stroke-width="{width:g}"'
            self.parts.append(f'<path d="{way}" fill="none" {line} {look}/>')

    def marks(self, mark: str, spots: list[tuple[float, float]], size: float) -> None:
        """Dots of one kind as a single path: full ones, or rings."""
        if mark != "missing":
            way = "".join(f"M{x:.4g} {y:.5g}h0" for x, y in spots)
            self.path(way, mark, size, 'stroke-linecap="round"')
            return
        r = size / 2 - 0.7
        ring = f"a{r:g} {r:g} 0 1 0 {2 * r:g} 0a{r:g} {r:g} 0 1 0 {-2 * r:g} 0"
        self.path("".join(f"M{x - r:.4g} {y:.5g}{ring}" for x, y in spots), mark, 1.2)

    @property
    def in_page(self) -> bool:
        """Whether it stands in a page, whose script answers clicks."""
        return self.colours["ink"].startswith("var(")

    def make_button(self, first: int, top: float, does: str, **data: str) -> None:
        """Let a click on all that was drawn since the part `first`, and below `top`, do something;
        `does` says what, `data` is what the page's script is told."""
        told = "".join(f' data-{name}="{escape(value)}"' for name, value in data.items())
        place = f'x="-6" y="{top:g}" width="{self.width + 6:g}" height="{self.y - top:g}"'
        self.parts[first:] = [
            f'<g class="button" tabindex="0" role="button"{told}>',
            # The title is only a tooltip, because a button's name must be its visible text.
            f'<rect {place} rx="6" fill="transparent"><title>{escape(does)}</title></rect>',
            *self.parts[first:],
            "</g>",
        ]

    def svg(self, title: str) -> str:
        """The whole drawing; `title` is what is read aloud."""
        size = f'viewBox="0 0 {self.width:g} {self.y:g}" width="{self.width:g}" height="{self.y:g}"'
        # An image cannot contain controls, so a drawing with buttons is a group.
        role = "group" if any('role="button"' in part for part in self.parts) else "img"
        return (
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="{FONT}" role="{role}">'
            f"<title>{escape(title)}</title>{''.join(self.parts)}</svg>"
        )


def wrap_evenly(said: str, most: int) -> list[str]:
    """As few lines of so many letters as hold a text, about as long as one another. A number and
    its unit stay together."""
    whole = make_units_nonbreaking(said)
    count = len(textwrap.wrap(whole, most))
    tried = (textwrap.wrap(whole, width) for width in range(len(said) // max(1, count), most + 1))
    lines = next((wrapped for wrapped in tried if len(wrapped) == count), [said])
    return [line.replace("\u00a0", " ") for line in lines]


def render_responsive(draw: Callable[[bool], str]) -> str:
    """A figure in a page: one for desks, another for telephones. `draw`: of whether it is wide."""
    return f"<div class=desk>{draw(True)}</div><div class=phone>{draw(False)}</div>"


def render_svg_versions(
    name: str, draw: Callable[[bool, Mapping[str, str]], str]
) -> dict[str, str]:
    """A figure for wide and narrow places, light and dark, by the names of its files. `draw`: of
    whether it is wide, and the colours."""
    return {
        f"{name}{'' if wide else '-narrow'}{theme}.svg": draw(wide, colours)
        for wide in (True, False)
        for theme, colours in (("", LIGHT), ("-dark", DARK))
    }
