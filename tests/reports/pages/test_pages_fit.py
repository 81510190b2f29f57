"""Every page at the width of a telephone, a tablet and a desk: no text leaves its box, lies on other
text, or has too little contrast, in the light and in the dark. So do figures and pictures in it."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from generators.chromium import CHROMIUM, Browser, open_browser

from capray.addons.play.animation.select_compared_policies import build_session_from_file
from capray.addons.play.player_page import render_player_page
from capray.addons.play.site.front_demo import load_demo_story, render_front_demo
from capray.addons.play.site.gallery import HeadlineFigure, incident_card, index_page
from capray.addons.play.site.incident_page import incident_page
from capray.addons.play.site.incidents import file_of
from capray.addons.play.site.story_page import story_page
from capray.addons.play.site.story_presentation import load_presentation
from capray.common.theme import DARK, LIGHT
from capray.plotting.drawing.canvas import PAGE
from capray.plotting.headline_figure.bars import draw_headline_bars
from capray.reports.pages.sweep_page import summarize_default_partition, write_report
from capray.summaries.headline.sentences import headline
from capray.sweep.results import Results

pytestmark = [
    pytest.mark.extended,
    pytest.mark.skipif(CHROMIUM is None, reason="no Chromium on this machine"),
]
ROOT = Path(__file__).parents[3]
RESULTS = Results(ROOT / "results" / "ci-partition-sweep")
INCIDENT = "postgres-failover-in-43s"
# Opens all that is folded, and draws all figures.
UNFOLD = """
window.dispatchEvent(new Event("beforeprint"));
document.querySelector("#trials")?.remove(); document.querySelector("#definitions")?.remove();
"""
DRAWN = "return document.querySelectorAll('.plot[data-figure]').length === +document.documentElement.dataset.drawn"
# Each line of text that can be seen: its words, its place, its colour and its ground.
FAULTS = """
for (const image of document.querySelectorAll("img")) {  // a picture is looked at as if it stood in the page
  const [, drawn] = image.currentSrc.split("svg+xml;base64,");
  if (!drawn) continue;
  const text = new TextDecoder().decode(Uint8Array.from(atob(drawn), (letter) => letter.charCodeAt()));
  image.outerHTML = text.replace("<svg", "<svg style='width: 100%; height: auto'");
}
const lines = [], seen = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = document.createRange();
const wide = document.documentElement.clientWidth;
const rgb = (text) => { const found = text.match(/[\\d.]+/g).map(Number); return [found.slice(0, 3), found[3] ?? 1]; };
const light = (colour) => { const [r, g, b] = colour.map((one) => one / 255).map((one) => one <= 0.04045 ? one / 12.92 : ((one + 0.055) / 1.055) ** 2.4);
  return 0.2126 * r + 0.7152 * g + 0.0722 * b; };
const ground = (element) => { for (let at = element; at; at = at.parentElement) { const [colour, alpha] = rgb(getComputedStyle(at).backgroundColor); if (alpha > 0.5) return colour; }
  return matchMedia("(prefers-color-scheme: dark)").matches ? [13, 17, 23] : [255, 255, 255]; };
