"""Render a story as a static HTML table.

Each row is an event of the story and each column is a database. A cell shows the client's result
beside a picture of the nodes.
"""

from collections.abc import Sequence
from html import escape

from capray.addons.html_page import html_page
from capray.addons.play.animation.snapshot import has_locks
from capray.addons.play.player_page import read_web_asset
from capray.addons.play.site.machines_svg import machines_svg
from capray.addons.play.site.story_events import (
    EventOutcome,
    StoryEvent,
    animations_of,
    is_busy,
    list_story_events,
    verdict_cell,
)
from capray.addons.play.site.story_presentation import StoryPresentation, VariantGroup
from capray.common.theme import ValueColours, format_duration

_SYMBOLS = "★ leads. The dashed line is the cut (a network partition)."
KEY = f"A circle is a machine (a node), with what it holds. {_SYMBOLS}"
COUNTS = "The number in a machine counts the requests that it answered ok until the next step."
BANK = "Each line of boxes is what a server shows. A padlock says who has the row locked."
LOCKS = "Who takes the lock for their own is filled."
STORY_BODY = """
<main><p class="faint">{title}</p><h1>{line}</h1>{tables}
<pre>capray play {name}</pre></main>"""
ROW = '<div class="event"><time>{at}</time>{broke}{says}</div>'
CELL = """
<div class="cell {kind}{same}" data-name="{name}">
<span class="told">{told}{small}</span>{machines}</div>"""


def static_page(title: str, body: str, style: str = "", script: str = "", head: str = "") -> str:
    """Wrap `body` in a self-contained HTML document that has the styles of the story tables."""
    return html_page(title, body, read_web_asset("story.css") + style, script, head)


def story_page(presentation: StoryPresentation) -> str:
    """Return a standalone HTML page that shows a story step by step."""
    body = STORY_BODY.format(
        title=escape(presentation.title),
        line=escape(presentation.summary),
        tables=render_story_tables(presentation),
        name=escape(presentation.name),
    )
    return static_page(presentation.summary, body)


def render_story_tables(presentation: StoryPresentation) -> str:
    """Return the HTML table of a story, followed by a table for each variant with its own steps."""
    drawn = []
    for i, side in enumerate(presentation.groups):
        heading = f"<h2>{escape(side.columns[0])}</h2>" if i else ""
        drawn.append(f"{heading}{_key(side)}{render_story_table(side)}")
    return "".join(drawn)


def shows_counts(side: VariantGroup) -> bool:
    """Return whether the pictures show how many requests a machine answered, and not its value."""
    return any(
        is_busy(animation) and not animation.bank for animation in animations_of(side.player_data)
    )


def _key(side: VariantGroup) -> str:
    if shows_counts(side):
        return f'<p class="faint">A circle is a machine (a node). {_SYMBOLS} {COUNTS}</p>'
    animation = animations_of(side.player_data)[0]
    locks_alone = has_locks(animation) and not any(fault.groups for fault in animation.faults)
    if animation.bank:
        legend = BANK
    elif locks_alone:
        legend = LOCKS
    else:
        legend = KEY
    return f'<p class="faint">{legend}</p>'


def render_story_table(side: VariantGroup) -> str:
    """Return an HTML grid with a row for each event of a story and a column for each database."""
    animations, value_colours = animations_of(side.player_data), ValueColours()
    parts = ["<div></div>", *(f'<div class="head">{escape(name)}</div>' for name in side.columns)]
    for event in list_story_events(side.player_data):
        parts.append(render_event_row(event))
        drawn = [
            machines_svg(animation, event.key, cell.at, value_colours, cell.answered)
            for animation, cell in zip(animations, event.cells)
        ]
        parts += _cells(side.columns, event.cells, drawn)
    parts.append(f'<div class="event end">{animations[0].verdict.question}</div>')
    for name, animation in zip(side.columns, animations):
        last = verdict_cell(animation)
        verdict = escape(last.summary) + _small(last)
        parts.append(f'<div class="end {last.kind}" data-name="{escape(name)}">{verdict}</div>')
    many = " three" if len(animations) > 2 else ""
    return f'<div class="story{many}" style="--columns:{len(animations)}">{"".join(parts)}</div>'


def render_event_row(event: StoryEvent) -> str:
    """Return the first cell of a story table's row, which has the event's time and caption."""
    broke = f"<b>{escape(event.broke)}</b> " if event.broke else ""
    return ROW.format(at=format_duration(event.at), broke=broke, says=escape(event.description))


def _cells(names: Sequence[str], cells: Sequence[EventOutcome], drawn: Sequence[str]) -> list[str]:
    """Render the cell of each database in one row of a story's table. If all cells are identical,
    they get CSS classes that let a narrow screen show only the first.
    """
    seen = {(cell[:3], picture) for cell, picture in zip(cells, drawn)}
    alike = len(seen) == 1 and len(cells) > 1
    first_class = " same" if alike else ""
    later_class = " again" if alike else ""
    return [
        CELL.format(
            kind=cell.kind,
            same=later_class if i else first_class,
            name=escape(name),
            told=escape(cell.summary),
            small=_small(cell),
            machines=picture,
        )
        for i, (name, cell, picture) in enumerate(zip(names, cells, drawn))
    ]


def _small(cell: EventOutcome) -> str:
    return f"<small>{escape(cell.small)}</small>" if cell.small else ""
