"""Writes the pictures that docs/ shows, of pages and of an experiment: python tests/screenshots.py"""

from pathlib import Path
from tempfile import TemporaryDirectory

from support.chromium import driven
from support.doc_pages import ROOT, blocks

from capray.commands.experiment import parse_request
from capray.play.animation.select_compared_policies import build_session_from_file
from capray.play.player_page import render_player_page
from capray.play.site.story_page import story_page
from capray.play.site.story_presentation import load_presentation
from capray.report.figures.static.canvas import render_svg_versions
from capray.studies.kafka_unclean_election import draw_outcomes_svg
from capray.sweep.run import run_sweep

DOCS = ROOT / "docs"


def draw_messages() -> None:
    """What becomes of a hundred messages, as `capray experiment kafka` has it."""
    _, sweep, _ = parse_request("kafka", [])
    with TemporaryDirectory() as folder:
        _, rows = run_sweep(sweep, folder, engine="local")
        rows = list(rows)
    for name, svg in render_svg_versions(
        "kafka", lambda *look: draw_outcomes_svg(rows, *look)
    ).items():
        (DOCS / name).write_text(svg, encoding="utf-8")


if __name__ == "__main__":
    draw_messages()
    with TemporaryDirectory() as folder, driven() as browser:
        story, drawn, lesson = (
            Path(folder) / name for name in ("bicycle.toml", "bicycle.html", "lesson.html")
        )
        text = next(one.text for one in blocks(DOCS / "stories.md") if one.file == story.name)
        story.write_text(text, encoding="utf-8")
        drawn.write_text(story_page(load_presentation(story)), encoding="utf-8")
        browser.size(1000, 700)
        browser.open(drawn.as_uri())
        high = browser.js("return document.querySelector('.story').getBoundingClientRect().bottom")
        browser.screenshot(DOCS / "bicycle.png", 0, 0, 1000, high + 12)
        lesson.write_text(
            render_player_page(build_session_from_file(None, [], [], {}).show()), encoding="utf-8"
        )
        browser.size(1300, 800)
        browser.open(lesson.as_uri())
        browser.js("page.next(); page.go(page._end(4))")  # ann asks whose seat it is
        browser.screenshot(DOCS / "play.png", 0, 0, 1300, 800)
