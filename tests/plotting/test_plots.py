"""Figures say what the rows and records say: means, intervals, places, strokes; and nothing that
was not measured is drawn as 0."""

from __future__ import annotations

import math
import re
from typing import Any

import pytest

from capray._compat.legacy_figures import thin_ticks
from capray._compat.legacy_menu_figures import sweep_figures as plots
from capray._compat.legacy_menu_figures.measure_vs_setting import plot_measures_vs_settings
from capray._compat.legacy_menu_figures.outage_vs_timeout import plot_outage_vs_timeout
from capray._compat.legacy_menu_figures.row_lookups import main_size
from capray._compat.legacy_triangle_figure import Shares, shares
from capray.plotting.drawing.canvas import PAGE
from capray.plotting.drawing.style import (
    assign_line_styles,
    dodge,
    format_estimate,
    make_error_bars,
    show_value,
)
from capray.plotting.headline_figure.by_duration import (
    PanelLine,
    PanelSubject,
    draw_bound_panels,
    draw_duration_panels,
    draw_panel,
)
from capray.plotting.headline_figure.summary_by_database import summarize_partition
from capray.plotting.pages.report_sections.labels_and_captions import SUMMARY
from capray.plotting.points.cap_points import counterexamples, estimate_cap_point
from capray.plotting.points.plot_series import (
    OF_RESULT,
    Estimate,
    SymlogScale,
    build_series,
    estimate,
    measure_value,
    names_by_label,
    normalize_rows,
    partitioned_rows,
    share_linearizable,
    sort_rows,
)

S = 1_000_000


def row(label: str, seconds: float, seed: int, nodes: int = 5, **measures: Any) -> dict[str, Any]:
    """One trial of a sweep."""
    duration = f"{seconds:g}s"
    return {
        "label": label,
        "policy": label.split()[0],
        "nodes": nodes,
        "duration": duration,
        "duration_us": round(seconds * S),
        "seed": seed,
        "shape": "majority" if seconds else "none",
        "linearizable": "valid",
        "stale_share": 0.0,
        **measures,
    }


def cp(seconds: float, seed: int, nodes: int = 5) -> dict[str, Any]:
    """The majority goes on, the minority does not; nothing is stale."""
    cut = (
        {
            "availability_during": 0.6,
            "availability_during_minority": 0.0,
            "availability_during_majority": 1.0,
            "availability_during_largest": 1.0,
            "availability_worst_node_during": 0.0,
            "stale_share_during": 0.0,
        }
        if seconds
        else {}
    )
    return row(
        "cp",
        seconds,
        seed,
        nodes,
        availability=1 - 0.4 * seconds / (seconds + 25),
        availability_worst_node=1.0,
        lost_writes=0,
        divergence_area=0.0,
        **cut,
    )


def ap(seconds: float, seed: int, nodes: int = 5) -> dict[str, Any]:
    """Everybody is answered; half the reads under a cut are stale, give or take the seed."""
    stale = 0.5 + 0.02 * seed if seconds else 0.0
    cut = (
        {
            "availability_during": 1.0,
            "availability_during_minority": 1.0,
            "availability_during_majority": 1.0,
            "availability_during_largest": 1.0,
            "availability_worst_node_during": 1.0,
            "stale_share_during": stale,
            "staleness_max_us": round(seconds * S),
        }
        if seconds
        else {}
    )
    return row(
        "ap",
        seconds,
        seed,
        nodes,
        availability=1.0,
        availability_worst_node=1.0,
        lost_writes=3 if seconds else 0,
        divergence_area=seconds / 2,
        **cut | {"linearizable": "invalid" if seconds else "valid", "stale_share": stale / 2},
    )


@pytest.fixture(scope="module")
def rows() -> list[dict[str, Any]]:
    return [
        make(seconds, seed, nodes)
        for make in (cp, ap)
        for nodes in (3, 5)
        for seconds in (0, 0.5, 2, 20)
        for seed in range(4)
    ]


@pytest.fixture(scope="module")
def figures(rows: list[dict[str, Any]]) -> dict[str, Any]:
    return plots.plot_sweep_figures(rows)


