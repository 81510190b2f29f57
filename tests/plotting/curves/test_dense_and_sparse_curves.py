"""A curve shows only the trend that its sweep measured, and its texts say what it shows."""

import re
from itertools import product

import pytest

import capray
from capray.plotting.curves.curves_svg import draw_curves_svg
from capray.plotting.curves.layout.point_notes import NotePlacer
from capray.reports.curves_file import load_curves
from capray.summaries.curves.axes import Tick
from capray.summaries.points.times_after_heal import are_sparse, warn_of_jumps_in_table

SPARSE = (5, 20, 60)
DENSE = range(2, 121, 2)
ADVICE = "--durations 2s..120s:2s"


def trial(seconds, seed=0, **columns):
    return {
        "label": "a",
        "policy": "etcd",
        "shape": "majority",
        "nodes": 3,
        "duration": f"{seconds}s",
        "duration_us": seconds * 10**6,
        "seed": seed,
        "availability": 0.7,
        "availability_during": 0.5 + seed / 100,
        "stale_read_fraction": 0.1,
        "stale_read_fraction_during": 0.2,
        **dict.fromkeys(
            ("convergence_us", "first_write_us", "recovery_first_write_us", "failover_write_us"),
            (10 + seconds % 20 + seed) * 10**6,
        ),
        **columns,
    }


def sweep(durations):
    return [trial(seconds, seed) for seconds in durations for seed in range(3)]


def count_lines(svg):
    curves = "".join(re.findall(r'<g class="curve">.*?</g>', svg))
    return len(re.findall(r'd="M[^"]*L[^"]*" fill="none"[^>]*linejoin', curves))


def has_plotly_lines(figure, as_drawn):
    traces = figure.to_plotly(as_drawn=as_drawn).data
    return any("lines" in trace.mode for trace in traces if trace.x[0] is not None)


@pytest.mark.parametrize(
    "durations, expected",
    [([60, 65], True), (range(10, 121, 10), True), (range(2, 21, 2), False), ([], False)],
)
def test_durations_are_sparse_if_a_gap_could_hide_a_tooth(durations, expected):
    assert are_sparse(durations) is expected


@pytest.mark.parametrize("overlay", [True, False])
@pytest.mark.parametrize(
    "metric, durations, is_joined",
    [
        ("convergence", SPARSE, False),
        ("first_write", SPARSE, False),
        ("recovery_first_write", SPARSE, False),
        ("failover_write", SPARSE, True),
        ("convergence", DENSE, True),
    ],
)
def test_only_sparse_times_after_the_heal_have_no_line(metric, durations, is_joined, overlay):
    figure = capray.plot_curves(sweep(durations), metrics=[metric], overlay=overlay)
    assert count_lines(figure._repr_svg_()) == is_joined
    assert has_plotly_lines(figure, as_drawn=True) is is_joined
    assert has_plotly_lines(figure, as_drawn=False) is is_joined
    assert (ADVICE not in figure.caption) is is_joined


def test_the_points_without_a_line_keep_their_data():
    [trace] = capray.plot_curves(sweep(SPARSE), metrics=["convergence"]).to_plotly().data
    assert list(zip(trace.x, trace.y)) == [(5, 16), (20, 11), (60, 11)]


def test_times_to_converge_are_joined_along_the_cluster_size():
    rows = [trial(20, nodes=nodes) for nodes in (3, 9, 21)]
    assert count_lines(capray.plot_curves(rows, metrics=["convergence"])._repr_svg_()) == 1


def test_a_path_of_the_trade_off_does_not_join_sparse_times_to_converge():
    figure = capray.plot_curves(sweep(SPARSE), x="convergence")
    assert not has_plotly_lines(figure, as_drawn=False)


def test_simulated_points_without_a_line_differ_from_real_trials():
    real = [trial(20, real_server="etcd 3.5")]
    figure = capray.plot_curves(sweep(SPARSE), metrics=["convergence"], real=real)
    traces = [it for it in figure.to_plotly(as_drawn=True).data if it.x[0] is not None]
    assert [trace.marker.symbol for trace in traces] == ["square-open", "circle"]


def test_a_table_of_sparse_durations_gets_the_same_advice():
    assert ADVICE in warn_of_jumps_in_table([trial(seconds)] for seconds in SPARSE)
    assert not warn_of_jumps_in_table([trial(seconds)] for seconds in DENSE)
    assert not warn_of_jumps_in_table([trial(it, convergence_us=None)] for it in SPARSE)


@pytest.mark.parametrize("overlay", [True, False])
def test_a_dense_line_has_a_band_instead_of_error_bars(overlay):
    figure = capray.plot_curves(sweep(DENSE), metrics=["convergence"], overlay=overlay)
    svg = figure._repr_svg_()
    assert svg.count('class="band"') == 1
    assert "h4m-2" not in svg
    for as_drawn in (True, False):
        traces = figure.to_plotly(as_drawn=as_drawn).data
        assert [trace.fill for trace in traces].count("toself") == 1
        assert not any(it.error_y.array and it.error_y.visible is not False for it in traces)
        assert max(trace.marker.size or 0 for trace in traces) <= 4


