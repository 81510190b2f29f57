"""A summary of a sweep marks the numbers that could still grow, and counts nothing else."""

import re
from typing import Any

import pytest
from msgspec.structs import replace
from support.headline_rows import LOSER, SLOW, S, cut_of, summary_text

import capray
from capray.commands.terminal.nine_database_table import format_sweep_table
from capray.measures.wording import GROWTH_NOTE
from capray.plotting.curves.curves_plotly import plot_curves_figure
from capray.plotting.headline_figure.bars import draw_headline_bars
from capray.record.record import Unsettled
from capray.reports.pages.curves_html import curves_as_html
from capray.reports.pages.report_sections.first_screen import build_sweep_overview
from capray.reports.pages.report_sections.trial_section import trial_section
from capray.reports.pages.sections import run_section
from capray.summaries.curves.panels import build_curves, metric_for
from capray.summaries.points.plot_series import normalize_rows

LOSSY = LOSER | {"lost_writes": 20}
SAFE = SLOW | {"lost_writes": 0, "lost_write_time_us": 0}
SHORTER = {"duration": "5s", "duration_us": 5 * S}
NO_LOSS = {"lost_writes": 0, "lost_writes_during": 0, "lost_write_time_us": 0}
HARMLESS = {"unsettled": "node 0 still had hints to deliver", "unsettled_loss": False}
AT_RISK = {"unsettled": "node 0 was still a primary", "unsettled_loss": True}


def terminal_text(*rows: dict[str, Any], in_detail: bool = False) -> str:
    lines = format_sweep_table(cut_of(*rows), 1000, " |", in_detail)
    return "\n".join(line.plain for line in lines)


def summaries_of(*rows: dict[str, Any]) -> dict[str, str]:
    normalized = normalize_rows(rows)
    pieces = build_sweep_overview(normalized, {}).pieces[5, "20s"]
    return {
        "terminal": terminal_text(*rows),
        "wide": pieces["dots"] + pieces["dots-notes"],
        "narrow": pieces["dots-narrow"],
        "table": pieces["numbers-at"],
    }


def test_one_trial_at_risk_marks_its_mean_and_gets_one_sentence() -> None:
    for place, text in summaries_of(LOSSY, LOSSY | AT_RISK | {"seed": 1}, SAFE).items():
        assert re.search(r"\b8(\.0+)?\+\ss", text), place
        assert not re.search(r"\b0\+", text), place
        assert text.count("settled") == 1, place


@pytest.mark.parametrize(
    "other",
    [LOSSY | HARMLESS | {"seed": 1}, LOSSY | AT_RISK | {"nodes": 9}],
    ids=["no loss is possible", "at another point"],
)
def test_a_trial_that_affects_no_number_is_counted_only_in_the_details(other) -> None:
    rows = LOSSY, other, SAFE
    for place, text in summaries_of(*rows).items():
        assert "settled" not in text, place
        assert not re.search(r"\d\+", text), place
    count = "had not settled at the end of 1 of 3 trials"
    assert count in terminal_text(*rows, in_detail=True)
    visible, _, details = run_section(rows, {}).partition("<details>")
    assert count in details
    assert count not in visible


def test_a_zero_that_could_still_grow_keeps_its_column_and_is_marked() -> None:
    rows = SAFE | AT_RISK, SAFE | {"label": "twin"}
    assert re.search(r"(?m)^  slow .* 0\+ ", terminal_text(*rows))
    assert "RPO 0+ s" in draw_headline_bars(cut_of(*rows), wide=False)


def test_a_single_trial_has_the_mark_in_its_row() -> None:
    text = summary_text([LOSSY | AT_RISK])
    assert re.search(r" 20\+ +8\+ s ", text)
    assert GROWTH_NOTE in text


@pytest.mark.parametrize("end", [AT_RISK, HARMLESS])
def test_a_shorter_partition_at_risk_makes_the_first_loss_and_the_count_bounds(end) -> None:
    rows = LOSSY, LOSSY | {"nodes": 9}, LOSSY | SHORTER | NO_LOSS | end, SAFE
    text = terminal_text(*rows)
    assert ("20 s or less for loser" in text) == (end is AT_RISK)
    assert ("lost acknowledged writes in at least 2 of its 3 trials" in text) == (end is AT_RISK)


@pytest.mark.parametrize(("column", "marks"), [("lost_writes", "↑"), ("availability_during", "")])
def test_curves_mark_only_the_points_that_could_still_grow(column: str, marks: str) -> None:
    rows = normalize_rows([LOSSY | SHORTER, LOSSY | AT_RISK])
    curves = build_curves(rows, {}, [metric_for(column)])
    assert ("settled" in curves.caption) == bool(marks)
    assert (">↑</text>" in curves_as_html(curves)) == bool(marks)
    traces = plot_curves_figure(curves)["data"]
    assert [text for trace in traces for text in trace["text"]] == ["", marks]


def test_curves_without_lost_writes_warn_if_a_first_loss_was_still_possible() -> None:
    curves = build_curves(normalize_rows([SAFE | SHORTER, SAFE | AT_RISK]), {})
    assert "slow could still have lost further writes" in curves.caption


def test_the_report_says_where_the_trials_ran_only_in_its_details() -> None:
    manifest = {"ran_on": {"actors": 2}}
    visible, _, details = run_section([LOSSY, SAFE], manifest).partition("<details>")
    assert "2 trials ran on Ray node actors" in details
    assert "actors" not in visible


@pytest.mark.parametrize(("seed", "can_lose_writes"), [(0, True), (1, False)])
def test_the_strips_of_a_trial_say_if_it_could_still_lose_writes(seed, can_lose_writes) -> None:
    # Figures are cached by the record's digest, so each case needs its own seed.
    record = capray.simulate(capray.Scenario(policy="etcd", nodes=3, duration_us=S), seed)
    unsettled = Unsettled(node=0, what="was still a primary", can_lose_writes=can_lose_writes)
    section = trial_section([("etcd", replace(record, unsettled=(unsettled,)))], light=True).html
    assert ("Further writes could still be lost" in section) == can_lose_writes


@pytest.mark.parametrize(
    ("column", "cause", "cell"),
    [
        ("discarded_writes", {"divergence_final": 0.5}, "35+"),
        ("lost_writes", {"unavailable_writes": 1}, "20+"),
        ("lost_writes", {"unchecked_writes": "their values expire"}, "20+"),
        ("stale_read_fraction_during", {"stale_read_fraction_during": None}, "10%+"),
    ],
)
def test_the_table_and_the_curves_mark_every_kind_of_lower_bound(column, cause, cell) -> None:
    exact = LOSSY | {"discarded_writes": 35, "leader_changes": None, "linearizable": "invalid"}
    exact |= {"stale_read_fraction_during": 0.2, "provably_stale_read_fraction_during": 0.1}
    for row, is_bound in ((exact, False), (exact | cause, True)):
        text = summary_text([row])
        curves = build_curves(normalize_rows([exact | SHORTER, row]), {}, [metric_for(column)])
        assert (f" {cell} " in text) == is_bound
        assert (GROWTH_NOTE in text) == is_bound
        assert (GROWTH_NOTE.replace("+", "↑") in curves.caption) == is_bound
        assert (">↑</text>" in curves_as_html(curves)) == is_bound