# ---- rows -> points ------------------------------------------------------------------------------
def test_a_point_is_the_mean_over_seeds_with_a_student_t_interval(
    rows: list[dict[str, Any]],
) -> None:
    point = next(p for p in build_series(rows, "ap", 5) if p.duration == "20s")
    # 0.50, 0.52, 0.54, 0.56: mean 0.53, s = 0.02582, t(3) = 3.18245
    found = estimate(point.rows, "stale_share_during")
    assert found is not None and found.trials == 4
    assert found.mean == pytest.approx(0.53)
    assert (found.low, found.high) == (
        pytest.approx(0.53 - 0.041085, abs=1e-5),
        pytest.approx(0.53 + 0.041085, abs=1e-5),
    )


def test_trials_are_averaged_per_seed_before_computing_the_confidence_interval(
    rows: list[dict[str, Any]],
) -> None:
    several = estimate(
        [r for r in rows if r["label"] == "ap" and r["nodes"] == 5 and r["duration_us"]],
        "stale_share_during",
    )
    once = estimate(
        [r for r in rows if r["label"] == "ap" and r["nodes"] == 5 and r["duration"] == "20s"],
        "stale_share_during",
    )
    assert several is not None and once is not None
    # three lengths under the same four seeds say no more about seeds than one
    assert several[:3] == once[:3]
    assert (several.trials, once.trials) == (12, 4)


def test_a_single_trial_has_no_interval_and_an_unmeasured_metric_has_no_point() -> None:
    alone = estimate([cp(2, 0)], "availability_during")
    assert alone is not None and (alone.low, alone.high) == (None, None)
    assert estimate([cp(2, 0)], "convergence_us") is None
    assert format_estimate(None) == "not measured"
    assert format_estimate(alone) == "60%"


@pytest.mark.parametrize(
    ("column", "expected"),
    [
        ("availability_during_minority", 0.9),
        ("availability_during_minority_write", 0.8),
        ("staleness_max_during_us", 7.0),
        ("availability_worst_node_during", 0.7),
        ("stale_share", None),
    ],
)
def test_without_a_partition_a_per_phase_metric_falls_back_to_the_whole_trial(
    column: str, expected: float | None
) -> None:
    healthy = {
        **row("x", 0, 0),
        "availability": 0.9,
        "availability_write": 0.8,
        "staleness_max_us": 7,
        "availability_worst_node": 0.7,
        "stale_share": None,
    }
    assert measure_value(healthy, column) == expected
    assert measure_value({**healthy, "duration_us": 5}, column) is None


def test_linearizability_verdicts_become_a_fraction_with_a_wilson_interval() -> None:
    found = share_linearizable(
        [{"linearizable": verdict} for verdict in ("valid", "valid", "invalid", "unknown", None)]
    )
    # unknown is no verdict
    assert found is not None and (found.mean, found.trials) == (pytest.approx(2 / 3), 3)
    assert found.low is not None and 0 < found.low < 2 / 3
    assert share_linearizable([{"linearizable": "unknown"}]) is None


def test_each_partition_shape_gets_its_own_line_sharing_the_no_partition_trials() -> None:
    made = normalize_rows(
        [
            row("p", 0, 0),
            {**row("p", 5, 0), "shape": "halves"},
            {**row("p", 5, 0), "shape": "isolate"},
        ]
    )
    assert sorted((r["label"], r["duration"]) for r in made) == [
        ("p, halves", "0s"),
        ("p, halves", "5s"),
        ("p, isolate", "0s"),
        ("p, isolate", "5s"),
    ]


def test_the_order_of_the_lines_does_not_depend_on_the_order_in_which_trials_ended(
    rows: list[dict[str, Any]], figures: dict[str, Any]
) -> None:
    assert sort_rows(rows[::-1], ["cp", "ap"]) == sort_rows(rows, ["cp", "ap"])
    assert sort_rows(rows[::-1], ["cp", "ap"])[0]["label"] == "cp"
    backwards = plots.plot_sweep_figures(rows[::-1])["lengths"]
    assert backwards.to_json() == figures["lengths"].to_json()


def test_the_default_cluster_size_has_the_most_durations_then_is_nearest_to_five() -> None:
    assert (
        main_size(
            [
                row("a", 1, 0, 3),
                row("a", 1, 0, 5),
                row("a", 1, 0, 9),
                row("a", 2, 0, 9),
                row("a", 2, 0, 3),
            ]
        )
        == 3
    )
    assert main_size([row("a", 1, 0, 3), row("a", 1, 0, 25), row("a", 1, 0, 7)]) in (3, 7)


