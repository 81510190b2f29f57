"""The repair ablation (experiments/repair_ablation.py) at reduced size: what converges after a cut,
what never does, and why."""

import msgspec
import pytest

from capray.addons.builtin_studies.repair_ablation.report import (
    combinations_figure,
    summarize_mechanisms,
    windows_figure,
)
from capray.commands.experiment import parse_request
from capray.errors import InputError
from capray.experiments import repair_ablation as script
from capray.sweep.grid import Grid
from capray.sweep.run import run_sweep

SHOWN = ("nothing", "hints", "read repair", "anti-entropy", "hint window 5s")


@pytest.fixture(scope="module")
def lines(tmp_path_factory):
    """(label, measure) -> the line of a cut of 20 s, over two seeds."""
    _, sweep, _ = parse_request(
        "repair_ablation", ["--seeds", "2", "--durations", "20s", "--window", "5s"]
    )
    sweep = msgspec.structs.replace(
        sweep, grids=(Grid(nodes=(5,), durations=("20s",), labels=SHOWN),)
    )
    rows = run_sweep(sweep, tmp_path_factory.mktemp("repair"), "local").ordered()
    return {(one["label"], one.measure): one for one in script.REPORT.answers(sweep, rows)}


def test_all_eight_repair_combinations_and_every_hint_window_are_swept():
    _, sweep, _ = parse_request(
        "repair_ablation", ["--durations", "20s", "--window", "5s", "--window", "3h"]
    )
    assert [variant.label for variant in sweep.variants] == [
        "nothing",
        "anti-entropy",
        "read repair",
        "read repair + anti-entropy",
        "hints",
        "hints + anti-entropy",
        "hints + read repair",
        "hints + read repair + anti-entropy",
        "hint window 5s",
        "hint window 3h",
    ]


@pytest.mark.extended
def test_replicas_never_converge_without_hints_read_repair_or_anti_entropy(lines):
    assert lines["nothing", "converged_share"]["simulated"] == 0
    assert lines["nothing", "convergence_s"]["simulated"] is None
    assert lines["nothing", "divergence_final"]["simulated"] > 0.02


@pytest.mark.extended
def test_confidence_intervals_are_clipped_at_zero(lines):
    assert all(line["low"] is None or line["low"] >= 0 for line in lines.values())
    # a t interval of two seeds reaches below
    assert any(line["low"] == 0 < line["simulated"] for line in lines.values())


@pytest.mark.extended
def test_hinted_handoff_alone_converges_within_35_seconds(lines):
    """A hint is flushed within 10 s and dispatched within 10 s more."""
    assert lines["hints", "converged_share"]["simulated"] == 1
    assert lines["hints", "divergence_final"]["simulated"] == 0
    assert 0 < lines["hints", "convergence_s"]["simulated"] < 35


@pytest.mark.extended
def test_anti_entropy_alone_converges_in_about_its_interval(lines):
    assert lines["anti-entropy", "converged_share"]["simulated"] == 1
    assert 0 < lines["anti-entropy", "convergence_s"]["simulated"] < 45


@pytest.mark.extended
def test_read_repair_alone_reduces_divergence_but_does_not_converge(lines):
    assert lines["read repair", "converged_share"]["simulated"] == 0
    assert (
        0
        <= lines["read repair", "divergence_final"]["simulated"]
        < lines["nothing", "divergence_final"]["simulated"] / 2
    )


@pytest.mark.extended
def test_writes_after_the_hint_window_are_not_hinted_and_never_arrive(lines):
    assert lines["hint window 5s", "converged_share"]["simulated"] == 0
    assert (
        0
        < lines["hint window 5s", "divergence_final"]["simulated"]
        <= lines["nothing", "divergence_final"]["simulated"]
    )


def test_convergence_caused_by_the_final_reads_does_not_count():
    row = {"convergence_us": script.AFTER_US + script.QUIET_US + 1, "divergence_final": 0.0}
    assert (
        script.REPORT.value_of(row, "converged_share") is False
        and script.REPORT.value_of(row, "convergence_s") is None
    )
    row["convergence_us"] = 5_000_000
    assert (
        script.REPORT.value_of(row, "converged_share") is True
        and script.REPORT.value_of(row, "convergence_s") == 5_000_000
    )


@pytest.mark.extended
def test_the_figures_name_every_combination(lines):
    figure = combinations_figure(list(lines.values()))
    assert {trace.name for trace in figure.data if trace.showlegend} == set(SHOWN[:4])
    table = windows_figure(list(lines.values())).layout.annotations
    differ = lines["hint window 5s", "divergence_final"]["simulated"]
    assert [cell.text for cell in table] == [f"{100 * differ:.1f}%"]


@pytest.mark.parametrize(
    "words, named",
    [
        (["--durations", "0s"], "durations"),
        (["--nodes", "2"], "replication factor"),
        (["--window", "x"], "window"),
        (["--repair-every", "0s"], "repair_every"),
    ],
)
def test_invalid_durations_are_rejected(words, named):
    with pytest.raises(InputError, match=named):
        parse_request("repair_ablation", words)


def finding_of(**times_us):
    sweep = parse_request("repair_ablation", [])[1]
    mechanisms = {it.label: it.about["mechanisms"] for it in sweep.variants}
    return summarize_mechanisms("60s", times_us, mechanisms, script.WATCHED_S)


def test_the_finding_names_the_mechanisms_that_sufficed_and_the_time_that_it_waited():
    finding = finding_of(nothing=[None, None], hints=[9_000_000, 20_100_000])
    assert finding.startswith("Of the mechanisms tried, reliable convergence required hints.")
    assert "in every trial within 21 s with <b>hints</b>" in finding
    assert "In the 80 s after the heal, they converged in 0 of 2 trials" in finding


def test_the_finding_credits_no_mechanism_that_failed_once_or_was_needless():
    assert "no configuration's replicas converged" in finding_of(hints=[9_000_000, None])
    assert "hints" not in finding_of(nothing=[1_000_000], hints=[1_000_000])
