"""The page of a study: its question, what came out in a sentence, the figure; how to read it and
what was run come last.

Decides: the order of a study's page.
May not know: any study.
"""

from __future__ import annotations

import html
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from capray.report.pages.figure_html import figure_as_html, split_off_title
from capray.report.pages.html import collapsible_section, write_page
from capray.report.pages.trial_table import trials_table
from capray.report.plot_series import deadline_of
from capray.sweep.results import Row

__all__ = ["Page", "Part", "split_off_title", "write_study"]

TOLD = ("name", "version", "engine", "digest", "command")


class Part(NamedTuple):
    """A section of a page: its heading, and its HTML.

    >>> Part("How it was asked", "<p>One request after another.</p>").heading
    'How it was asked'
    """

    heading: str
    text: str


class Page(msgspec.Struct, frozen=True, kw_only=True):
    """What a study's page says.

    `answer` (HTML) is a sentence or two; below it stands `drawn` (HTML), or the first figure, then
    come the other figures and the parts. `narrow` has what stands in place of a figure in a narrow
    window. `reading` (HTML) is folded, as is the table of all trials.

    >>> Page(answer="Yes, <b>twice</b> as slow.", parts=[Part("Why", "<p>It asks everybody.</p>")]).trials
    True
    """

    answer: str
    drawn: str = ""
    figures: Mapping[str, Any] = {}  # plotly's
    narrow: Mapping[str, Any] = {}
    parts: Sequence[Part] = ()
    reading: str = ""
    trials: bool = True


def write_study(
    path: Path,
    manifest: Mapping[str, Any],
    rows: Sequence[Row],
    question: str,
    page: Page,
    single: str = "",
) -> None:
    """Write a study's page; `single`: the section that shows single trials second by second."""
    drawn = [  # anchor, heading, HTML
        (name, *figure_as_html(name, figure, page.narrow.get(name)))
        for name, figure in page.figures.items()
    ]
    first = page.drawn
    if drawn and not first:
        _, _, first = drawn.pop(0)
    others = [(anchor_of(part.heading), *part) for part in page.parts if part.text]
    known = {name: str(manifest[name]) for name in TOLD if manifest.get(name)}
    known.setdefault("digest", "none, because the sweep is not complete")
    run = "".join(
        f"<dt>{name}</dt><dd class={name}>{html.escape(value)}</dd>"
        for name, value in known.items()
    )
    table = trials_table(rows, manifest, deadline_of(manifest)) if page.trials else ""
    reading = (
        collapsible_section("reading", "How to read this page", page.reading)
        if page.reading
        else ""
    )
    sections = [
        *(
            (anchor, heading, section(anchor, heading, text))
            for anchor, heading, text in drawn + others
        ),
        ("single", "One trial, request by request", single),
        ("trials", "All trials", table),
        ("reading", "How to read this page", reading),
        ("run", "Run details", section("run", "Run details", f"<dl class=run>{run}</dl>")),
    ]
    sections = [(anchor, heading, text) for anchor, heading, text in sections if text]
    answer = f"<section id=answer><p class=lead>{page.answer}</p>{first}</section>"
    write_page(
        path,
        f"capray: {manifest.get('name', 'study')}",
        html.escape(f"{manifest.get('name', '')}; {manifest.get('trials') or 'no'} trials"),
        [(anchor, heading) for anchor, heading, _ in sections],
        [answer, *(text for _, _, text in sections)],
        question,
    )


def section(anchor: str, heading: str, text: str) -> str:
    """A section of the page, with its heading."""
    return f"<section id={anchor}><h2>{html.escape(heading)}</h2>{text}</section>"


def anchor_of(heading: str) -> str:
    """The anchor of a section."""
    return re.sub(r"[^a-z]+", "-", heading.lower()).strip("-")