# ---- axes ----------------------------------------------------------------------------------------
def test_the_symlog_axis_is_linear_near_zero_and_logarithmic_above() -> None:
    scale = SymlogScale.of_durations([0, 1 * S, 2 * S, 20 * S])
    assert [scale(x * S) for x in (0, 1, 2, 4)] == [0, 1, 2, 3]
    assert scale(S / 2) == 0.5  # straight below the unit: continuous, and 0 has a place
    decades = SymlogScale.of_values([0, 0.03, 40])
    assert decades.unit == pytest.approx(0.01)
    assert decades.decades(40) == pytest.approx([0, 0.01, 0.1, 1, 10, 100])


def test_crowded_ticks_are_thinned_but_the_ends_stay() -> None:
    assert thin_ticks([(0, "a"), (0.1, "b"), (1, "c"), (1.9, "d"), (2, "e")], 0.5) == [
        (0, "a"),
        (1, "c"),
        (2, "e"),
    ]


def test_a_name_shared_by_several_cluster_sizes_omits_size_specific_numbers() -> None:
    def names(*nodes: int) -> list[dict[str, Any]]:
        names = (
            "{} machines must agree",
            "writing to all {} machines",
            "on 3 of {}, one may answer",
        )
        return [{"label": one, "name": one.format(size)} for size in nodes for one in names]

    assert next(iter(names_by_label(names(5)).values())) == "5 machines must agree"
    assert list(names_by_label(names(5, 9)).values()) == [
        "most machines must agree",
        "writing to all machines",
        "on 3 machines, one may answer",
    ]


def test_twelve_lines_get_distinct_colours_and_distinct_marker_dash_pairs() -> None:
    made = list(assign_line_styles([str(i) for i in range(12)]).values())
    assert len({look.colour for look in made}) == 12
    assert len({(look.marker, look.dash) for look in made}) == 12
    assert (dodge(0, 3), dodge(2, 3), dodge(0, 1), dodge(0, 17)) == (-0.05, 0.05, 0.0, -0.2)


@pytest.mark.parametrize(
    ("x", "how", "text"),
    [
        (0.12345, "share", "12%"),
        (0.999, "share", ">99%"),
        (0.001, "share", "<1%"),
        (9_366_123.4, "us", "9.4 s"),
        (610_049.9, "us", "0.6 s"),
        (0.0, "us", "0"),
        (12.0, "count", "12"),
        (26_407.4, "count", "26,407"),
    ],
)
def test_numbers_are_written_without_needless_digits(x: float, how: str, text: str) -> None:
    assert show_value(x, how) == text


# ---- figures of a sweep --------------------------------------------------------------------------
def visible(figure: Any) -> list[Any]:
    return [trace for trace in figure.data if trace.visible is not False]


def test_metrics_are_plotted_separately_against_partition_duration_and_cluster_size(
    figures: dict[str, Any],
) -> None:
    """The cut's length at the size with most lengths, the size under the cut that a page speaks of."""
    served = visible(figures["lengths"])
    assert [trace.name for trace in served] == ["ap", "cp"]
    assert list(served[1].y) == [pytest.approx(1.0), 0.6, 0.6, 0.6]
    assert list(served[1].x) == [0, 0.5, 2, 20]
    assert figures["lengths"].layout.xaxis.title.text == "Partition duration (s), 5 nodes"
    assert figures["sizes"].layout.xaxis.title.text == "Nodes, 20 s partition"
    assert [data[:3] for data in served[1].customdata] == [
        ["cp", 5, duration] for duration in ("0s", "0.5s", "2s", "20s")
    ]
    assert list(figures["sizes"].layout.xaxis.ticktext) == ["0", "3", "5"]
    assert {data[2] for trace in figures["sizes"].data for data in trace.customdata} == {"20s"}


def chosen(figure: Any, column: str) -> dict[str, Any]:
    """What the menu shows of one measure, by label."""
    [menu] = figure.layout.updatemenus
    title = next(title for title, name, _ in SUMMARY if name == column)
    button = next(button for button in menu.buttons if button.label == title)
    seen = zip(figure.data, button.args[0]["visible"])
    return {trace.name: trace for trace, yes in seen if yes}


