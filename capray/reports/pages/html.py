"""Assemble a self-contained HTML page from `page.html`, `page.css`, `page.js` and its sections.

Sections embed their data with `embed_json`. `page_text` collects that data into lines of the form
name, tab, JSON. The lines and plotly.js are stored deflated (RFC 1950) and base64-encoded, which
takes about a third of the space. Browsers since 2023 unpack them with `DecompressionStream`.

The page draws a figure only when the figure is about to scroll into view, or before printing. Each
figure's box has its final height from the start, so that the layout does not shift.
"""

import base64
import html
import json
import re
import time
import zlib
from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from pathlib import Path
from string import Template
from typing import Any, NamedTuple

from capray.common import theme
from capray.common.atomic_write import replace_file
from capray.common.theme import make_units_nonbreaking

LESSON = "lesson.html"  # the lesson of `capray play`, which is written beside a sweep's report
INSIDE = {  # short descriptions of the sections, for folded headings and for links
    "single": "with the outcome of each request over time",
    "theorem": "what it predicts for each configuration",
    "numbers": "one row for each configuration",
    "further": "with a menu that chooses the metric",
    "allowed": "the highest availability that any protocol could reach",
    "trials": "a sortable table with the command that replays each trial",
    "definitions": "each metric with its definition and its source",
    "run": "the command that gives identical results",
}
HERE = Path(__file__).parent
CSS, JS, FRAME = (
    (HERE / name).read_text(encoding="utf-8") for name in ("page.css", "page.js", "page.html")
)
# plotly.js takes 2 MB, so a page has it only for a figure's box or for a study's own script.
PLOTLY_USE = re.compile(r"""class=['"]?plot\b|\bPlotly\.""")
# This Content-Security-Policy blocks everything that is not embedded in the page.
POLICY = (
    "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; "
    "img-src data: blob:; form-action 'none'"
)


def plotly_js() -> str:
    """Return the source of plotly.js, changed so that browsers start it about a third faster.

    All of plotly.js is one function that is passed as an argument, so browsers parse it twice: once
    when they read it and again when it is called. A function in parentheses is compiled at once
    (https://v8.dev/blog/preparser, "PIFEs").
    """
    from plotly.offline import get_plotlyjs

    text = str(get_plotlyjs())
    head, begins, body = text.partition("this, () => {")
    body, ends, tail = body.rpartition("}));")
    return f"{head}this, (() => {{{body}}})));{tail}" if begins and ends else text


_STATUS_TAG = "<p class=status id=status>"


class Status(NamedTuple):
    """The progress message of an unfinished sweep as HTML, and the page's reload interval.

    The page reloads itself after `renew_s` seconds, or never if `renew_s` is 0.
    """

    message: str
    renew_s: float = 0.0


def _reload_attributes(status: Status | None) -> str:
    if status is None or status.renew_s <= 0:
        return ""
    return f"data-renew={status.renew_s:.0f} data-written={time.time():.0f}"


def read_status_message(page: str) -> str:
    """Return the progress message in a live report's HTML, or "" if the page has none."""
    return page.partition(_STATUS_TAG)[2].partition("</p>")[0]


def replace_status(page: str, status: Status) -> str:
    """Return a live report's HTML with the progress message and the reload interval of `status`."""
    start = FRAME.index("$attributes")
    rest = page[page.index(">", start) :]
    rest = rest.replace(_STATUS_TAG + read_status_message(rest), _STATUS_TAG + status.message, 1)
    return page[:start] + _reload_attributes(status) + rest


def write_page(path: Path, *page: Any, **more: Any) -> None:
    """Write a self-contained HTML page atomically. The other arguments are those of `page_text`."""
    text = page_text(*page, **more)
    path.parent.mkdir(parents=True, exist_ok=True)
    replace_file(path, text)


