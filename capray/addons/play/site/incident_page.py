"""Render the gallery's page for one incident.

The page shows a summary with three pictures, an animation, the mitigations that were tried, a
step-by-step table and the source of the incident.
"""

from collections.abc import Sequence
from html import escape

from capray.addons.play.player_page import read_web_asset, render_player_page
from capray.addons.play.site.incidents import Incident, incidents
from capray.addons.play.site.machines_svg import machines_svg
from capray.addons.play.site.mitigations import Mitigation, MitigationCell, MitigationTable
from capray.addons.play.site.share_card import pick_key_events
from capray.addons.play.site.story_events import (
    EventOutcome,
    StoryEvent,
    animations_of,
    list_story_events,
    verdict_cell,
)
from capray.addons.play.site.story_page import (
    COUNTS,
    render_story_tables,
    shows_counts,
    static_page,
)
from capray.addons.play.site.story_presentation import (
    StoryPresentation,
    VariantGroup,
    build_player_data,
    split_source_url,
)
from capray.common.display_table import DisplayTable, TableCell, TableRow
from capray.common.theme import ValueColours, format_duration

INCIDENT = """
<header><b><a href="index.html">capray</a></b>
<a href="index.html#incidents">All incidents</a></header>
<main><p class="faint kicker">{title}</p><h1>{line}</h1><p class="lead">{story}</p>
<div class="poster">{poster}</div>
<section class="movie" hidden aria-label="The animation"><div aria-live="polite">{frames}</div>
<div class="steer"><button type="button" data-by="-1" aria-label="back">◂</button>
<button type="button" data-by="0">Pause</button>
<button type="button" data-by="1" aria-label="next">▸</button>
<a href="{player}">With every message</a><span class="dots"></span></div></section>{key}
<p class="below"><button class="go watch" type="button">▶ Watch it happen</button>
<a class="also" href="{name}.svg" download>This picture for a slide, SVG</a></p>
{helps}
<details><summary>Step by step, with what each machine held</summary>{tables}</details>
<h2>Change it</h2>{touch}<pre>capray play {name}</pre>
<h2>Where this case comes from</h2><p>{source}. capray tells it with simulated machines.</p>
<p><a href="{next}.html">Next: {next_title}</a></p></main>"""
TOUCH = """
<p><a class="go" href="play.html#story={name}">Touch it here</a>
<span class="faint">or on your machine:</span></p>"""
STILL = '<div class="{kind}"><p><time>{at}</time>{says}</p>{machines}<b>{told}</b></div>'
FRAME = """
<div class="frame" hidden><p><time>{at}</time>{says}</p><div class="sides">{sides}</div></div>"""
PANEL = '<div class="{kind}"><h2>{name}</h2>{machines}<b>{told}</b><small>{small}</small></div>'
HELPS = """
<h2>What helps</h2><div class="cure"><p>{says}</p>{lines}</div>
{table}
<p class="faint">{notes}</p>"""
PREVIEW = """
<meta property="og:title" content="{title}"><meta property="og:description" content="{line}">
<meta property="og:image" content="{url}/{picture}">
<meta name="twitter:card" content="summary_large_image">"""


def incident_page(
    presentation: StoryPresentation, url: str = "", picture: str = "", touch: bool = False
) -> str:
    """Return the HTML page of an incident.

    `url` is the site's public address and `picture` is the file name of the share card, which are
    both used for link previews. `touch` says whether the site includes the interactive page
    play.html.
    """
    after, side, value_colours = (
        _next_incident(presentation.name),
        presentation.groups[0],
        ValueColours(),
    )
    events = list_story_events(side.player_data)
    frames = "".join(
        _frame(side, event, value_colours) for event in events
    ) + _render_verdict_frame(side)
    about = {"title": escape(presentation.title), "line": escape(presentation.summary)}
    body = INCIDENT.format(
        **about,
        story=escape(f"{presentation.story}."),
        poster="".join(
            _still(side, event, value_colours)
            for event in pick_key_events(events, shows=presentation.key_event_times)
        ),
        frames=frames,
        key=f'<p class="faint below">{COUNTS}</p>' if shows_counts(side) else "",
        player=player_file(presentation.name),
        helps=_render_mitigations(presentation.mitigations) if presentation.mitigations else "",
        tables=render_story_tables(presentation),
        touch=TOUCH.format(name=presentation.name) if touch else "",
        source=_render_source(presentation.source),
        name=presentation.name,
        next=after.file,
        next_title=escape(after.title),
    )
    head = f'<meta name="description" content="{about["line"]}">'
    if url:
        head += PREVIEW.format(**about, url=escape(url.rstrip("/")), picture=picture)
    return static_page(
        presentation.summary,
        body,
        read_web_asset("site.css") + read_web_asset("incident.css"),
        read_web_asset("incident.js"),
        head,
    )