def test_constant_full_availability_has_zero_length_error_bars(figures: dict[str, Any]) -> None:
    served = chosen(figures["lengths"], "availability_during")["ap"]
    assert list(served.error_y.array) == [0.0] * 4 and max(served.y) == 1


def test_the_maximum_staleness_is_zero_if_no_read_was_stale(figures: dict[str, Any]) -> None:
    ages = chosen(figures["lengths"], "staleness_max_us")
    assert {name: trace.y for name, trace in ages.items()} == {
        "ap": (0, 0.5, 2, 20),
        "cp": (0, 0, 0, 0),
    }


def test_error_bars_are_clipped_to_the_range_of_the_metric_or_axis() -> None:
    near = [
        Estimate(0.95, 0.8, 1.1, 4),
        Estimate(0.02, -0.1, 0.14, 4),
        Estimate(0.5, None, None, 1),
        None,
    ]
    drawn = make_error_bars(near, None, 1.0)
    assert drawn["array"] == [pytest.approx(0.05), pytest.approx(0.12), None, None]
    assert drawn["arrayminus"] == [pytest.approx(0.15), pytest.approx(0.02), None, None]
    assert make_error_bars([Estimate(10.0, -5.0, 100.0, 4)], SymlogScale(1, 10)) == {
        **make_error_bars([], None),
        "array": [pytest.approx(1)],
        "arrayminus": [pytest.approx(2)],
    }


def test_the_theoretical_availability_bound_is_plotted_beside_the_measured_value(
    rows: list[dict[str, Any]],
) -> None:
    own = [r for r in normalize_rows(rows) if r["nodes"] == 5]
    assert draw_bound_panels(own, ["2s", "20s"]) == []
    allowed = {"allowed_availability_read": 0.8, "availability_during_read": 0.75}
    bounded = [{**r, **allowed} if r["label"] == "ap" and r["duration_us"] else r for r in own]
    [panel] = draw_bound_panels(bounded, ["2s", "20s"])
    said = re.findall("<title>([^<]+)", panel)
    assert said[1:3] == [f"{n} s: 80% of reads could succeed, 4 trials" for n in (2, 20)]
    assert said[3:] == [f"{n} s: 75% of reads succeeded, 4 trials" for n in (2, 20)]


def test_a_line_with_a_single_duration_is_drawn_as_a_marker() -> None:
    """A line of one point has no length, and would not be seen."""
    where = PanelSubject("PostgreSQL", "postgres", 5, ["2s", "20s"])
    served = PanelLine("answered", 4, "answered", {"20s": Estimate(0.5, 0.4, 0.6, 3)})
    drawn = draw_panel(where, [served], PAGE)
    assert re.findall(r'<circle [^>]*fill="([^"]+)"', drawn) == [PAGE["answered"], "transparent"]


# ---- the signature and the triangle --------------------------------------------------------------
def test_the_availability_vs_staleness_plot_draws_non_linearizable_points_hollow(
    figures: dict[str, Any],
) -> None:
    points = {
        (trace.name, trace.customdata[0][2]): trace
        for trace in visible(figures["signature"])
        if trace.customdata is not None
    }
    assert (points["cp", "healthy"].x[0], points["cp", "healthy"].y[0]) == (1, 1)
    assert (points["cp", "partitioned"].x[0], points["cp", "partitioned"].y[0]) == pytest.approx(
        (1, 0)
    )
    assert (points["ap", "partitioned"].x[0], points["ap", "partitioned"].y[0]) == pytest.approx(
        (0.47, 1)
    )
    assert points["ap", "partitioned"].marker.color == "white"  # hollow
    assert points["cp", "partitioned"].marker.color == points["cp", "healthy"].marker.color
    ways = [trace for trace in visible(figures["signature"]) if trace.customdata is None]
    assert [(way.x[0], way.y[0]) for way in ways] == [(1, 1), (1, 1)]
    # 2 s and 20 s under 4 seeds: the cut of 0.5 s is within the deadline
    assert points["ap", "partitioned"].customdata[0][6] == 8