def page_text(
    title: str,
    overline: str,
    nav: Sequence[tuple[str, str]],
    sections: Sequence[str],
    heading: str = "",
    status: Status | None = None,
    subtitle: str = "",
) -> str:
    """Return a self-contained HTML page with these sections, their data and all scripts.

    `overline` is a line of HTML above the heading, and `subtitle` is plain text below the heading.
    `heading` defaults to `title`. `nav` lists links to sections as pairs of anchor and text.
    """
    text = "\n".join(sections)
    lines = "\n".join(f"{name}\t{value}" for name, value in EMBEDDED.findall(text))
    has_library = PLOTLY_USE.search(text) is not None
    return Template(FRAME).substitute(
        attributes=_reload_attributes(status),
        policy=POLICY,
        title=html.escape(title),
        css=f"{theme.css()}\n{CSS}",
        heading=html.escape(heading or title),
        said=overline,
        subtitle=f"<p class=kicker id=subtitle>{html.escape(subtitle)}</p>" if subtitle else "",
        status="" if status is None else f"{_STATUS_TAG}{status.message}</p>",
        links="".join(f"<a href='#{anchor}'>{html.escape(name)}</a>" for anchor, name in nav),
        sections=EMBEDDED.sub("", text),
        data=embed_compressed("packed-data", lines),
        library=_library() if has_library else "",
        js=JS,
    )


def figure_page_text(title: str, figure: str) -> str:
    """Return a page on which the HTML of one figure fills the window's width."""
    kind = "alone" if title else "alone untitled"
    return page_text(title or "A figure", "", (), [f"<div class='{kind}'>{figure}</div>"])


@cache
def _library() -> str:
    return embed_compressed("packed-plotly", plotly_js())


def embed_plot(name: str, figure: Any, narrow: Any = None, width: int = 0) -> str:
    """Return the HTML box and the embedded data from which the page's script draws a plotly figure.

    A narrow window shows the figure `narrow` instead, or scrolls sideways if there is none.
    """
    made, kind, place = figure_to_dict(figure), "plot", f"data-figure='data-{name}'"
    style = f"--high:{height_of(made)}px" + (f";--wide:{width}px" if width else "")
    data = embed_json(f"data-{name}", made)
    if narrow is not None:
        other, kind, place = (
            figure_to_dict(narrow),
            "plot two",
            f"{place} data-narrow='narrow-{name}'",
        )
        style += f";--high-narrow:{height_of(other)}px"
        data += embed_json(f"narrow-{name}", other)
    box = f"<div class='{kind}' id='fig-{name}' {place} style='{style}'></div>"
    return f"<div class=scroll>{box}</div>{data}"


def figure_to_dict(figure: Any) -> Mapping[str, Any]:
    """Convert a plotly figure, its JSON or a mapping to a mapping for plotly.js."""
    if isinstance(figure, Mapping):
        return figure
    data: dict[str, Any] = json.loads(figure if isinstance(figure, str) else figure.to_json())
    return data


def height_of(made: Mapping[str, Any]) -> int:
    """Return a figure's height in pixels, or plotly's default of 450 if the figure sets none."""
    return int(made["layout"].get("height") or 450)


FOLDED = """
<section id={anchor}><details class=fold><summary><h2>{heading}</h2>{inside}</summary>
{body}</details></section>"""


def collapsible_section(anchor: str, heading: str, body: str, inside: str = "") -> str:
    """Return a folded HTML section that opens on a click or when a link points into the section.

    `inside` is a short description of the contents, which is shown beside the heading.
    """
    description = html.escape(inside or INSIDE.get(anchor, ""))
    return FOLDED.format(
        anchor=anchor,
        heading=html.escape(heading),
        body=body,
        inside=f" <span class=faint>{description}</span>" if description else "",
    )


EMBEDDED = re.compile(r"<script type='application/json' id='([^']+)'>([^<]*)</script>")


def embed_json(name: str, value: Any) -> str:
    """Return a script element that holds `value` as JSON. A string must already be JSON.

    `page_text` later removes the element and adds its content to the page's compressed data.
    """
    text = value if isinstance(value, str) else as_json(value)
    text = text.replace("<", "\\u003c")
    return f"<script type='application/json' id='{name}'>{text}</script>"


def as_json(value: Any) -> str:
    """Serialize a value as compact JSON."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def embed_compressed(name: str, text: str) -> str:
    """Return an invisible HTML element that holds `text`, deflated and base64-encoded."""
    small = base64.b64encode(zlib.compress(text.encode(), 6)).decode()
    return f"<script type='text/plain' id='{name}'>{small}</script>"


def folded_notes(sentences: Iterable[str]) -> str:
    """Return a folded HTML block, "Notes on this figure", or "" if there are no sentences.

    The block holds details that would make the figure's caption too long.
    """
    if not (text := html.escape(make_units_nonbreaking(" ".join(sentences)))):
        return ""
    return f"<details class=hint><summary>Notes on this figure</summary>{text}</details>"
