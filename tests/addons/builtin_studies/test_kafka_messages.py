"""What becomes of a hundred messages when Kafka's last copy in sync is gone."""

import re
from typing import Any

import pytest

from capray.addons.builtin_studies.kafka_messages.trial_metrics import FATES
from capray.commands.experiment import parse_request
from capray.experiments.kafka import REPORT, answers
from capray.plotting.study_reports.message_outcomes_by_config import (
    COUNT,
    MessageOutcomes,
    draw_messages,
)
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points


@pytest.fixture(scope="module")
def rows() -> dict[str, dict[str, Any]]:
    """One trial of each setting with acks=all."""
    study, sweep, _ = parse_request("kafka", ["--scale", "ci", "--seeds", "1"])
    measured = {}
    for point in points(sweep):
        scenario, label = build_trial_scenario(sweep, point, 0), point.variant.label
        if not label.startswith("acks=all"):
            continue
        measured[label] = {"label": label, **study.row_of(scenario, simulate(scenario, 0))}
    return measured


@pytest.mark.extended
def test_unclean_leader_election_delivers_more_messages_but_loses_some(
    rows: dict[str, Any],
) -> None:
    assert all(round(sum(row[fate] for fate in FATES), 9) == 1 for row in rows.values())
    waits = rows["acks=all, unclean.leader.election.enable=false"]
    goes_on = rows["acks=all, unclean.leader.election.enable=true"]
    assert waits["lost"] == 0 < goes_on["lost"] and waits["arrived"] < goes_on["arrived"]
    two = rows["acks=all, min.insync.replicas=2"]
    assert two["lost"] == 0 and two["arrived"] > 0.6


@pytest.mark.extended
def test_each_setting_has_a_hundred_dots(rows: dict[str, Any]) -> None:
    for wide in (True, False):
        svg = REPORT.draw_outcomes_svg(list(rows.values()), wide)
        legend = 3
        assert len(re.findall(r"M[\d.]+ [\d.]+(?:h0|a)", svg)) == COUNT * len(rows) + legend
    assert "30% lost" in draw_messages("t", {"h": [MessageOutcomes("n", "x", 0.2, 0.3)]})


@pytest.mark.extended
def test_the_finding_gives_the_worst_trial_of_each_setting_that_ran(rows: dict[str, Any]) -> None:
    _, sweep, _ = parse_request("kafka", [])
    safe = rows["acks=all, min.insync.replicas=2"]
    finding = REPORT.page(sweep, [safe], answers(sweep, [safe])).answer
    assert finding.startswith("With min.insync.replicas=2")
    assert finding.endswith("no acknowledged message was lost in 1 trial.")
    trials = [safe, {**safe, "lost": 0.1}]
    finding = REPORT.page(sweep, trials, answers(sweep, trials)).answer
    assert "up to <b>10%</b> were acknowledged and then lost" in finding
