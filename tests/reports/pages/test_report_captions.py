"""A report's caption keeps what would otherwise mislead, and its folded notes keep the rest."""

import html
import re
from pathlib import Path

import pytest

from capray import Results
from capray.plotting.drawing.canvas import PAGE
from capray.plotting.headline_figure.bars import draw_headline_bars
from capray.reports.pages.curves_html import curves_in_report
from capray.reports.pages.report_sections.first_screen import build_sweep_overview
from capray.summaries.captions.display_names import add_display_names
from capray.summaries.curves.panels import build_curves
from capray.summaries.points.plot_series import normalize_rows

RESULTS = Path(__file__).parents[3] / "results"


def load(name):
    results = Results(RESULTS / name)
    manifest = results.manifest()
    return normalize_rows(add_display_names(results.ordered(), manifest)), manifest


def text_in(tag, markup):
    content = " ".join(re.findall(f"<{tag}[ >].*?</{tag}>", markup, re.DOTALL))
    return " ".join(html.unescape(re.sub("<[^>]*>", " ", content)).split())


@pytest.mark.parametrize(
    ("name", "shown", "folded"),
    [
        (
            "main-experiment",
            ["5 keys", "10 seeds", "omits 5", "have a different partition and workload"],
            ["21 keys", "MongoDB w:majority was not linearizable", "applied writes twice"],
        ),
        ("cap-tradeoff-full", ["was not linearizable in 1 of"], ["overwrote"]),
        # Without a panel for lost writes, only the caption can mention the overwritten writes.
        ("ci-two-nodes", ["No plotted trial lost", "overwrote"], ["simulated"]),
        ("real/cluster-size", ["too busy", "had no value"], ["MySQL 8.4.2"]),
    ],
)
def test_the_curves_fold_their_details_and_lose_no_sentence(name, shown, folded):
    curves = build_curves(*load(name))
    markup = curves_in_report(curves)
    caption, notes = text_in("figcaption", markup), text_in("details", markup)
    for phrase in shown:
        assert phrase in caption
    for phrase in folded:
        assert phrase in notes and phrase not in caption
    for sentence in curves.caption.split(". "):
        assert sentence in caption or sentence in notes


def test_the_bar_figure_explains_its_terms_unless_the_report_does():
    overview = build_sweep_overview(*load("ci-partition-sweep"))
    section = overview.first("", heads=True).html
    elsewhere = draw_headline_bars(overview.partitions[overview.shown], colours=PAGE, clicks=False)
    definition = "The RPO is the time"
    assert definition in text_in("details", section)
    assert definition not in text_in("text", section)
    assert definition in text_in("text", elsewhere)
    assert "means of 3 trials" in text_in("text", section)
