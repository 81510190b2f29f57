"""Find the texts in a page's figures that overlap or are cut off, as Chromium draws them.

To check pages and to save a screenshot of each into FOLDER, run:

    PYTHONPATH=docs python -m tests.support.text_collisions PAGE.html ... --screenshots FOLDER
"""

import argparse
import math
import sys
from collections.abc import Iterator, Sequence
from itertools import combinations
from pathlib import Path

from generators import chromium
from generators.chromium import Browser, open_browser

from capray.summaries.curves.caption import BOUND_ARROWS

WIDTHS = (830, 1300)
SLACK = 3  # The box of a text is larger than its letters by about this many pixels.
Corners = Sequence[tuple[float, float]]

# A report draws its folded and distant figures only on request, or before it is printed.
DRAW_ALL = "window.dispatchEvent(new Event('beforeprint'))"
IS_DRAWN = """return [...document.querySelectorAll('.plot, .plotly-graph-div')]
    .every(box => !box.checkVisibility() || box.querySelector('.main-svg'))"""
RESIZE = """return Promise.all([...document.querySelectorAll('.js-plotly-plot')]
    .filter(box => box.checkVisibility()).map(box => Plotly.Plots.resize(box))).then(() => true)"""
NEXT_FRAMES = "return new Promise(done => requestAnimationFrame(() => setTimeout(done, 150)))"
# Each line of text with its figure, its corners (it may be rotated) and the boxes that clip it.
MEASURE = """
const edges = it => { const r = it.getBoundingClientRect(); return [r.left, r.top, r.right, r.bottom] };
return [...document.querySelectorAll('svg text')]
  .filter(text => text.checkVisibility({opacityProperty: true, visibilityProperty: true}))
  .filter(text => !text.closest('#js-plotly-tester, .hoverlayer'))
  .flatMap(text => text.querySelector('.line') ? [...text.querySelectorAll('.line')] : [text])
  .filter(line => line.textContent.replaceAll('\\u200b', '').trim() && line.getBoundingClientRect().width)
  .map(line => {
    const {x, y, width, height} = line.getBBox(), matrix = line.getScreenCTM();
    const corners = [[x, y], [x + width, y], [x + width, y + height], [x, y + height]]
      .map(corner => new DOMPoint(...corner).matrixTransform(matrix)).map(it => [it.x, it.y]);
    const frames = [line.ownerSVGElement, line.closest('.scroll'), line.closest('g.legend')?.querySelector('.bg')];
    return [line.closest('div[id], figure[id], section[id]')?.id ?? 'figure', line.textContent.trim(),
      corners, frames.filter(Boolean).map(edges)];
  })"""


def open_figures(browser: Browser, page: Path, width: int) -> None:
    """Open a page in a window of `width` pixels, and wait until all its figures are drawn."""
    browser.size(width, 1000)
    browser.open(page.resolve().as_uri())
    browser.js(DRAW_ALL)
    browser.until(IS_DRAWN)
    browser.js(NEXT_FRAMES)


def find_text_faults(
    browser: Browser, page: Path, widths: Sequence[int] = WIDTHS, screenshots: Path | None = None
) -> list[str]:
    """Describe each overlap, each cut-off text and each error of the page's script.

    The page is loaded only once, so check a phone's width in a call of its own.
    """
    faults = []
    open_figures(browser, page, widths[0])
    for width in widths:
        if width != widths[0]:
            browser.size(width, 1000)
            browser.js(RESIZE)
            browser.js(NEXT_FRAMES)
        faults += [f"{width} px, {fault}" for fault in (*_find_faults(browser), *browser.errors())]
        if screenshots:
            screenshots.mkdir(parents=True, exist_ok=True)
            name = f"{page.resolve().parent.name}-{page.stem}-{width}.png"
            height = browser.js("return document.body.scrollHeight")
            browser.screenshot(screenshots / name, 0, 0, width, height)
    return list(dict.fromkeys(faults))


def _find_faults(browser: Browser) -> Iterator[str]:
    texts = browser.js(MEASURE)
    if not texts:
        yield "the page has no figure with text"
    for figure, text, corners, frames in texts:
        if not all(_is_inside(corners, *frame) for frame in frames):
            yield f"{figure}: {text!r} is cut off"
    for (figure, text, corners, _), (_, other, other_corners, _) in combinations(texts, 2):
        # The arrows of coinciding lines coincide like the markers to which they belong.
        if not (text == other and text in BOUND_ARROWS.values()) and _overlap(
            corners, other_corners
        ):
            yield f"{figure}: {text!r} overlaps {other!r}"


def _is_inside(corners: Corners, left: float, top: float, right: float, bottom: float) -> bool:
    return all(max(left - x, x - right, top - y, y - bottom) <= SLACK for x, y in corners)


def _overlap(first: Corners, second: Corners) -> bool:
    """Return whether two rectangles overlap along all their edges (separating axis theorem)."""
    diagonals = math.dist(first[0], first[2]) + math.dist(second[0], second[2])
    if math.dist(first[0], second[0]) > diagonals:
        return False
    for (x0, y0), (x1, y1) in (first[:2], first[1:3], second[:2], second[1:3]):
        angle = math.atan2(y1 - y0, x1 - x0)
        a, b = (
            [x * math.cos(angle) + y * math.sin(angle) for x, y in it] for it in (first, second)
        )
        if min(max(a), max(b)) - max(min(a), min(b)) <= SLACK:
            return False
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pages", nargs="+", type=Path)
    parser.add_argument("--widths", nargs="+", type=int, default=WIDTHS)
    parser.add_argument("--screenshots", type=Path, metavar="FOLDER")
    options = parser.parse_args()
    chromium.PATIENCE_S = 600  # A large page takes minutes on a busy machine.
    count = 0
    with open_browser() as browser:
        for page in options.pages:
            faults = find_text_faults(browser, page, options.widths, options.screenshots)
            count += len(faults)
            print(f"{page}: {len(faults)} faults", *faults, sep="\n  ")
    return int(count > 0)


if __name__ == "__main__":
    sys.exit(main())
