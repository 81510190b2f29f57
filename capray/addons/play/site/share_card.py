"""Render a story as a 1200 x 630 pixel SVG picture for slides and link previews.

The card has a heading and up to three events of the story's first database, which are usually the
failure, its consequence and the end. Colours and fonts are written into the SVG, so it needs no
style sheet.
"""

from collections.abc import Sequence
from html import escape
from textwrap import wrap

from capray.addons.play.site.machines_svg import draw_machines, make_literal_colours
from capray.addons.play.site.story_events import (
    NONE,
    OK,
    WRONG,
    StoryEvent,
    animations_of,
    list_story_events,
)
from capray.addons.play.site.story_presentation import StoryPresentation
from capray.common.theme import FONT, LIGHT, ValueColours, format_duration
from capray.errors import duration_us
from capray.policies.display_names import policy_name

WIDTH, HEIGHT, EDGE, GAP = 1200, 630, 48, 24
SIZES = ((48, 46), (40, 56), (32, 70))  # (font size, maximum characters) for the title
LINES = ((32, 57), (28, 66))  # (font size, characters per line) for the summary
LETTER_PX = 12.2  # The width of a caption's character in a wide font, in pixels.
LETTER = 0.6  # The width of a bold character as a fraction of the font size.
COLOURS = {WRONG: "said", OK: "answered"}


def worst_event_index(events: Sequence[StoryEvent], database: int = 0) -> int:
    """Return the index of the event that best represents a story: the first with an anomaly,
    otherwise the first with a failed request, otherwise the last.
    """
    kinds = [event.cells[database].kind for event in events]
    return next((kinds.index(kind) for kind in (WRONG, NONE) if kind in kinds), len(kinds) - 1)


def pick_key_events(
    events: Sequence[StoryEvent], still: int | None = None, shows: Sequence[str] = ()
) -> list[StoryEvent]:
    """Choose up to three events that summarize a story: the failure, its consequence and the end.

    If that gives fewer than three, earlier events are added. `still` is the index of an event to
    use instead of the failure. If `shows` lists times, the events nearest to those times are
    returned instead.
    """
    if shows:
        times = [duration_us(at, "shows") for at in shows]
        return [min(events, key=lambda event: abs(event.at - at)) for at in times]
    first = worst_event_index(events) if still is None else still
    kind, end = events[first].cells[0].kind, len(events) - 1
    like = [i for i, event in enumerate(events) if i > first and event.cells[0].kind == kind]
    gone = [i for i in like if events[i].cells[0].has_lost_values]
    last = (gone or like or [end])[-1]
    between = range(first + 1, last)
    turns = [i for i in between if events[i].between]
    broke = [i for i in (*between, *range(first)[::-1]) if events[i].broke]
    results = [i for i in between if events[i].cells[0].summary] if kind == WRONG else []
    wanted = [first, last, *turns[:1], *results[:1], *broke[:1], *range(first)[::-1]]
    return [events[i] for i in sorted(list(dict.fromkeys(wanted))[:3])]


def render_share_card(presentation: StoryPresentation) -> str:
    """Return the SVG of a story's share card, which has a heading and up to three key events."""
    drawing = Card()
    [side, *_] = presentation.groups
    animation, value_colours, events = (
        animations_of(side.player_data)[0],
        ValueColours(),
        list_story_events(side.player_data),
    )
    for event in events:  # Assign colours to values in the same order as the story's page.
        draw_machines(animation, event.key, event.cells[0].at, value_colours)
    chosen = pick_key_events(events, presentation.key_event_index, presentation.key_event_times)
    wrong = any(event.cells[0].kind == WRONG for event in chosen)
    top = drawing.heading(presentation.title, presentation.summary, "said" if wrong else "ink")
    wide = (WIDTH - 2 * EDGE - GAP * (len(chosen) - 1)) / len(chosen)
    for i, event in enumerate(chosen):
        cell = event.cells[0]
        colours = make_literal_colours()
        machines = draw_machines(
            animation, event.key, cell.at, value_colours, colours, cell.answered
        )
        drawing.draw_event(EDGE + i * (wide + GAP), top, wide, event, machines)
    name = policy_name(presentation.policy, len(animation.names), plain=True)
    drawing.text(EDGE, 598, f"{name}, simulated", 22, "faint")
    if presentation.title:
        drawing.text(WIDTH - EDGE, 598, f"capray play {presentation.name}", 22, "ink", 700, "end")
    else:
        drawing.text(WIDTH - EDGE, 598, "capray", 22, "ink", 700, "end")
    return drawing.svg(presentation.summary)