def test_one_uncertain_point_does_not_stretch_the_scale():
    rows = sweep(DENSE)
    rows[90]["convergence_us"] = 100 * 10**6
    figure = capray.plot_curves(rows, metrics=["convergence"])
    band, means, *_ = figure.to_plotly().data
    assert " min]" in means.hovertext[30]  # The tooltip has the whole interval.
    assert max(band.y) <= 100
    assert band.y.count(max(band.y)) == 3  # The peak is cut off, and not made lower.
    assert "beyond its panel" in figure.caption


def test_a_band_ends_at_a_point_without_a_value():
    rows = sweep(DENSE)
    rows[90] |= {"convergence_us": None, "convergence_censored": True}
    figure = capray.plot_curves(rows, metrics=["convergence"])
    assert figure._repr_svg_().count('class="band"') == 2
    assert [trace.fill for trace in figure.to_plotly().data].count("toself") == 2


@pytest.mark.parametrize("overlay", [True, False])
@pytest.mark.parametrize(
    "metric, heading",
    [
        ("availability", "Availability, whole trial"),
        ("availability_during", "Availability during the partition"),
        ("stale_read_fraction", "Stale reads, whole trial"),
        ("stale_read_fraction_during", "Stale reads during the partition"),
    ],
)
def test_a_figure_without_a_caption_names_the_period_of_a_fraction(metric, heading, overlay):
    figure = capray.plot_curves(sweep(SPARSE), metrics=[metric], width=400, overlay=overlay)
    assert f">{heading}<" in figure._repr_svg_()
    assert heading in figure.to_plotly().layout.annotations[0].text


@pytest.mark.parametrize(
    ("during", "period"), [(None, ", whole trial"), (0.5, " during the faults")]
)
def test_no_heading_mentions_a_partition_that_no_trial_had(during, period):
    columns = {"availability": 0.9, "availability_during": during}
    rows = [trial(0, nodes=nodes) | columns for nodes in (3, 5)]
    svg = capray.plot_curves(rows, metrics=["availability_during"], width=400)._repr_svg_()
    assert f">Availability{period}<" in svg


@pytest.mark.parametrize("overlay, panels", [(None, 1), (True, 1), (False, 9)])
def test_the_values_of_a_grid_share_a_panel_of_the_trade_off(overlay, panels):
    rows = [
        trial(20, label=f"a, r {r}, w {w}", grid_label="a", grid_r=r, grid_w=w)
        for r, w in product((1, 2, 3), repeat=2)
    ]
    paths = load_curves(rows, x="stale_read_fraction_during", overlay=overlay)
    assert len(paths.pairs) == panels
    assert sum(len(y.points) for _, y in paths.pairs) == 9
    assert (">1 / 3<" in draw_curves_svg(paths)) is (panels == 1)


@pytest.mark.parametrize("labels", ["a", "ab"])
def test_a_configuration_whose_grid_shares_a_panel_is_still_named_by_its_own_label(labels):
    rows = [
        trial(20, label=f"{label}, r {r}", grid_label=label, grid_r=r)
        for label, r in product(labels, (1, 2))
    ]
    figure = capray.plot_curves(rows, x="stale_read_fraction_during")
    assert list(figure.names) == list(labels)
    figure.names = {"a": "Mine"}
    assert "Mine" in figure._repr_svg_()
    assert len(figure._changed().printed_lines) == 2


@pytest.mark.parametrize("width", [372, 900])
def test_overlaid_lines_are_not_interrupted_at_a_size_that_the_figure_does_not_explain(width):
    rows = [trial(20, nodes=nodes) for nodes in (3, 5, 9)]
    curves = load_curves(rows, ["availability_during"])
    marked = curves._replace(marks={("nodes", "a"): Tick(5, "only 3 nodes store each key")})
    assert draw_curves_svg(marked, width) == draw_curves_svg(curves, width)


def test_close_markers_of_unconverged_trials_share_one_count():
    never = {"convergence_us": None, "convergence_censored": True}
    rows = sweep([5, 120]) + [row | never for row in sweep([60, 61])]
    figure = capray.plot_curves(rows, metrics=["convergence"])
    assert re.findall(r">(\d+/\d+)<", figure._repr_svg_()) == ["6/6"]
    for as_drawn in (True, False):
        traces = figure.to_plotly(as_drawn=as_drawn).data
        assert [text for trace in traces for text in trace.text or () if text] == ["6/6"]


def test_arrows_either_coincide_or_keep_their_distance():
    placer = NotePlacer(0, 100, 0, 100)
    kept = [x for x in (10, 10, 13, 16, 19, 22) if placer.place(x, 50, "\N{UPWARDS ARROW}").text]
    assert kept == [10, 10, 19]