def player_file(name: str) -> str:
    """Return the file name of the player page for the incident `name`."""
    return f"{name}.film.html"


def player_page(presentation: StoryPresentation, touch: bool = False) -> str:
    """Return the HTML of the `capray play` player with an incident's animations embedded."""
    links = {f"{presentation.name}.html": "What helps"}
    links |= {f"play.html#story={presentation.name}": "Touch it here"} if touch else {}
    return render_player_page(
        build_player_data(presentation), links, "" if touch else f"capray play {presentation.name}"
    )


# ---- Pictures and animation ----------------------------------------------------------------------
def _render_caption(event: StoryEvent) -> str:
    broke = f"<em>{escape(event.broke)}</em> " if event.broke else ""
    return broke + escape(event.description)


def _machines(
    side: VariantGroup, column: int, event: StoryEvent, value_colours: ValueColours
) -> str:
    animation, cell = animations_of(side.player_data)[column], event.cells[column]
    return machines_svg(animation, event.key, cell.at, value_colours, cell.answered)


def _still(side: VariantGroup, event: StoryEvent, value_colours: ValueColours) -> str:
    cell = event.cells[0]
    return STILL.format(
        kind=cell.kind,
        at=format_duration(event.at),
        says=_render_caption(event),
        machines=_machines(side, 0, event, value_colours),
        told=escape(cell.summary),
    )


def _panel(name: str, cell: EventOutcome, machines: str) -> str:
    result, small = escape(cell.summary), escape(cell.small)
    return PANEL.format(
        kind=cell.kind, name=escape(name), machines=machines, told=result, small=small
    )


def _frame(side: VariantGroup, event: StoryEvent, value_colours: ValueColours) -> str:
    panels = (
        _panel(name, cell, _machines(side, column, event, value_colours))
        for column, (name, cell) in enumerate(zip(side.columns, event.cells))
    )
    return FRAME.format(
        at=format_duration(event.at), says=_render_caption(event), sides="".join(panels)
    )


def _render_verdict_frame(side: VariantGroup) -> str:
    """Render the last frame of the animation, which shows the verdict for each database."""
    animations = animations_of(side.player_data)
    panels = (
        _panel(name, cell, "") for name, cell in zip(side.columns, map(verdict_cell, animations))
    )
    return FRAME.format(at="In the end", says=animations[0].verdict.question, sides="".join(panels))


# ---- Mitigations ---------------------------------------------------------------------------------
def _render_mitigations(table: MitigationTable) -> str:
    best = table.best
    first, stop, rest = table.summary.partition(". ")
    files = best.lines.items() if best else ()
    lines = "\n".join(
        f"<small>{escape(file)}</small>\n" + escape("\n".join(settings)) for file, settings in files
    )
    rows = [_row(tried, table.heads, cells) for tried, cells in zip(table.tried, table.rows)]
    classes = [{"class": "best" if tried.best else ""} for tried in table.tried]
    return HELPS.format(
        says=f"<b>{escape(first + stop)}</b>{escape(rest)}",
        lines=f"<pre>{lines}</pre>" if lines else "",
        table=DisplayTable(rows, [("tried", *table.heads)]).html("tried", classes, scroll=False),
        notes=escape(" ".join([*table.alike, table.method])),
    )


def _row(tried: Mitigation, heads: Sequence[str], cells: Sequence[MitigationCell]) -> TableRow:
    # A mitigation is often named by its only configuration line, which is then not repeated.
    config = [line for settings in tried.lines.values() for line in settings if line != tried.name]
    lines = "".join(f"<code>{escape(line)}</code>" for line in config)
    results = (
        TableCell(
            html=f"<span>{escape(cell.result)}<small>{escape(cell.small)}</small></span>",
            attributes={"data-is": head, "class": cell.kind},
        )
        for head, cell in zip(heads, cells)
    )
    return [TableCell(html=escape(tried.name) + lines), *results]


def _next_incident(name: str) -> Incident:
    """Return the incident that follows `name` in the gallery. The first follows the last."""
    catalog = list(incidents().values())
    names = [incident.file for incident in catalog]
    return catalog[(names.index(name) + 1) % len(catalog)]


def _render_source(source: str) -> str:
    """Render an incident's source as HTML, which is a link if the source contains a URL."""
    citation, address = split_source_url(source)
    citation = citation.rstrip(".?")
    return f'<a href="{escape(address)}">{escape(citation)}</a>' if address else escape(citation)