def test_a_trial_counts_as_partitioned_only_if_the_partition_outlasts_the_timeout(
    rows: list[dict[str, Any]],
) -> None:
    assert {r["duration"] for r in partitioned_rows(rows, S)} == {"2s", "20s"}
    assert {r["duration"] for r in partitioned_rows(rows, 5 * S)} == {"20s"}


def test_coinciding_points_are_not_jittered() -> None:
    twins = [
        {**cp(seconds, seed), "label": label}
        for label in ("a", "b", "c")
        for seconds in (0, 20)
        for seed in range(2)
    ]
    points = [
        trace
        for trace in plots.plot_sweep_figures(twins)["signature"].data
        if trace.customdata is not None and trace.customdata[0][2] == "partitioned"
    ]
    xs = sorted(trace.x[0] for trace in points)
    assert xs == pytest.approx([1, 1, 1])
    assert [trace.y[0] for trace in points] == pytest.approx([0, 0, 0])


def test_staying_available_and_linearizable_in_a_partition_is_a_cap_counterexample(
    rows: list[dict[str, Any]],
) -> None:
    assert counterexamples(rows, S) == []
    flawless = {column: 0 for column in ap(20, 0) if column.startswith(("stale", "lost"))}
    magic = [
        ap(20, seed) | flawless | {"label": "magic", "linearizable": "valid"} for seed in range(2)
    ]
    assert counterexamples([*rows, *magic], S) == ["magic (5 nodes)"]
    assert counterexamples([*rows, {**magic[0], "linearizable": "invalid"}], S) == []


def test_the_healthy_point_uses_pre_partition_data_if_every_trial_was_partitioned() -> None:
    [trial] = [{**cp(20, 0), "stale_share_before": 0.0, "availability_worst_node_before": 0.98}]
    points = {
        trace.customdata[0][2]: trace
        for trace in plots.plot_sweep_figures([trial])["signature"].data
        if trace.customdata is not None
    }
    assert points["healthy"].y[0] == 0.98 and points["partitioned"].y[0] == pytest.approx(0)


@pytest.mark.parametrize(
    ("c", "a", "p", "spot"),
    [
        (1, 0, 0, (0.5, math.sqrt(3) / 2)),
        (0, 1, 0, (0, 0)),
        (0, 0, 1, (1, 0)),
        (1, 1, 1, (0.5, math.sqrt(3) / 6)),
        (0.2, 0.2, 0.2, (0.5, math.sqrt(3) / 6)),
        (1, 0, 1, (0.75, math.sqrt(3) / 4)),
    ],
)
def test_the_cap_triangle_places_points_by_barycentric_coordinates(
    c: float, a: float, p: float, spot: tuple[float, float]
) -> None:
    assert Shares(c, a, p).spot() == pytest.approx(spot)
    assert Shares(0, 0, 0).spot() is None


def test_the_cap_triangle_uses_the_worst_largest_side_availability_over_all_shapes(
    figures: dict[str, Any],
) -> None:
    cut = [
        cp(20, 0),
        {**cp(20, 1), "shape": "leader-minority", "availability_during_largest": 0.25},
    ]
    assert shares(cut) == Shares(1.0, 0.0, 0.25)
    spots = [trace for trace in figures["triangle"].data if trace.customdata is not None]
    assert {trace.name.split("<")[0] for trace in spots} == {"ap", "cp"}
    assert estimate_cap_point([]) is None


def test_names_are_shown_as_text_not_as_markup(rows: list[dict[str, Any]]) -> None:
    named = plots.plot_sweep_figures([{**r, "label": "<b>x</b>"} for r in rows])
    traces = [trace for figure in named.values() for trace in figure.data]
    assert any("&lt;b&gt;x" in (trace.name or "") for trace in traces)
    for trace in traces:
        assert "<b>x" not in (trace.name or "")
        assert "<b>x" not in (trace.hovertemplate or "")


def test_zero_trials_give_no_figures_and_a_single_trial_gives_a_single_figure() -> None:
    assert plots.plot_sweep_figures([]) == {}
    assert set(plots.plot_sweep_figures([cp(20, 0)])) == {"signature"}
    [(name, figure)] = plots.plot_sweep_figures([cp(0, 0)]).items()
    [healthy] = figure.data
    assert name == "signature"
    assert "[" not in healthy.customdata[0][5]  # one trial has no interval


