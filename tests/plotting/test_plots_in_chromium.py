"""No text of a figure overlaps another or is cut off, and a script's plot responds to the mouse."""

import os
import re
import runpy
import shutil
import sys

import plotly.express as px
import pytest
from generators import chromium
from generators.chromium import CHROMIUM, open_browser
from generators.doc_pages import ROOT
from generators.results_index import _tracked_manifests
from support.command_line import run_cli
from support.compared_sweeps import COMPARISONS, run_compared_sweeps
from support.curve_rows import trials
from support.recordings import OLD_RESULTS
from support.text_collisions import find_text_faults, open_figures

import capray
from capray.reports.curves_file import CurvesFigure
from capray.reports.export.files import PictureFormat, lay_out_picture
from capray.reports.export.paper_fit import adapt_for_paper
from capray.reports.pages.html import embed_plot, figure_page_text
from capray.sweep.study_framework.scripts import scripts

pytestmark = [
    pytest.mark.extended,
    pytest.mark.skipif(CHROMIUM is None, reason="no Chromium on this machine"),
]
IS_FULL = bool(os.environ.get("CAPRAY_FULL"))
RESULTS = ROOT / "results"
# The scripts to copy, each with stored results that spare the short form its simulation.
TO_COPY = {
    "by_partition_duration": "",
    "cap_tradeoff": "ci-cap-tradeoff",
    "cassandra_repair": "cassandra-repair",
    "partition_sweep": "ci-partition-sweep",
    "textbook": "ci-textbook",
    "timeout_vs_failover": "",
    "two_nodes": "ci-two-nodes",
}
# The first two scripts need real servers, the third writes no sweep, and the last has only a table.
UNCHECKED = {"differential", "real_cluster_size", "pbs_staleness", "transactions"}
MANIFESTS = sorted(_tracked_manifests(RESULTS) or RESULTS.glob("**/manifest.json"))


@pytest.fixture(scope="module")
def browser():
    with open_browser() as browser:
        yield browser


@pytest.fixture(scope="module")
def figure():
    """Return lines that coincide, and whose means omit different numbers of trials."""
    rows = [
        row | {"gamma_us": 900 if row["seed"] >= omitted else None}
        for label in ("A configuration with a long name", "<b>Other</b>")
        for nodes, omitted in ((3, 1), (5, 2))
        for seconds in (4, 8)
        for row in trials(label, nodes, seconds)
    ]
    metrics = ["availability_during", "gamma", "lost_writes"]
    return capray.plot_curves(rows, metrics=metrics, x="duration", by="nodes", title="Long " * 30)


def write_plotly_forms(figure, page, forms):
    plots = [embed_plot(f"as-drawn-{form}", figure.to_plotly(as_drawn=form)) for form in forms]
    page.write_text(figure_page_text("", *plots), encoding="utf-8")
    return page


def test_the_checker_finds_overlapping_and_cut_off_texts_but_accepts_slanted_ones(
    browser, tmp_path
):
    (tmp_path / "page.html").write_text(
        "<svg width=200 height=200><text y=20>first</text><text x=9 y=24>second</text>"
        "<text x=180 y=20>outside</text><g transform='translate(50 60) rotate(45)'>"
        "<text>slanted label</text><text y=20>slanted label</text></g></svg>"
    )
    assert find_text_faults(browser, tmp_path / "page.html", [830]) == [
        "830 px, figure: 'outside' is cut off",
        "830 px, figure: 'first' overlaps 'second'",
    ]


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", sorted(scripts().keys() - UNCHECKED if IS_FULL else TO_COPY))
def test_a_scripts_plot_is_legible(name, browser, tmp_path, monkeypatch):
    out = tmp_path / "out"
    if not IS_FULL and TO_COPY[name]:
        shutil.copytree(RESULTS / TO_COPY[name], out)
        monkeypatch.setattr(capray, "run_sweep_script", lambda *_, **__: capray.Results(out))
    saved = []
    save = CurvesFigure.save
    monkeypatch.setattr(CurvesFigure, "save", lambda it, path: saved.append(it) or save(it, path))
    monkeypatch.setattr(sys, "argv", [name, "--scale=ci", "--engine=local", f"--out={out}"])
    try:
        runpy.run_path(str(scripts()[name]), run_name="__main__")
    except SystemExit as ended:
        assert not ended.code
    assert find_text_faults(browser, out / "plot.html") == []
    for figure in saved:  # plot.html is the form `as_drawn` without its title.
        forms = [False, True] if IS_FULL else [False]
        page = write_plotly_forms(figure, tmp_path / "forms.html", forms)
        assert find_text_faults(browser, page) == []


def test_both_plotly_forms_separate_the_notes_of_coinciding_lines(figure, browser, tmp_path):
    page = write_plotly_forms(figure, tmp_path / "forms.html", [False, True])
    assert find_text_faults(browser, page) == []
    text = browser.js("return document.querySelector('main').textContent")
    assert set(re.findall(r"[12](?:/| of )3", text)) == {"1 of 3", "2 of 3"}
    assert "<b>Other</b>" in text


