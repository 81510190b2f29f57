"""The bar figure draws each outcome to scale, and shows no zero that was not measured."""

import re
from typing import Any
from xml.etree import ElementTree

import pytest

from capray.plotting.headline_figure.bars import GAP, LOST_WIDTH, WIDE, draw_headline_bars
from capray.summaries.headline.cells import (
    format_lost_writes,
    format_stale_reads,
    format_verdict,
)
from capray.summaries.headline.summary_by_database import (
    LOST,
    ONE,
    TWO,
    PartitionSummary,
    summarize_partition,
)
from capray.summaries.points.plot_series import normalize_rows

TRIAL = {
    "label": "mine",
    "policy": "redis",
    "nodes": 5,
    "shape": "majority",
    "duration": "20s",
    "duration_us": 20_000_000,
    "availability_during": 0.7,
    "availability_during_minority": 1.0,
    "availability_during_majority": 0.5,
    "stale_read_fraction_during": 0.0,
    "lost_writes": 0,
    "linearizable": "valid",
}
SPLIT_BRAIN = {  # Of the minority's 200 requests, 100 are lost writes and 50 are stale reads.
    "operations_during_minority": 200,
    "operations_during_minority_read": 100,
    "availability_during_minority_read": 1.0,
    "stale_read_fraction_during_minority": 0.5,
    "lost_writes_during_minority": 100,
    "lost_writes": 100,
}


def summarize(*changes: dict[str, Any]) -> PartitionSummary:
    rows = [{**TRIAL, "seed": seed, **change} for seed, change in enumerate(changes)]
    return summarize_partition(normalize_rows(rows), 5, str(rows[0]["duration"]), 1_000_000)


def box_widths(svg: str, kind: str) -> list[float]:
    """Return the widths of the boxes of one fill, without the legend's, as fractions of a bar."""
    widths = re.findall(f'<rect class="{kind}" [^>]*? width="([^"]+)"', svg)
    return [float(width) / WIDE.length for width in widths[1:]]


def test_lost_writes_and_stale_reads_are_parts_of_the_bar() -> None:
    svg = draw_headline_bars(summarize(SPLIT_BRAIN))
    assert box_widths(svg, "answered") == [0.5, 0.25]  # The majority is drawn first.
    assert box_widths(svg, "stale") == [0.25] and box_widths(svg, "lost")[-1] == 0.5
    assert box_widths(svg, "missing") == [0.5]


def test_a_real_trial_is_a_marker_at_its_value() -> None:
    real = summarize({"availability_during_majority": 0.25, "real_server": "Redis 8"})
    svg = draw_headline_bars(summarize({}), real=real)
    _, *places = (float(x) + 4.5 for x in re.findall(r'class="real" d="M(\S+)', svg))
    assert places == [WIDE.centre + GAP + WIDE.length / 4, WIDE.centre - GAP - WIDE.length]
    assert "Real servers" in svg and "Real servers" not in draw_headline_bars(real)


CASSANDRA = {"policy": "cassandra"}


def test_losses_are_drawn_as_the_rpo_unless_a_trial_lacks_it() -> None:
    many = {
        "label": "many",
        "lost_writes": 900,
        "lost_write_time_us": 15e6,
        "loss_upper_bound_us": 15e6,
    }
    few = {
        "label": "few",
        "lost_writes": 30,
        "lost_write_time_us": 60e6,
        "loss_upper_bound_us": 60e6,
    }
    svg = draw_headline_bars(summarize(many, few))
    assert ">15 s<" in svg and ">60 s<" in svg and ">900<" not in svg
    widths = [width * WIDE.length / LOST_WIDTH for width in box_widths(svg, "lost")]
    assert widths == pytest.approx([0.25, 1])
    assert "RPO 15 s" in draw_headline_bars(summarize(many), wide=False)
    older = draw_headline_bars(summarize(many, few | {"lost_write_time_us": None}))
    assert ">900<" in older and "RPO" not in older


