"""One page that needs nothing else: its frame, style and script (page.html, page.css, page.js), and
the data that stands in it.

Decides: how a page opens and behaves. A figure, the single trials and the trials' table are made
when they come near the view (all of them before the page is printed); a figure's box has its height
beforehand; a click on a point shows its trials; the page of a sweep under way renews itself.
May not know: what is in the sections.

plotly.js and all data stand in the page packed: a line for each piece (name, tab, JSON), deflated
(RFC 1950) and in base64, which every browser since 2023 unpacks by itself (DecompressionStream).
That is a third of the size, and less for the browser to read than it takes to unpack.
"""

from __future__ import annotations

import base64
import html
import json
import re
import time
import zlib
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from string import Template
from typing import Any, NamedTuple

from capray import theme
from capray.atomic_write import replace_file

LESSON = "lesson.html"  # that of `capray play`, beside a sweep's page
INSIDE = {  # of a section, in half a line: beside its folded heading, and below links to it
    "times": "the time until requests succeed again",
    "by-0": "with a menu that chooses the metric",
    "single": "with the outcome of each request over time",
    "theorem": "what it predicts, and what was measured",
    "numbers": "one row for each configuration",
    "lengths": "including each side of the partition",
    "sizes": "with a menu that chooses the metric",
    "allowed": "the highest availability that any protocol could reach",
    "trials": "a sortable table with the command that replays each trial",
    "definitions": "each metric with its definition and its source",
    "run": "the command that gives identical results",
}
HERE = Path(__file__).parent
CSS, JS, FRAME = (
    (HERE / name).read_text(encoding="utf-8") for name in ("page.css", "page.js", "page.html")
)
# What the browser is told to refuse: everything but what stands in the page itself.
POLICY = (
    "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; "
    "img-src data: blob:; form-action 'none'"
)


def plotly_js() -> str:
    """plotly.js, which browsers compile once in this form: a function in parentheses is compiled
    when it is read, one that is an argument is skimmed then and compiled when it is called
    (https://v8.dev/blog/preparser, "PIFEs"), and all of plotly.js is one function. A third less to
    start it."""
    from plotly.offline import get_plotlyjs

    text = str(get_plotlyjs())
    head, begins, body = text.partition("this, () => {")
    body, ends, tail = body.rpartition("}));")
    return f"{head}this, (() => {{{body}}})));{tail}" if begins and ends else text


class Status(NamedTuple):
    """Where a sweep stands that is not complete: in words (HTML), and after how many seconds the
    page should look for its next version; 0: no other one comes."""

    said: str
    renew_s: float = 0.0


def write_page(path: Path, *page: Any, **more: Any) -> None:
    """Write one page that needs nothing else, of what `page_text` takes."""
    text = page_text(*page, **more)
    path.parent.mkdir(parents=True, exist_ok=True)
    replace_file(path, text)


def page_text(
    title: str,
    said: str,
    nav: Sequence[tuple[str, str]],
    sections: Sequence[str],
    heading: str = "",
    status: Status | None = None,
    subtitle: str = "",
) -> str:
    """One page that needs nothing else: heading (the title, unless given), what it is about,
    links to its sections (anchor, text), the sections, and all scripts. `subtitle` is a line of
    plain text below the heading."""
    text = "\n".join(sections)
    lines = "\n".join(f"{name}\t{value}" for name, value in EMBEDDED.findall(text))
    renewed = status is not None and status.renew_s > 0
    return Template(FRAME).substitute(
        attributes=f"data-renew={status.renew_s:.0f} data-written={time.time():.0f}"
        if status is not None and renewed
        else "",
        policy=POLICY,
        title=html.escape(title),
        css=f"{theme.css()}\n{CSS}",
        heading=html.escape(heading or title),
        said=said,
        subtitle=f"<p class=kicker id=subtitle>{html.escape(subtitle)}</p>" if subtitle else "",
        status="" if status is None else f"<p class=status id=status>{status.said}</p>",
        links="".join(f"<a href='#{anchor}'>{html.escape(name)}</a>" for anchor, name in nav),
        sections=EMBEDDED.sub("", text),
        data=embed_compressed("packed-data", lines),
        library=_library(),
        js=JS,
    )


@cache
def _library() -> str:
    return embed_compressed("packed-plotly", plotly_js())


def embed_plot(name: str, figure: Any, narrow: Any = None, width: int = 0) -> str:
    """A figure in its box; `narrow` is drawn in its place in a narrow window. Without it, a narrow
    window scrolls."""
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
    """A figure (plotly's, its JSON, or plain data) as plotly.js reads it."""
    if isinstance(figure, Mapping):
        return figure
    data: dict[str, Any] = json.loads(figure if isinstance(figure, str) else figure.to_json())
    return data


def height_of(made: Mapping[str, Any]) -> int:
    """Pixels; plotly's default where a figure sets none."""
    return int(made["layout"].get("height") or 450)


FOLDED = """
<section id={anchor}><details class=fold><summary><h2>{heading}</h2>{inside}</summary>
{body}</details></section>"""


def collapsible_section(anchor: str, heading: str, body: str, inside: str = "") -> str:
    """A section that opens when its heading is clicked, or when a link leads into it. `inside`:
    what is in it, in half a line."""
    said = html.escape(inside or INSIDE.get(anchor, ""))
    return FOLDED.format(
        anchor=anchor,
        heading=html.escape(heading),
        body=body,
        inside=f" <span class=faint>{said}</span>" * bool(said),
    )


EMBEDDED = re.compile(r"<script type='application/json' id='([^']+)'>([^<]*)</script>")


def embed_json(name: str, value: Any) -> str:
    """A value as JSON in a section, safe inside a script element and without a line break;
    `write_page` takes it out and packs it."""
    text = value if isinstance(value, str) else as_json(value)
    text = text.replace("<", "\\u003c")
    return f"<script type='application/json' id='{name}'>{text}</script>"


def as_json(value: Any) -> str:
    """A value as JSON, without spaces."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def embed_compressed(name: str, text: str) -> str:
    """A text as an element that shows nothing."""
    small = base64.b64encode(zlib.compress(text.encode(), 6)).decode()
    return f"<script type='text/plain' id='{name}'>{small}</script>"


def extract_embedded_data(page: str) -> dict[str, Any]:
    """What a page holds, by name: what `embed_json` put in."""
    match = re.search(r"<script type='text/plain' id='packed-data'>(.*?)</script>", page)
    lines = zlib.decompress(base64.b64decode(match[1])).decode().split("\n") if match else []
    return {name: json.loads(text) for name, _, text in (line.partition("\t") for line in lines)}
