"""The Plotly figure with the layout of the drawing, and the metrics that a figure leaves out."""

import re
from collections import Counter
from xml.etree import ElementTree

import pytest
from support.curve_rows import grid, slow_to_converge, trials

import capray
from capray.errors import InputWarning
from capray.plotting.curves.curves_svg import draw_curves_svg
from capray.plotting.curves.plotly_sheet import SCREEN_WIDTH, plot_curves_as_drawn
from capray.reports.curves_file import load_curves
from capray.reports.pages.figure_html import strip_markup

OVERWRITING = {"policy": "cassandra", "lost_writes": 0, "conflicts": 3, "linearizable": "invalid"}
ROWS = [
    row | {"stale_read_fraction_during": 0.1 if row["seed"] else None}
    for label, columns in (
        ("lossy", {"unsettled": "no leader", "unsettled_loss": "no leader"}),
        ("newest wins", OVERWRITING),
    )
    for nodes in (3, 5)
    for seconds in (4, 8)
    for row in trials(label, nodes, seconds, **columns)
]
METRICS = ["availability_during", "stale_read_fraction_during", "lost_writes"]
BY_SIZE = {"metrics": METRICS, "x": "duration", "by": "nodes"}


def count_words(texts):
    """Count the words of all texts but the numbers on the axes."""
    labels = (text for text in texts if not re.fullmatch(r"[\d.,]+%?", text))
    return Counter(word for text in labels for word in text.split())


@pytest.mark.parametrize(
    ("rows", "options", "warnings"),
    [
        (ROWS, BY_SIZE, {"overwritten", "↑", "of"}),
        (ROWS, {"where": {"nodes": 3}}, {"overwritten", "↑", "already"}),
        (slow_to_converge(), {"metrics": ["convergence"]}, {"never", "2/3"}),
    ],
    ids=["grid", "rows", "overlay"],
)
def test_plotly_has_every_word_of_the_drawing_equally_often(rows, options, warnings):
    curves = load_curves(rows, **options)
    svg = ElementTree.fromstring(draw_curves_svg(curves, SCREEN_WIDTH, titled=False))
    drawn = count_words("".join(text.itertext()) for text in svg.findall(".//{*}text"))
    plot = plot_curves_as_drawn(curves)
    texts = [note["text"] for note in plot["layout"]["annotations"]]
    texts += [text for trace in plot["data"] for text in trace.get("text", ())]
    texts += [trace["name"] for trace in plot["data"] if trace.get("showlegend", True)]
    texts += plot["layout"]["yaxis"].get("ticktext", ())
    assert count_words(strip_markup(text.replace("<br>", " ")) for text in texts) == drawn
    assert warnings <= drawn.keys()


@pytest.mark.extended
def test_each_metric_is_a_row_with_one_scale_and_each_line_follows_a_colorway():
    plot = capray.plot_curves(ROWS, **BY_SIZE).to_plotly(as_drawn=True)
    assert [axis.matches for axis in plot.select_yaxes()] == [None, "y", None, "y3", None, "y5"]
    assert [axis.matches for axis in plot.select_xaxes()] == [None, *["x"] * 5]
    # These lost writes are lower bounds, so no line joins them.
    assert [trace.y for trace in plot.data if trace.yaxis == "y5"] == [(12,), (24,), (20,), (40,)]
    plot.update_layout(colorway=["red", "blue"])
    colours = {(trace.name, trace.line.color) for trace in plot.data}
    assert colours == {("3 nodes", "red"), ("5 nodes", "blue")}


@pytest.mark.parametrize("x", ["duration", "lost_writes"])
def test_a_metric_without_values_is_left_out_with_a_note(x):
    rows = [row | {METRICS[1]: None} for row in grid()]
    with pytest.warns(InputWarning, match='omits "Stale reads during the partition"'):
        figure = capray.plot_curves(rows, metrics=METRICS[:2], x=x)
    assert (
        'omits "Stale reads during the partition", for which no plotted trial has a value'
        in figure.caption
    )
    assert "stale" not in figure.title.lower()
    with pytest.raises(capray.InputError, match="have values for"):
        capray.plot_curves(rows, metrics=METRICS[1], x=x)


def test_the_caption_calls_the_loss_unknown_if_no_trial_counted_it():
    unknown = "Whether writes were lost is unknown"
    assert unknown in load_curves([row | {"lost_writes": None} for row in grid()]).caption
    assert unknown not in load_curves([row | {"lost_writes": 0} for row in grid()]).caption


def test_the_caption_does_not_claim_that_all_of_kafkas_leaders_are_isolated():
    caption = load_curves(
        [row | {"policy": "kafka", "consumer_lag_us": 9} for row in grid()]
    ).caption
    assert "any leader" not in caption
    assert "Kafka has a leader for each key" in caption