while (seen.nextNode()) {
  const node = seen.currentNode, element = node.parentElement, style = getComputedStyle(element);
  if (!node.data.trim() || element.closest("script, style, title, option, noscript, [hidden]") || !element.checkVisibility({visibilityProperty: true, opacityProperty: true})) continue;
  range.selectNodeContents(node);
  const scrolls = element.closest(".scroll, pre, select"), moving = element.closest(".message, .star");
  for (const {left, right, top, bottom} of range.getClientRects()) {
    if (right - left > 1) lines.push({said: node.data.trim().slice(0, 40), element, style, scrolls, moving, left, right, top, bottom});
  }
}
const faults = [];
for (const one of lines) {
  if (!one.scrolls && (one.right > wide + 1 || one.left < -1)) faults.push(`leaves the page: ${one.said}`);
  const svg = one.element.closest("svg");
  if (svg && !one.scrolls && getComputedStyle(svg).overflow !== "visible") {
    const box = svg.getBoundingClientRect();
    if (one.right > box.right + 2 || one.left < box.left - 2 || one.bottom > box.bottom + 4) faults.push(`leaves its picture: ${one.said}`);
  }
  if (one.element.closest(".plot")) continue;  // the page turns its colours as a whole
  if (svg && (one.element.closest(".machines, .node") || one.moving)) continue;  // its ground is drawn; theme.toml has a test of its own
  const faint = one.element.closest(".old") ? 0.65 : 1, colour = rgb(svg ? one.style.fill : one.style.color)[0];
  const [high, low] = [light(colour), light(ground(one.element))].sort((a, b) => b - a);
  if (faint === 1 && (high + 0.05) / (low + 0.05) < 4.4) faults.push(`too little contrast: ${one.said}`);
}
lines.sort((a, b) => a.top - b.top);
lines.forEach((one, i) => {
  for (const other of lines.slice(i + 1)) {
    if (other.top >= one.bottom) break;
    if (one.element === other.element || one.moving || other.moving || one.style.position === "fixed" || one.element.closest("#caption, #turn, footer, .frame") || other.element.closest("#caption, #turn, footer, .frame")) continue;
    const across = Math.min(one.right, other.right) - Math.max(one.left, other.left), down = Math.min(one.bottom, other.bottom) - Math.max(one.top, other.top);
    if (across > 3 && down > 0.45 * Math.min(one.bottom - one.top, other.bottom - other.top)) faults.push(`lies on other text: ${one.said} / ${other.said}`);
  }
});
return [...new Set(faults)].slice(0, 8);
"""


def index() -> str:
    """The gallery's first page, with one card."""
    cut = summarize_default_partition(RESULTS.ordered(), RESULTS.manifest())
    wide, narrow = (draw_headline_bars(cut, one, PAGE, clicks=False) for one in (True, False))
    return index_page(
        {INCIDENT: incident_card(load_presentation(file_of(INCIDENT)))},
        render_front_demo(load_demo_story()),
        HeadlineFigure(headline(cut)[0], wide, narrow),
        "Everybody got an answer, but 47% of reads were out of date.",
    )


def report(folder: Path) -> str:
    """The main page, without single runs."""
    write_report(RESULTS.ordered(), RESULTS.manifest(), [], folder / "report.html")
    return (folder / "report.html").read_text(encoding="utf-8")


def pictures() -> str:
    """The README's figures."""
    drawn = [
        f"<div style='background: {(DARK if 'dark' in file.stem else LIGHT)['paper']}'>"
        f"{file.read_text(encoding='utf-8')}</div>"
        for file in sorted((ROOT / "docs/images").glob("*.svg"))
    ]
    return (
        "<meta name=viewport content='width=device-width'><style>svg { max-width: 100% }</style>"
        + "".join(drawn)
    )


PAGES: dict[str, Callable[[Path], str]] = {
    "report": report,
    "pictures": lambda _: pictures(),
    "gallery": lambda _: index(),
    "incident": lambda _: incident_page(load_presentation(file_of(INCIDENT))),
    "story": lambda _: story_page(load_presentation(file_of("lock-holder-stands-still"))),
    "lesson": lambda _: render_player_page(build_session_from_file(None, [], [], {}).show()),
}


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with open_browser() as one:
        yield one


@pytest.mark.parametrize("name", PAGES)
def test_page_text_has_no_overflow_overlap_or_low_contrast_at_any_width(
    browser: Browser, tmp_path: Path, name: str
) -> None:
    file = tmp_path / "page.html"
    file.write_text(PAGES[name](tmp_path), encoding="utf-8")
    found = {}
    for width, theme in ((390, "light"), (800, "dark"), (1400, "light")):
        browser.cdp(
            "Emulation.setEmulatedMedia",
            features=[{"name": "prefers-color-scheme", "value": theme}],
        )
        browser.size(width, 850)
        browser.open(file.as_uri())
        if name == "lesson":  # as it is when most is said
            browser.js("page.next(); page.go(page._end(4))")
        if name == "report":
            browser.js(UNFOLD)
            browser.until(DRAWN)
        assert browser.js("return document.body.innerText.trim().length") > 0
        found[width, theme] = browser.js(FAULTS)
    assert not any(found.values()), {where: what for where, what in found.items() if what}
