"""The study of transactions: its numbers are those that were measured, and trials are like them."""

import os
from argparse import Namespace
from functools import cache

import pytest
from generators.doc_pages import ROOT
from msgspec.structs import replace

from capray.addons.validation.real_comparison import ENOUGH_TRIALS
from capray.addons.validation.transactions.configurations import CONFIGURATIONS
from capray.addons.validation.transactions.real_data import MEASUREMENTS, MEASURES
from capray.common.plain_data import Row
from capray.experiments.validation.transactions import STUDY
from capray.measures.reading_types import NEVER
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points

pytestmark = pytest.mark.extended

SWEEP = STUDY.sweep(Namespace(part=None, scale="default"))
POINTS = {point.variant.label: point for point in points(SWEEP)}
MEDIANS = {real.scenario["configuration"]: real.medians for real in MEASUREMENTS.measurements}
FULL = bool(os.environ.get("CAPRAY_FULL"))


@cache
def trial(label: str, seed: int = 0) -> Row:
    scenario = build_trial_scenario(SWEEP, POINTS[label], seed)
    return {
        "label": label,
        "scenario": scenario.digest(),
        **STUDY.row_of(scenario, simulate(scenario, seed)),
    }


def test_every_configuration_and_metric_has_real_measurements() -> None:
    assert MEDIANS.keys() == CONFIGURATIONS.keys()
    assert {measure for row in MEDIANS.values() for measure in row} == MEASURES.keys()


@pytest.mark.parametrize(
    "label", [name for name, one in CONFIGURATIONS.items() if one.part == "silence"]
)
def test_an_unresponsive_client_holds_row_locks_as_long_as_on_real_servers(label: str) -> None:
    """To the grain of the kernel's timers."""
    row = trial(label)
    for measure, real in MEDIANS[label].items():
        wanted = None if real == NEVER else pytest.approx(float(real), rel=0.03, abs=0.15)
        assert row[measure] == wanted, measure


@pytest.mark.parametrize(
    ("label", "measure", "least", "most"),
    [
        # with the client's time-out of 204 ms, not the server's of 208, it is 939 to 941
        ("cut in a statement", "others_go_on", 943.5, 946.5),
        # the server's FIN follows its last word; that alone would be sent 0.2 s later
        ("cut 20 s; idle 10 s", "client_hears", 20.25, 20.55),
    ],
)
def test_tcp_retransmission_timing_matches_the_real_server(
    label: str, measure: str, least: float, most: float
) -> None:
    assert all(least < trial(label, seed)[measure] < most for seed in range(4))


@pytest.mark.parametrize(
    ("label", "minutes", "documented"),
    [
        # The tolerance covers the kernel's coarse timers, which expire up to minutes late.
        ("cut for good", 131, "About 2 hours 11 minutes"),
        ("cut 20 s; the client gives up", 120, "locked for two hours"),
        ("cut in a statement", 16, "16 minutes"),
    ],
)
def test_row_locks_are_released_when_the_manual_says(label, minutes, documented) -> None:
    scenario = replace(build_trial_scenario(SWEEP, POINTS[label], 0), duration_us=9_000_000_000)
    row = STUDY.row_of(scenario, simulate(scenario))
    assert row["others_go_on"] / 60 == pytest.approx(minutes, rel=0.03)
    assert documented in (ROOT / "docs/postgres.md").read_text()


def test_a_commit_still_waiting_at_the_old_primary_has_an_unknown_outcome() -> None:
    scenario = build_trial_scenario(SWEEP, POINTS["failover, synchronous"], 0)
    record = simulate(replace(scenario, duration_us=8_000_000))
    unknown = [one.session for one in record.history if one.type == "info"]
    assert max(unknown) >= 4 and STUDY.row_of(scenario, record)["unknown"] == len(unknown)


@pytest.mark.parametrize(
    ("label", "measure", "slack"),
    [
        ("on call; read committed", "nobody", 5),
        ("cut halfway", "retry_waits", 0),  # the server's last answer is never confirmed
        ("synchronous, quick", "missed", 0.2),
        *[
            ("read, write; serializable, scans", "refused", 5),
            ("read, write; read committed", "lost_updates", 60),
            ("near, after a pause", "retry_waits", 10),
            ("remote_apply", "forks", 20),
            ("failover, synchronous; clients cancel", "gone", 15),
        ]
        * FULL,
    ],
)
def test_simulated_transaction_metrics_are_close_to_the_real_values(
    label: str, measure: str, slack: float
) -> None:
    assert trial(label, 0)[measure] == pytest.approx(float(MEDIANS[label][measure]), abs=slack)


def test_about_half_of_the_payments_interrupted_during_commit_are_made_twice() -> None:
    shares = [trial("cut halfway", seed)["duplicate_transfers"] for seed in range(3)]
    assert sum(shares) / 3 == pytest.approx(
        float(MEDIANS["cut halfway"]["duplicate_transfers"]), abs=15
    )


def test_the_report_explains_differences_from_the_real_values() -> None:
    rows = [trial("killed"), trial("cut for good")] * ENOUGH_TRIALS
    assert STUDY.answers is not None
    page = STUDY.page(SWEEP, rows, STUDY.answers(SWEEP, rows))
    assert "The simulation matches 3 of 5 values" in page.answer
    assert "time to kill the process" in page.parts[0].text
