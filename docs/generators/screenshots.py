"""Regenerate the manual's screenshots and its Kafka figure."""

import sys
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from capray.addons.play.animation.select_compared_policies import build_session_from_file
from capray.addons.play.player_page import render_player_page
from capray.addons.play.site.story_page import story_page
from capray.addons.play.site.story_presentation import load_presentation
from capray.commands.experiment import parse_request
from capray.plotting.curves.curves_svg import NARROW
from capray.plotting.drawing.canvas import render_svg_versions
from capray.plotting.over_time.time_svg import draw_time_svg
from capray.replica import SECOND
from capray.reports.pages.curves_html import OWN_PAGE
from capray.simulation.trial import simulate
from capray.summaries.over_time.record_rows import build_record_curves
from capray.summaries.over_time.time_caption import describe_time_curves
from capray.sweep.run import run_sweep
from capray.sweep.study_framework.scripts import load_script
from generators.chromium import open_browser
from generators.doc_pages import DOCS, IMAGES, code_blocks
from generators.script_figures import draw_kafka


def draw_kafka_outcomes() -> None:
    """Run `capray experiment kafka`, and draw the outcomes of 100 messages into docs/images/."""
    _, sweep, _ = parse_request("kafka", [])
    with TemporaryDirectory() as folder:
        results = run_sweep(sweep, folder, engine="local")
        figures = render_svg_versions("kafka", partial(draw_kafka, results))
    for name, svg in figures.items():
        (IMAGES / name).write_text(svg, encoding="utf-8")


def draw_textbook_over_time() -> None:
    """Plot the stores of experiments/textbook.py over time, and save the figure in docs/images/."""
    script = load_script("textbook")
    sys.modules[script.__name__] = script  # A scenario finds its policy by the name of the module.
    partition = {"shape": "majority", "at": "5s", "for": "10s"}
    scenario = {**script.SCENARIO, "nodes": 5, "faults": [partition], "duration": "22s"}
    records = {
        name: [simulate(scenario | {"policy": store}, seed) for seed in range(8)]
        for name, store in script.STORES.items()
    }
    curves = build_record_curves(records, SECOND)
    caption = describe_time_curves(curves).brief

    def export(is_wide: bool, colours: Mapping[str, str]) -> str:
        return draw_time_svg(curves, OWN_PAGE if is_wide else NARROW, colours, caption=caption)

    for name, svg in render_svg_versions("textbook-over-time", export).items():
        (IMAGES / name).write_text(svg, encoding="utf-8")


def take_screenshots() -> None:
    """Open a story, the lesson and a plot in Chromium, and save their pictures into docs/images/."""
    with TemporaryDirectory() as folder, open_browser() as browser:
        story, story_html, lesson = (
            Path(folder) / name for name in ("bicycle.toml", "bicycle.html", "lesson.html")
        )
        text = next(
            block.text for block in code_blocks(DOCS / "stories.md") if block.file == story.name
        )
        story.write_text(text, encoding="utf-8")
        story_html.write_text(story_page(load_presentation(story)), encoding="utf-8")
        browser.size(1000, 700)
        browser.open(story_html.as_uri())
        height = browser.js(
            "return document.querySelector('.story').getBoundingClientRect().bottom"
        )
        browser.screenshot(IMAGES / "bicycle.png", 0, 0, 1000, height + 12)
        lesson.write_text(
            render_player_page(build_session_from_file(None, [], [], {}).show()), encoding="utf-8"
        )
        browser.size(1300, 800)
        browser.open(lesson.as_uri())
        browser.js("page.next(); page.go(page._end(4))")  # Ann reads who has the seat.
        browser.screenshot(IMAGES / "play.png", 0, 0, 1300, 800)
    draw_textbook_over_time()
