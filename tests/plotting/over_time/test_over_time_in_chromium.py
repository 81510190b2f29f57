"""The page of `plot_over_time` is legible, and responds to the mouse and to its menu."""

import re

import pytest
from generators.chromium import CHROMIUM, open_browser
from support.text_collisions import find_text_faults

import capray

pytestmark = [
    pytest.mark.extended,
    pytest.mark.skipif(CHROMIUM is None, reason="no Chromium on this machine"),
]
PLOT = "document.querySelector('#over-time .plot')"


def test_the_page_hovers_zooms_and_changes_its_size(tmp_path):
    variants = [capray.Variant(label=it, policy=it) for it in ("abd", "crdt")]
    grid = capray.Grid(nodes=[3, 5], durations=["4s"])
    sweep = capray.Sweep(name="it", variants=variants, grids=[grid], seeds=1, at="2s", after="2s")
    results = capray.run_sweep(sweep, tmp_path / "results", "local")
    page = capray.plot_over_time(results, tmp_path / "it.html", window="2s")
    with open_browser() as browser:
        assert find_text_faults(browser, page) == []
        browser.js(
            "const menu = document.getElementById('time-size');"
            "menu.value = '5'; menu.dispatchEvent(new Event('change'))"
        )
        browser.until(f"return {PLOT}.id == 'fig-time-5' && !!{PLOT}.querySelector('.point')")
        assert "on 5 nodes" in browser.js(
            "return document.querySelector('figcaption').textContent"
        ).replace("\xa0", " ")
        browser.point(*browser.middle("document.querySelectorAll('.subplot.xy .point')[1]"))
        tooltip = browser.until("return document.querySelector('.hovertext')?.textContent")
        assert re.fullmatch(r"abd0 s to 2 sReads: 0%, 0 of \d+Writes: 0%, 0 of \d+", tooltip)
        browser.js(f"return Plotly.relayout({PLOT}, 'xaxis.range', [1, 2]).then(() => true)")
        assert browser.js(f"return {PLOT}._fullLayout.xaxis6.range") == [1, 2]
        assert browser.errors() == []
        assert find_text_faults(browser, page, [390]) == []
        assert browser.js("return document.documentElement.scrollWidth") == 390
