"""How the curves figure draws bounds, categories and metrics that are zero."""

import random
import string
from xml.etree import ElementTree

import pytest
from support.curve_rows import slow_to_converge, trials

import capray
from capray.plotting.curves.curves_plotly import plot_curves_figure
from capray.plotting.curves.curves_svg import NARROW, WIDE, draw_curves_svg
from capray.plotting.curves.layout.plot_frame import BOUND_MARKER
from capray.plotting.curves.plotly_sheet import plot_curves_as_drawn
from capray.reports.curves_file import load_curves
from capray.summaries.curves.curves_csv import curves_as_csv
from capray.summaries.curves.panels import metric_for

UNSETTLED = {"unsettled": "no leader", "unsettled_loss": True}
METRICS = ["availability_during", "stale_read_fraction_during", "lost_writes"]


def texts_of(curves, width=WIDE):
    svg = ElementTree.fromstring(draw_curves_svg(curves, width, titled=False))
    return ["".join(text.itertext()) for text in svg.findall(".//{*}text")]


def rows_with_one_bound():
    return [
        row
        for seconds in (2, 4, 8, 16)
        for row in trials("mine", 3, seconds, **(UNSETTLED if seconds == 8 else {}))
    ]


def test_a_bound_has_its_own_marker_and_interrupts_the_line():
    curves = load_curves(rows_with_one_bound(), ["lost_writes"])
    traces = plot_curves_as_drawn(curves)["data"]
    assert [list(trace["y"]) for trace in traces] == [[6, 12], [24], [48]]
    assert [trace["marker"]["symbol"] == BOUND_MARKER for trace in traces] == [False, True, False]
    svg = ElementTree.fromstring(draw_curves_svg(curves))
    strokes = svg.findall(".//{*}g[@class='curve']/{*}path[@stroke-linejoin]")
    assert [stroke.get("d").count("L") for stroke in strokes] == [1, 0, 0]
    assert texts_of(curves).count("↑") == 1


def test_a_bound_on_the_horizontal_metric_points_sideways():
    paths = load_curves(rows_with_one_bound(), x="lost_writes")
    assert "→" in texts_of(paths)
    assert [len(trace["x"]) for trace in plot_curves_as_drawn(paths)["data"]] == [2, 1, 1]


@pytest.mark.parametrize("options", [{}, {"overlay": False}, {"x": "availability_during"}])
def test_a_plot_says_for_how_long_an_event_was_awaited(options):
    rows = [row | {"condition_observed_us": 25_000_000} for row in slow_to_converge()]
    curves = load_curves(rows, ["convergence"], **options)
    for width in (WIDE, NARROW):
        assert ">25 s" in texts_of(curves, width)
        assert "never" not in texts_of(curves, width)
    for as_drawn in (True, False):
        plot = capray.plot_curves(rows, metrics=["convergence"], **options)
        assert plot.to_plotly(as_drawn=as_drawn).layout.yaxis.ticktext[-1] == ">25 s"


def test_the_band_has_the_shortest_wait_and_a_point_its_own():
    rows = [row | {"condition_observed_us": row["duration_us"]} for row in slow_to_converge()]
    assert {">8 s", "2/3", ">32 s"} <= set(texts_of(load_curves(rows, ["convergence"])))


@pytest.mark.repeats
@pytest.mark.parametrize("seed", range(12))
def test_every_category_has_its_label(seed):
    dice = random.Random(seed)

    def draw_word():
        return "".join(dice.choices(string.ascii_lowercase, k=dice.randint(3, 12)))

    count = dice.randint(3, 9)
    values = ["-".join(draw_word() for _ in range(dice.randint(1, 3))) for _ in range(count)]
    rows = [
        row
        for label in ("a", "b")
        for value in values
        for row in trials(f"{label}, mode {value}", 3, 8, grid_label=label, grid_mode=value)
    ]
    for metrics in (METRICS, ()):
        curves = load_curves(rows, metrics)
        for width in (WIDE, NARROW):
            assert "".join(values) in "".join(texts_of(curves, width))
        for plot in (plot_curves_as_drawn(curves), plot_curves_figure(curves)):
            assert [it.replace("<br>", "") for it in plot["layout"]["xaxis"]["ticktext"]] == values
            assert not any("lines" in trace["mode"] for trace in plot["data"])


@pytest.mark.parametrize("metrics", [METRICS, ()])
def test_configurations_with_one_point_are_horizontal_rows(metrics):
    rows = [row for label in ("ann", "bob", "cy") for row in trials(label, 3, 8)]
    curves = load_curves(rows, metrics)
    for width in (WIDE, NARROW):
        assert {"ann", "bob", "cy", "8 s partition, 3 nodes"} <= set(texts_of(curves, width))
    for plot in (plot_curves_as_drawn(curves), plot_curves_figure(curves)):
        means = [it for it in plot["data"] if it.get("xaxis") == "x" and "error_x" in it]
        assert [trace["name"] for trace in means] == ["ann", "bob", "cy"]
        assert means[0]["y"] > means[1]["y"] > means[2]["y"]
    chosen = plot_curves_as_drawn(load_curves(rows, metrics, x="duration"))
    assert list(chosen["data"][0]["x"]) == [8]


@pytest.mark.parametrize(
    ("columns", "has_panel"),
    [({}, False), (UNSETTLED, True), ({"lost_writes": None}, True), ({"lost_writes": 1}, True)],
)
def test_only_a_metric_that_is_exactly_zero_in_every_trial_loses_its_panel(columns, has_panel):
    rows = [row for seconds in (4, 8) for row in trials("mine", 3, seconds, lost_writes=0)]
    rows[-1] |= columns
    curves = load_curves(rows, METRICS)
    assert ("yaxis3" in plot_curves_as_drawn(curves)["layout"]) == has_panel
    assert any("0 in every trial" in text for text in texts_of(curves)) != has_panel
    assert ",lost_writes," in curves_as_csv(curves)


def test_stale_reads_are_called_zero_only_for_the_measured_period():
    rows = trials("mine", 3, 8, stale_read_fraction_during=0)
    text = " ".join(texts_of(load_curves(rows, METRICS)))
    assert "Stale reads during the partition 0 in every trial" in text


@pytest.mark.parametrize(
    ("column", "unit"),
    [
        ("availability_during", "% of all requests"),
        ("availability_during_write", "% of writes"),
        ("availability_during_minority", "% of the side's requests"),
        ("availability_during_majority_read", "% of the side's reads"),
        ("availability_worst_node_during", "% of the node's requests"),
    ],
)
def test_an_availability_names_the_requests_of_which_it_is_a_fraction(column, unit):
    assert metric_for(column).unit == unit
