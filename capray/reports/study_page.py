"""Lay out the HTML report of a study.

A study describes its report as a `Page`. `write_study` puts the question, the main finding and the
first figure at the top. The other figures and sections follow, and the reading guide and the run
details come last.
"""

import html
import re
from collections.abc import Sequence
from pathlib import Path

from capray.common.atomic_write import clear_links
from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.errors import print_note, unknown_name
from capray.reports.pages.figure_html import figure_as_html, split_off_title
from capray.reports.pages.html import HtmlPage, Section, collapsible_section, join_sections
from capray.reports.pages.page_commands import split_recorded_command
from capray.reports.pages.plot_page import write_plot_page
from capray.reports.pages.report_sections.trial_table import trials_table
from capray.reports.pages.sections import origin_paragraph
from capray.summaries.captions.answer_caveats import describe_answer_caveats
from capray.summaries.points.plot_series import deadline_of
from capray.sweep.storage.manifest import Manifest
from capray.sweep.study_framework.page_content import Page, Part
from capray.sweep.study_framework.study import (
    PAGE_WITHOUT_CODE,
    StudyResults,
    read_study_results,
)

__all__ = ["Page", "Part", "split_off_title", "write_study"]

RUN_DETAIL_FIELDS = ("name", "version", "engine", "digest")


def as_plain_text(markup: str) -> str:
    """Convert the HTML of a finding to text, with a line for each break, paragraph or list item.

    >>> as_plain_text("<b>Yes</b>, in &lt;1% of reads.<br>It took < 2 s.").splitlines()
    ['Yes, in <1% of reads.', 'It took < 2 s.']
    """
    parts = re.split(r"</?(?:br|p|li)\b[^>]*>", markup)
    lines = (html.unescape(re.sub("</?[a-zA-Z][^>]*>", "", part)).split() for part in parts)
    return "\n".join(" ".join(words) for words in lines if words)


def main_figure_name(page: Page) -> str:
    """Return the name of the figure that shows a study's answer, or "" if it has no figure."""
    if page.figures and page.main_figure and page.main_figure not in page.figures:
        raise unknown_name("main_figure", page.main_figure, page.figures)
    return (page.main_figure or next(iter(page.figures))) if page.figures else ""


def write_main_figure(directory: Path, question: str, page: Page) -> Path | None:
    """Write a study's main figure as plot.html, and return that path, or None without a figure."""
    if name := main_figure_name(page):
        return write_plot_page(
            directory, page.figures[name], question, narrow=page.narrow.get(name)
        )
    return write_plot_page(directory, page.drawn, question) if page.drawn else None


def write_study(
    path: Path,
    manifest: Manifest,
    rows: Sequence[Row],
    question: str,
    page: Page,
    single: Section | str = "",
) -> None:
    """Write a study's HTML report to `path`.

    `single` is the section with the timelines of single trials.
    """
    drawn = [  # Each entry holds an anchor, a heading and HTML.
        (name, *figure_as_html(name, figure, page.narrow.get(name)))
        for name, figure in page.figures.items()
    ]
    first = Section(page.drawn)
    if drawn and not first:
        _, _, first = drawn.pop(0)
    others = [(anchor_of(part.heading), *part) for part in page.parts if part.text]
    run_details = {
        name: str(manifest.get(name)) for name in RUN_DETAIL_FIELDS if manifest.get(name)
    }
    run_details |= split_recorded_command(manifest)
    run_details.setdefault("digest", "none, because the sweep is not complete")
    run = "".join(
        f"<dt>{name}</dt><dd class={name}>{html.escape(value)}</dd>"
        for name, value in run_details.items()
    )
    table = trials_table(rows, manifest, deadline_of(manifest)) if page.trials else Section()
    reading = (
        collapsible_section("reading", "How to read this page", page.reading)
        if page.reading
        else Section()
    )
    sections: list[tuple[str, str, Section | str]] = [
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
    if caveats := describe_answer_caveats(rows, manifest):
        first = join_sections(f"<p class=hint>{html.escape(caveats)}</p>", first)
    answer = join_sections(
        f"<section id=answer><p class=lead>{page.answer}</p>", first, "</section>"
    )
    trials = format_count(manifest.get("trials") or 0, "trial")
    HtmlPage(
        f"capray: {manifest.get('name', 'study')}",
        [origin_paragraph(manifest), answer, *(text for _, _, text in sections)],
        question,
        html.escape(f"{manifest.get('name', '')}; {trials}"),
        nav=[(anchor, heading) for anchor, heading, _ in sections],
    ).write(path)


def section(anchor: str, heading: str, body: Section | str) -> Section:
    """Wrap `body` in a section element with an anchor and a heading."""
    return join_sections(
        f"<section id={anchor}><h2>{html.escape(heading)}</h2>", body, "</section>"
    )


def anchor_of(heading: str) -> str:
    """Derive a section's HTML anchor from its heading."""
    return re.sub(r"[^a-z]+", "-", heading.lower()).strip("-")


def draw(directory: str | Path) -> Path:
    """Write report.html into a study's results directory and return its path.

    Raise InputError if the directory has no finished trial.
    """
    return write_study_report(read_study_results(directory), Path(directory))


def keep_report_of_retired_study(directory: Path, manifest: Manifest, rows: Sequence[Row]) -> Path:
    """Return the stored report of a study that this version no longer has.

    That page has the study's answers, which no code can compute again. Only a directory without a
    report gets a new one, which lists the trials.
    """
    path = directory / "report.html"
    if path.is_file():
        version = manifest.get("version", "")
        print_note(
            f"The stored report is kept, because only capray {version} has its study's code."
        )
        return path
    question = f"The trials of {manifest['name']}"
    write_study(clear_links(directory, path.name), manifest, rows, question, PAGE_WITHOUT_CODE)
    return path


def write_study_report(studied: StudyResults, directory: Path, single: Section | str = "") -> Path:
    """Write report.html for study results that were already read, and return its path.

    `single` is the section with the timelines of single trials.
    """
    path = clear_links(directory, "report.html")
    question = studied.study.question
    write_study(path, studied.manifest, studied.rows, question, studied.page, single)
    return path