@pytest.mark.parametrize(
    ("trial", "cell"),
    [
        ({}, "0 s"),
        ({"lost_writes": 1}, "&lt;1 s"),
        (CASSANDRA | {"discarded_writes": 40, "linearizable": "invalid"}, "overwritten"),
        (CASSANDRA | {"real_server": "Cassandra 5"}, "not measured"),
    ],
)
def test_the_rpo_is_zero_only_if_no_write_is_missing(trial: dict[str, Any], cell: str) -> None:
    assert f">{cell}<" in draw_headline_bars(summarize({"lost_write_time_us": 0} | trial))


@pytest.mark.parametrize(
    ("trials", "cells"),
    [
        ([{}, {}], ("0%", "0", "yes")),
        ([{}, {"linearizable": "invalid"}], ("0%", "0", "no")),
        ([{}, {"linearizable": "unknown"}], ("0%", "0", "unknown")),
        ([{"consumer_lag_us": 59e6, "linearizable": None}], ("59 s lag", "0", "not checked")),
        ([{"consumer_lag_us": 59e6, "stale_read_fraction_during": 0.1}], ("10%", "0", "yes")),
        (
            [{"lost_writes": None, "stale_read_fraction_during": None}],
            ("n/a", "not measured", "yes"),
        ),
        ([CASSANDRA | {"real_server": "Cassandra 5"}], ("0%", "not measured", "yes")),
        (
            [CASSANDRA | {"discarded_writes": 40, "linearizable": "invalid"}],
            ("0%", "40 overwritten", "no"),
        ),
        (
            [CASSANDRA | {"conflicts": 900, "linearizable": "invalid"}],
            ("0%", "some overwritten", "no"),
        ),
        ([{"lost_writes": count} for count in (0, 300, 320)], ("0%", "207", "yes")),
        ([{"lost_writes": count} for count in (0, 0, 45)], ("0%", "15", "yes")),
    ],
)
def test_a_cell_is_zero_only_if_zero_was_measured(
    trials: list[dict[str, Any]], cells: tuple[str, str, str]
) -> None:
    summary = summarize(*trials)
    [configuration] = summary.configurations
    assert (
        format_stale_reads(configuration),
        format_lost_writes(configuration),
        format_verdict(configuration),
    ) == cells
    assert all(f">{cell}<" in draw_headline_bars(summary) for cell in cells)


@pytest.mark.parametrize("wide", [True, False])
def test_rows_are_grouped_by_their_worst_result(wide: bool) -> None:
    stale = {"label": "<b>stale", "stale_read_fraction_during": 0.2}
    svg = draw_headline_bars(summarize({}, stale, SPLIT_BRAIN | {"label": "lossy"}), wide)
    texts = [element.text for element in ElementTree.fromstring(svg)]
    places = [texts.index(text) for text in (LOST, "lossy", TWO, "<b>stale", ONE, "mine")]
    assert places == sorted(places)


NO_SIDES = dict.fromkeys(("availability_during_minority", "availability_during_majority"))
THREE_SIDES = {f"availability_during_{side}": 0.5 for side in ("n0n1", "n2n3", "n4")}


@pytest.mark.parametrize(
    ("trial", "bars", "heading"),
    [
        ({}, 2, "minority, 2 nodes"),
        (NO_SIDES | THREE_SIDES | {"shape": "0,1|2,3|4"}, 3, "largest side"),
        (NO_SIDES | {"shape": "bridge"}, 1, "all clients"),
        (NO_SIDES | {"shape": "none", "duration": "0s", "duration_us": 0}, 1, "all clients"),
    ],
)
def test_every_side_of_a_partition_has_a_bar(
    trial: dict[str, Any], bars: int, heading: str
) -> None:
    svg = draw_headline_bars(summarize(trial))
    assert len(box_widths(svg, "answered")) == bars and f">{heading}<" in svg


def test_distinct_outcomes_are_shown_as_single_trials_beside_their_mean() -> None:
    trials = [{"availability_during_majority": share} for share in (0, 0.6, 0.6)]
    svg = draw_headline_bars(summarize(*trials))
    assert ">40%<" in svg
    left, right = re.findall(r'd="M(\S+) \S+H([^"]+)"[^>]*class="trials"', svg)[-1]
    assert (float(right) - float(left)) / WIDE.length == pytest.approx(0.6)
    assert "Single trials" not in draw_headline_bars(summarize(*trials[1:]))
