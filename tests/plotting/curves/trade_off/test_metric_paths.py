"""The figure of one metric against another, checked against means computed from the rows."""

import csv
from collections import defaultdict
from itertools import combinations
from statistics import fmean, median
from xml.etree import ElementTree

import pytest
from generators.doc_pages import ROOT

import capray
from capray.plotting.curves.trade_off.path_layout import lay_out_plots
from capray.reports.curves_file import load_curves
from capray.reports.export.for_print import build_print_figures

X = "stale_read_fraction_during"
STALE, AVAILABLE = "stale_read_fraction_during", "availability_during"


def trials(label, **metrics):
    return [
        {"label": label, "policy": "etcd", "shape": "majority", "nodes": nodes, "seed": seed}
        | {"duration": f"{seconds}s", "duration_us": seconds * 10**6}
        | {STALE: (seconds + seed**2) / 100, AVAILABLE: 1 / nodes + seed**2 / 100}
        | metrics
        for nodes in (3, 5)
        for seconds in (20, 5, 10)
        for seed in range(3)
    ]


def texts_of(figure):
    return [it.text for it in ElementTree.fromstring(figure._repr_svg_()).findall(".//{*}text")]


@pytest.mark.parametrize(("statistic", "centre"), [("mean", fmean), ("median", median)])
def test_a_path_follows_the_durations_in_the_panel_of_its_size(statistic, centre):
    three, five = capray.plot_curves(trials("a"), x=X, statistic=statistic).to_plotly().data
    offset = centre([0, 0.01, 0.04])
    assert three.x == pytest.approx([0.05 + offset, 0.1 + offset, 0.2 + offset])
    assert five.y == pytest.approx([0.2 + offset] * 3)
    assert three.xaxis != five.xaxis


@pytest.mark.extended
@pytest.mark.parametrize("name", ["ci-textbook", "cap-tradeoff-full", "main-experiment"])
def test_the_markers_and_both_tables_have_the_means_of_the_rows(name, tmp_path):
    results = capray.Results(ROOT / "results" / name)
    values = defaultdict(list)
    for row in results.rows():
        for column in [AVAILABLE] if row["policy"] == "kafka" else [AVAILABLE, STALE]:
            if row[column] is not None:
                values[row["label"], str(row["nodes"]), row["duration"], column].append(row[column])
    means = {key: fmean(own) for key, own in values.items()}

    def read(text, *key):
        lines = (
            it for it in csv.DictReader(text.splitlines()) if it[key[-1]] in (STALE, AVAILABLE)
        )
        return {tuple(map(it.get, key)): float(it["mean"]) for it in lines if it["mean"]}

    figure = capray.plot_curves(results, x=X)
    table = figure.save(tmp_path / "a.svg").with_suffix(".csv").read_text()
    assert read(table, "point", "nodes", "duration", "metric") == pytest.approx(means)
    drawn, tables = build_print_figures(results.rows(), results.manifest())
    assert read(tables["signature"], "label", "machines", "cut", "measure") == pytest.approx(means)
    assert drawn["signature"] == figure._repr_svg_()
    traces = figure.to_plotly().data
    for axis, column in (("x", STALE), ("y", AVAILABLE)):
        plotted = sorted(value for trace in traces for value in trace[axis] if value >= 0)
        assert plotted == pytest.approx(sorted(means[key] for key in means if key[3] == column))


def test_coinciding_configurations_keep_their_place_and_stay_visible():
    plot, _ = lay_out_plots(load_curves(trials("a") + trials("b") + trials("c"), x=X), 300, 240)
    for markers in zip(*(path.markers for path in plot.paths)):
        assert len({marker.pixel for marker in markers}) == 1
        assert [marker.ring for marker in markers] == [0, 1, 2]
    assert not any(a.box.shared(b.box) for (*_, a), (*_, b) in combinations(plot.names, 2))


@pytest.mark.parametrize("metrics", [{STALE: None}, {STALE: 0, "consumer_lag_us": 9}])
def test_stale_reads_that_do_not_apply_lie_in_a_band_and_not_at_zero(metrics):
    figure = capray.plot_curves(trials("a", **metrics) + trials("b"), x=X)
    plot = figure.to_plotly()
    ticks = dict(zip(plot.layout.xaxis.tickvals, plot.layout.xaxis.ticktext))
    assert [ticks[x] for x in plot.data[0].x] == ["n/a"] * 3
    assert "n/a" in texts_of(figure)


def test_a_sweep_of_only_logs_has_the_figure_too():
    assert "n/a" in texts_of(capray.plot_curves(trials("a", **{STALE: 0}, consumer_lag_us=9), x=X))


def test_a_heading_names_no_partition_that_did_not_happen():
    rows = trials("a", shape="none", duration_us=0, availability=1.0, stale_read_fraction=0.1)
    assert "3 nodes, no partition" in texts_of(capray.plot_curves(rows, x=X))


def test_an_event_that_never_happened_lies_beyond_a_log_scale():
    rows = trials("a", convergence_us=10**4) + trials("b", convergence_us=10**7)
    rows += trials("c", convergence_us=None, convergence_censored=True)
    figure = capray.plot_curves(rows, x="convergence")
    a, b, c, *_ = figure.to_plotly().data
    assert (a.x[0], b.x[0]) == (0.01, 10)
    assert c.x[0] > 10
    assert {"never", "0.1"} <= set(texts_of(figure))


@pytest.mark.parametrize(("overlay", "panels"), [(True, 2), (None, 4), (False, 14)])
def test_many_configurations_are_spread_over_panels(overlay, panels):
    rows = [row for label in "abcdefg" for row in trials(label)]
    plots = lay_out_plots(load_curves(rows, x=X, overlay=overlay), 300, 240)
    assert len(plots) == panels
    assert sum(len(plot.names) for plot in plots) == 14


def test_names_and_the_size_can_be_changed():
    figure = capray.plot_curves(trials("a") + trials("b"), x=X, width=252, height=400)
    figure.names = {"a": "<i>&"}
    assert texts_of(figure).count("<i>&") == 2
    assert "b" not in texts_of(figure)
    assert 'width="252pt" height="400pt"' in figure._repr_svg_()
    assert "&lt;i&gt;&amp;" in [note.text for note in figure.to_plotly().layout.annotations]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"x": "stale"}, "x: 'stale'.*duration, nodes.*a metric"),
        ({"by": "nodes"}, "by: 'nodes'.*only configuration"),
        ({"real": trials("a")}, "real: .*only if x is an axis"),
        ({"labels": ["b"], "x": AVAILABLE, "metrics": [X]}, "metrics: .*have values for"),
    ],
)
def test_arguments_that_do_not_apply_are_refused(options, message, tmp_path):
    rows = trials("a") + trials("b", **{STALE: None})
    with pytest.raises(capray.InputError, match=message):
        capray.plot_curves(rows, tmp_path / "a.svg", **{"x": X, **options})
    assert not list(tmp_path.iterdir())