def test_the_page_fills_the_window_and_responds_to_the_mouse(figure, browser, tmp_path):
    open_figures(browser, figure.save(tmp_path / "plot.html"), 1300)
    assert browser.js("return document.querySelector('.main-svg').clientWidth") > 1250
    lines = """[...document.querySelectorAll('.cartesianlayer .subplot')]
        .map(panel => panel.querySelectorAll('.js-line').length).join('')"""
    assert browser.js(f"return {lines}") == "222222"
    browser.point(*browser.middle("document.querySelector('.legendtoggle')"), click=True)
    browser.until(f"return {lines} == '111111'")
    browser.point(*browser.middle("document.querySelector('.subplot.xy .point')"))
    tooltip = browser.until("return document.querySelector('.hovertext')?.textContent")
    assert tooltip.startswith("5 nodes")
    assert tooltip.endswith("4% [2%, 6%], 3 trials")


def test_a_phone_shows_the_drawing(figure, browser, tmp_path):
    assert find_text_faults(browser, figure.save(tmp_path / "plot.html"), [390]) == []
    assert browser.js("return document.querySelector('.phone svg').checkVisibility()")
    assert browser.js("return document.documentElement.scrollWidth") == 390


def test_a_long_legend_fits_into_a_papers_column_and_leaves_room_for_the_plot(browser, tmp_path):
    losses = capray.Results(RESULTS / "ci-redis-failover").summary("lost_writes")
    figure = px.line(losses, x="duration_s", y="mean", color="display_name")
    figure.update_layout(legend={"orientation": "h", "title": None})
    picture = lay_out_picture(adapt_for_paper(figure, 252), PictureFormat(252))
    page = tmp_path / "column.html"
    page.write_text(figure_page_text("", embed_plot("column", picture)), encoding="utf-8")
    assert find_text_faults(browser, page, [830]) == []
    assert 230 < browser.js("return document.querySelector('.nsewdrag').getBBox().width") < 336


def test_a_comparison_of_two_sweeps_is_legible(browser, tmp_path, monkeypatch, capsys):
    page = tmp_path / "comparison.html"
    sweeps = RESULTS / "ci-partition-sweep", RESULTS / "main-experiment"
    run_cli(monkeypatch, capsys, "compare", *sweeps, "--out", page)
    assert find_text_faults(browser, page) == []


def test_plots_of_several_results_are_legible(browser, tmp_path):
    sweeps = run_compared_sweeps(tmp_path)
    groups = [[sweeps[name] for name in names.split()] for names in COMPARISONS]
    groups.append([OLD_RESULTS / "cap-tradeoff-warm", OLD_RESULTS / "real-cap-tradeoff-warm"])
    groups.append([RESULTS / "ci-cap-tradeoff", RESULTS / "ci-cap-tradeoff"])
    parts = []
    for number, group in enumerate(groups):
        figure = capray.plot_curves(group)
        parts += [figure._repr_svg_(), embed_plot(str(number), figure.to_plotly(as_drawn=True))]
    page = tmp_path / "several.html"
    page.write_text(figure_page_text("", *parts), encoding="utf-8")
    assert find_text_faults(browser, page, [830]) == []


def test_long_labels_and_templates_stay_text_within_the_window(
    browser, tmp_path, monkeypatch, capsys
):
    labels = "%{y}", "x" * 200, "long name " * 19 + "at the end"
    sweep = capray.Sweep(
        name="labels",
        variants=[capray.Variant(label=label, policy="crdt") for label in labels],
        grids=[capray.Grid(nodes=[3], durations=["1s", "2s"])],
        seeds=1,
        at="1s",
        after="1s",
    )
    out = tmp_path / "out"
    capray.run_sweep(sweep, out, "local")
    run_cli(monkeypatch, capsys, "compare", out, out, "--out", tmp_path)
    plot = capray.plot_curves(out, tmp_path / "plot.html")
    for page in (capray.write_report(out), tmp_path / "comparison.html", plot):
        for width in (390, 830):
            open_figures(browser, page, width)
            assert browser.js("return document.documentElement.scrollWidth") <= width, page
    assert "%{y}" in browser.js("return document.querySelector('.infolayer').textContent")


@pytest.mark.skipif(not IS_FULL, reason="the long form needs CAPRAY_FULL=1")
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", [str(it.parent.relative_to(RESULTS)) for it in MANIFESTS])
def test_the_report_of_a_stored_result_is_legible(name, browser, tmp_path, monkeypatch):
    monkeypatch.setattr(chromium, "PATIENCE_S", 600)  # One call draws all figures of a report.
    page = capray.write_report(shutil.copytree(RESULTS / name, tmp_path / name))
    assert find_text_faults(browser, page) == []
