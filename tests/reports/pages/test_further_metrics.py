"""The report and the export draw every metric of a sweep with the curves of `plot_curves`."""

import re
from html import unescape
from pathlib import Path
from typing import Any

import pytest
from support.embedded_data import extract_embedded_data

from capray.reports.export.for_print import build_print_figures
from capray.reports.pages.html import HtmlPage, Section
from capray.reports.pages.report_sections import further_metrics
from capray.reports.pages.sweep_page import prepare_summary_rows
from capray.summaries.curves.panels import build_curves
from capray.summaries.points.plot_series import normalize_rows
from capray.sweep.results import Results

MANIFEST: Any = {"kind": "recorded", "spec": {"runs": []}}
ARROW = ">\N{UPWARDS ARROW}</text>"


def trials(
    labels: str = "a", seconds: tuple[int, ...] = (5, 10), **more: Any
) -> list[dict[str, Any]]:
    return [
        {
            "label": label,
            "policy": "etcd",
            "nodes": 3,
            "shape": "majority",
            "duration": f"{length}s",
            "duration_us": length * 1_000_000,
            "seed": seed,
            "availability_during": 0.5,
            "lost_writes": 2,
            "lost_write_time_us": 3_000_000,
            "loss_upper_bound_us": 3_000_000,
            "failover_write_us": 2_000_000 + seed,
            "<my>_retries": 7 + seed,
            **more,
        }
        for label in labels
        for length in seconds
        for seed in range(2)
    ]


def section_of(rows: list[dict[str, Any]], manifest: Any = MANIFEST) -> Section:
    rows = normalize_rows(rows)
    return further_metrics.further_metrics_section(rows, manifest, build_curves(rows, manifest))


def figures_of(section: Section) -> dict[str, str]:
    titles = map(unescape, re.findall("<option>(.*?)</option>", section.html))
    figures = extract_embedded_data(HtmlPage("", [section]).render())["metrics"]
    return dict(zip(titles, figures, strict=True))


def test_the_menu_offers_the_metrics_that_the_main_curves_lack() -> None:
    section = section_of(trials())
    figures = figures_of(section)
    assert list(figures) == ["RPO", "<my> retries", "Failover time for writes"]
    assert "a: 7.5 [" in figures["<my> retries"]
    assert "<my>" not in section.html + figures["<my> retries"]


def test_a_custom_metric_may_be_true_or_false_but_a_text_gets_no_figure() -> None:
    figures = figures_of(section_of(trials(is_slow=True, remark="slow")))
    assert "% of trials" in figures["Is slow"]
    assert "Remark" not in figures


def test_a_single_point_compares_its_configurations_in_every_metric() -> None:
    figures = figures_of(section_of(trials("ab", (10,))))
    assert list(figures)[:2] == ["Availability during the partition", "Lost writes"]
    assert ">10 s partition" in figures["Failover time for writes"]
    assert not section_of(trials("a", (10,)))


@pytest.mark.parametrize("is_bound", [False, True])
def test_a_bound_has_an_arrow_in_the_report_and_in_the_export(is_bound: bool) -> None:
    rows = trials(unchecked_writes="a node was down") if is_bound else trials()
    assert (ARROW in figures_of(section_of(rows))["RPO"]) == is_bound
    assert (ARROW in build_print_figures(rows, MANIFEST)[0]["lengths"]) == is_bound


def test_metrics_that_do_not_fit_into_the_page_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "no room" not in section_of(trials()).html
    monkeypatch.setattr(further_metrics, "FIGURE_BYTES", 1)
    section = section_of(trials())
    assert list(figures_of(section)) == ["RPO"]
    assert "no room for the curves of &lt;my&gt;_retries and failover_write_us." in section.html


def test_the_export_has_a_panel_for_each_metric_along_each_varied_axis() -> None:
    drawn, tables = build_print_figures(trials(), MANIFEST)
    assert all(title in drawn["lengths"] for title in ("Availability", "RPO", "retries"))
    assert "<my>_retries,7.5," in tables["lengths"]
    assert "sizes" not in drawn
    drawn, _ = build_print_figures(trials(seconds=(5,)) + trials(seconds=(5,), nodes=5), MANIFEST)
    assert "Metrics by cluster size" in drawn["sizes"]
    assert "lengths" not in drawn


def test_an_exported_figure_counts_the_trials_that_it_leaves_out() -> None:
    drawn, _ = build_print_figures(trials() + trials(seconds=(5,), nodes=5), MANIFEST)
    assert "also has 2 trials with other cluster sizes." in drawn["lengths"]
    assert "also has 2 trials with other partition durations." in drawn["sizes"]


@pytest.mark.extended
def test_the_columns_that_a_large_report_loads_are_enough_for_every_figure(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    results = Results(Path(__file__).parents[3] / "results" / "ci-partition-sweep")
    manifest = results.manifest()
    whole = section_of(prepare_summary_rows(results.rows(), manifest), manifest)
    reduced = prepare_summary_rows(results.ordered(), manifest)
    monkeypatch.delattr(type(reduced[0]), "_load_all_columns")
    assert figures_of(section_of(reduced, manifest)) == figures_of(whole)