class Card:
    """A share card under construction, as a list of SVG elements."""

    def __init__(self) -> None:
        self.parts: list[str] = []

    def text(
        self,
        x: float,
        y: float,
        content: str,
        size: float,
        colour: str = "ink",
        weight: int = 400,
        anchor: str = "start",
    ) -> None:
        """Draw one line of text on the card."""
        self.parts.append(
            f'<text x="{x:.0f}" y="{y:.0f}" font-size="{size:.3g}" font-weight="{weight}" '
            f'fill="{LIGHT[colour]}" text-anchor="{anchor}">{escape(content)}</text>'
        )

    def heading(self, title: str, line: str, colour: str) -> float:
        """Draw the title and up to two lines of summary, and return the y coordinate below them."""
        y = 84.0 if title else 36.0
        if title:
            size = next((size for size, most in SIZES if len(title) <= most), 26)
            self.text(EDGE, y, title, size, "ink", 700)
        size, most = next((option for option in LINES if len(line) <= option[1]), LINES[-1])
        for i, text in enumerate(wrap(line, most)[:2]):
            y += 48 if not i else 38
            self.text(EDGE, y, text, size, colour, 700)
        return y + 26

    def draw_event(
        self,
        x: float,
        y: float,
        wide: float,
        event: StoryEvent,
        machines: tuple[str, float, float],
    ) -> None:
        """Draw the panel of one event, with its caption, its nodes and the client's result."""
        cell, high = event.cells[0], 548 - y
        wrong = cell.kind == WRONG
        fill, edge = ("warn", "stale") if wrong else ("card", "rule")
        self.parts.append(
            f'<rect x="{x:.0f}" y="{y:.0f}" width="{wide:.0f}" height="{high:.0f}" rx="14" '
            f'fill="{LIGHT[fill]}" stroke="{LIGHT[edge]}" stroke-width="2"/>'
        )
        self.text(x + 22, y + 38, format_duration(event.at), 20, "faint")
        lines = wrap(f"{event.broke} {event.description}".strip(), int((wide - 44) / LETTER_PX))[:3]
        for i, line in enumerate(lines):
            self.text(x + 22, y + 68 + 27 * i, line, 22)
        inside, across, down = machines
        begin, end = y + 54 + 27 * len(lines), y + high - 64
        scale = min((wide - 30) / across, (end - begin) / down, 1.9)
        left = x + (wide - across * scale) / 2
        top = begin + (end - begin - down * scale) / 2
        place = f"translate({left:.0f} {top:.0f}) scale({scale:.3f})"
        self.parts.append(f'<g transform="{place}" text-anchor="middle">{inside}</g>')
        size = min(32, (wide - 36) / (LETTER * max(1, len(cell.summary))))
        colour = COLOURS.get(cell.kind, "ink")
        self.text(x + wide / 2, y + high - 26, cell.summary, size, colour, 700, "middle")

    def svg(self, title: str) -> str:
        """Return the finished card as an SVG document."""
        return (
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" '
            f'width="{WIDTH}" height="{HEIGHT}" font-family="{FONT}"><title>{escape(title)}</title>'
            f'<rect width="{WIDTH}" height="{HEIGHT}" fill="{LIGHT["paper"]}"/>'
            f"{''.join(self.parts)}</svg>"
        )
