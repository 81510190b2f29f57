"""The curves figure plots each metric against each axis of a sweep, as a page, an SVG and CSV."""

from __future__ import annotations

import csv
import re
import sys
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from support.command_line import call

import capray
from capray.rendering.curves_file import load_curves
from capray.report.configuration_styles import CORE_LABELS, assign_configuration_styles
from capray.report.figures.interactive.curves_plot import plot_curves_figure
from capray.report.figures.static.curves_svg import draw_curves_svg
from capray.report.pages.comparison_panels import render_comparison_panels
from capray.report.pages.html import extract_embedded_data
from capray.theme import DARK, LINES

Rows = list[dict[str, Any]]


def trials(label: str, nodes: int, seconds: int, **columns: Any) -> Rows:
    """Return three trials whose availability is 1% for each second, plus or minus 1%."""
    place = {"label": label, "policy": "etcd", "shape": "leader-minority", "nodes": nodes}
    place |= {"duration": f"{seconds}s", "duration_us": seconds * 1_000_000}
    return [
        place
        | {"seed": seed, "availability_during": (seconds + seed - 1) / 100}
        | {"stale_share_ordered_during": 0.0, "lost_writes_during": nodes * seconds}
        | columns
        for seed in range(3)
    ]


def grid(label: str = "mine") -> Rows:
    places = [(7, 0), (7, 4), (7, 8), (7, 32), (3, 8), (11, 8)]
    return [row for nodes, seconds in places for row in trials(label, nodes, seconds)]


def test_each_varied_axis_gets_a_row_and_the_caption_names_the_fixed_values() -> None:
    curves = load_curves(grid())
    by_duration, by_size = (row[0] for row in curves.panels)
    assert [panel.metric.title for panel in curves.panels[0]] == [
        *("Availability", "Stale reads", "Lost writes")
    ]
    assert [point.tick.position for point in by_duration.points["mine"]] == [4, 8, 32]
    assert [point.tick.position for point in by_size.points["mine"]] == [3, 7, 11]
    for text in ("duration use 7 nodes", "size use a partition of 8 s", "means of 3 seeds"):
        assert text in curves.caption


def test_the_duration_axis_is_linear_in_both_forms() -> None:
    curves = load_curves(grid(), metrics=["availability_during"])
    figure = plot_curves_figure(curves)
    assert figure["data"][0]["x"] == [4, 8, 32] and figure["layout"]["xaxis"]["type"] == "linear"
    # The standard deviation is 0.01, and Student's t for three seeds is 4.3027.
    assert figure["data"][0]["error_y"]["array"] == pytest.approx([0.04303 / 3**0.5] * 3, abs=1e-4)
    path = re.findall(r'class="curve"><path d="([^"]+)"', draw_curves_svg(curves))[0]
    first, second, third = map(float, re.findall(r"[ML](\S+) ", path))
    assert (third - second) / (second - first) == pytest.approx(24 / 4, abs=0.02)


def test_a_setting_is_an_axis_and_other_settings_are_held_at_their_lowest_value() -> None:
    rows = [
        row
        for timeout in (10, 2)
        for rate in (30, 6)
        for row in trials(
            f"mine, timeout {timeout}s, rate {rate}",
            5,
            9,
            grid_label="mine",
            grid_timeout=f"{timeout}s",
            grid_timeout_us=timeout * 1_000_000,
            grid_rate=rate,
            failover_write_us=timeout * 1_000_000 + rate,
        )
    ]
    curves = load_curves(rows, metrics=["failover_write_us"])
    panels = {panel.axis.title: panel for [panel] in curves.panels}
    assert [line.name for line in curves.lines] == ["mine"] and len(panels) == 2
    means = [point.estimate.mean for point in panels["timeout (s)"].points["mine"]]
    assert means == [2_000_006, 10_000_006] and "rate = 6" in panels["timeout (s)"].axis.fixed
    assert "timeout = 2s" in panels["rate"].axis.fixed


def test_the_core_configurations_are_shown_first_and_keep_their_colours() -> None:
    labels = ["extra one", *CORE_LABELS, "extra two"]
    curves = load_curves([row for label in labels for row in grid(label)])
    assert {line.label for line in curves.lines if line.is_shown} == set(CORE_LABELS)
    assert len({line.style for line in curves.lines}) == len(labels)
    assert "shows 6 of the 8 configurations" in " ".join(
        ElementTree.fromstring(draw_curves_svg(curves)).itertext()
    )
    alone = assign_configuration_styles({"my etcd": "etcd"})
    among_others = assign_configuration_styles({"first": "abd", "my etcd": "etcd"})
    assert alone["my etcd"] == among_others["my etcd"] != among_others["first"]
    assert alone["my etcd"].colour == LINES["blue"]


def test_a_name_that_depends_on_the_cluster_size_is_given_for_all_sizes() -> None:
    rows = [row | {"name": f"Store, RF={row['nodes']}"} for row in grid() if row["nodes"] > 3]
    curves = load_curves(rows + trials("mine", 3, 8))
    assert [line.name for line in curves.lines] == ["Store, RF=n"]


def test_files_need_no_extra_and_a_label_stays_text(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "kaleido", None)
    rows = grid("=<b>&")
    svg = capray.plot_curves(rows, tmp_path / "dark.svg", dark=True).read_text()
    assert "=<b>&" in ElementTree.fromstring(svg).itertext() and DARK["paper"] in svg
    table = list(csv.DictReader((tmp_path / "dark.csv").read_text().splitlines()))
    assert len(table) == 18 and table[0]["label"] == "'=<b>&"
    assert (table[0]["value"], table[0]["mean"], table[0]["trials"]) == ("4", "0.04", "3")
    page = capray.plot_curves(rows, tmp_path / "page.html").read_text()
    assert "=<b>" not in page and len(extract_embedded_data(page)["data-curves"]["data"]) == 6


@pytest.mark.parametrize(
    ("name", "options", "message"),
    [
        ("a.svg", {"metrics": ["availabilty_during"]}, "such as availability_during"),
        ("a.svg", {"labels": ["other"]}, "labels: 'other'.*one of mine"),
        ("a.gif", {}, r"ends in \.html"),
        ("missing/a.svg", {}, "a directory that exists"),
    ],
)
def test_bad_input_is_refused_and_nothing_is_written(
    tmp_path: Path, name: str, options: dict[str, Any], message: str
) -> None:
    with pytest.raises(capray.InputError, match=message):
        capray.plot_curves(grid(), tmp_path / name, **options)
    assert not list(tmp_path.iterdir())


def test_a_pdf_without_the_extra_is_refused_before_the_results_are_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setitem(sys.modules, "kaleido", None)
    status, _, error = call(monkeypatch, capsys, "report", str(tmp_path), "--figures", "pdf")
    assert status == 2 and "pdf files need the extra `png`" in error


def test_a_comparison_has_one_panel_for_each_configuration_with_both_results() -> None:
    first = [row | {"name": "My store"} for row in grid("old label")] + grid("only in the first")
    second = [row | {"availability_during": 0.9} for row in grid("new label")]
    html = render_comparison_panels((first, second), ("mon", "tue"), {"old label": "new label"})
    top = html.partition("</section>")[0]
    assert re.findall(r"<title>([^<]+) in both results", top) == [
        "Availability of My store",
        "Lost writes of My store",
    ]
    assert "mon: 4% [2%, 6%]" in top and "tue: 90%" in top and LINES["blue"] in top
    assert "Both results by cluster size" in html