def test_configurations_whose_names_differ_only_in_brackets_get_distinct_colours() -> None:
    """`Redis [AOF]` and `Redis [RDB]` are two variants of one result, not one of two results."""
    from capray._compat.legacy_menu_figures.measure_vs_axis import Axis, plot_measures_vs_axis
    from capray.plotting.pages.report_sections.labels_and_captions import MeasureColumn

    answered = MeasureColumn("answered", "availability_during", "share")

    def colours(*rows: dict[str, Any]) -> list[str]:
        drawn = plot_measures_vs_axis(rows, Axis("cut", ["20s"], lambda row: "20s"), [answered])
        assert drawn is not None
        return [line["line"]["color"] for line in drawn["data"]]

    one, other = ({**cp(20, 0), "label": f"Redis [{name}]"} for name in ("AOF", "RDB"))
    assert len(set(colours(one, other))) == 2
    assert len(set(colours({**one, OF_RESULT: "AOF"}, {**other, OF_RESULT: "RDB"}))) == 1


def test_compared_results_share_a_colour_per_configuration_but_differ_in_dash() -> None:
    from capray.plotting.drawing.style import assign_line_styles, hollow_marker

    lines = {"ap [old]": "old", "ap [new]": "new", "cp [old]": "old", "cp [new]": "new"}
    found = assign_line_styles(list(lines), lines)
    old, new, other = found["ap [old]"], found["ap [new]"], found["cp [old]"]
    assert (
        old.colour == new.colour != other.colour
        and old.dash != new.dash
        and old.marker != new.marker == old.marker + "-dot"
    )
    assert (hollow_marker("circle"), hollow_marker("circle-dot")) == (
        "circle-open",
        "circle-open-dot",
    )
    assert (
        len(
            {
                (look.colour, look.marker)
                for look in assign_line_styles([f"line {i}" for i in range(60)]).values()
            }
        )
        == 60
    )


def test_a_metric_is_plotted_against_each_swept_setting() -> None:
    """A line for each store and each value of the others; times in the order of their lengths."""
    rows = [
        {
            **row(f"etcd, timeout {timeout}, rate {rate}", 20, 0),
            "availability_during": us / 10 + rate / 100,
            "grid_label": "etcd",
            "grid_timeout": timeout,
            "grid_timeout_us": us * S,
            "grid_rate": rate,
        }
        for timeout, us in (("10s", 10), ("1s", 1), ("3s", 3))
        for rate in (5, 10)
    ]
    drawn = plot_measures_vs_settings(rows)
    assert list(drawn) == ["timeout", "rate"]
    by_timeout = drawn["timeout"]
    title = by_timeout["layout"]["xaxis"]["title"]["text"]
    assert title == "Timeout (s), 20 s partition, 5 nodes"
    served = {one["name"]: one for one in by_timeout["data"] if one["visible"]}
    slow, fast = (f"etcd (request rate {rate} requests/s per node)" for rate in (5, 10))
    assert list(served) == [slow, fast] and served[slow]["x"] == [1, 3, 10]
    assert served[slow]["y"] == pytest.approx([0.15, 0.35, 1.05])
    # a click leads to the trials by the label that the table has
    assert served[slow]["customdata"][0][0] == "etcd, timeout 1s, rate 5"
    assert plot_measures_vs_settings([cp(20, 0)]) == {}


def test_every_renderer_plots_the_mean_also_of_distinct_outcomes() -> None:
    shares = ("availability_during", "availability_during_majority", "availability_during_read")
    rows = [
        cp(seconds, seed)
        | dict.fromkeys(shares, float(seed > 0))
        | {"allowed_availability_read": 1.0, "failover_write_us": S if seed else 16 * S}
        for seconds in (2, 20)
        for seed in range(5)
    ]
    menu = plots.plot_by_duration(rows)
    assert menu is not None and menu["data"][0]["y"] == [0.8, 0.8]
    outages = plot_outage_vs_timeout(rows, S)
    assert outages is not None and outages["data"][0]["x"] == [4]
    summaries = [summarize_partition(rows, 5, length, S) for length in ("2s", "20s")]
    for [panel] in (draw_bound_panels(rows, ["2s", "20s"]), draw_duration_panels(summaries)):
        assert "20 s: 80% [24%, 100%]" in panel
