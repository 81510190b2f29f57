"""Kafka under cuts: the facts are those of the real runs, and a trial is measured as they were."""

import csv
import gzip
from collections import defaultdict
from statistics import median

import pytest
from support.recordings import KAFKA

from capray.addons.validation.kafka_cuts.real_data import (
    EVENTS,
    MEASUREMENTS,
    REAL,
    SETTINGS,
    RealMeasurement,
)
from capray.addons.validation.kafka_cuts.trial_metrics import answers, row_of
from capray.addons.validation.real_comparison import ENOUGH_TRIALS
from capray.commands.experiment import parse_request
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points

HEADS = {"gap_out": "gapkept_out", "gap_min": "gapkept_min", "gap_maj": "gapkept_maj"}
HEADS |= {"news_out": "consumer_gap_out", "news_min": "consumer_gap_min"}
EXACT = 0.051  # they are written with one digit


def test_the_reference_values_are_the_medians_and_ranges_of_the_real_runs() -> None:
    runs: dict[tuple[str, str], list[dict[str, str]]] = defaultdict(list)
    with gzip.open(KAFKA / "runs.csv.gz", "rt") as file:
        for row in csv.DictReader(file):
            runs[row["fault"], row["setting"]].append(row)
    for real in REAL:
        for measure, (typical, least, most) in real.ranges.items():
            head = HEADS.get(measure, measure)
            cells = [row[head] for row in runs[real.event, real.setting] if row[head]]
            known = [float(cell.split(":")[0]) for cell in cells]  # 9.1:n2/1: n2 leads, epoch 1
            found = (median(known), min(known), max(known))
            assert found == pytest.approx((typical, least, most), abs=EXACT), (real.name, measure)


@pytest.mark.extended
def test_an_isolated_leader_with_acks_1_loses_as_many_writes_as_real_kafka() -> None:
    """One trial, and the numbers of the study's own table."""
    _, sweep, _ = parse_request("kafka_cuts", ["--only", "leader_10", "--seeds", "1"])
    point = next(one for one in points(sweep) if one.variant.about["setting"] == "acks1")
    scenario = build_trial_scenario(sweep, point, 0)
    row = {
        "label": point.variant.label,
        "scenario": scenario.digest(),
        **row_of(scenario, simulate(scenario, 0)),
    }
    assert 7 < row["new_leader"] < 10 and 80 < row["lost"] < 140
    found = {one.measure: one for one in answers(sweep, [row])}
    real = next(one for one in REAL if one.name == point.variant.label)
    assert set(found) == set(real.ranges) and found["lost"].published == real.ranges["lost"][0]


def test_a_real_median_agrees_if_within_the_range_of_the_simulated_trials() -> None:
    real: RealMeasurement = next(
        one for one in REAL if (one.event, one.setting) == ("leader_10", "acks1")
    )
    typical = real.ranges["new_leader"][0]
    for trials, within in (((-1, 1), True), ((0.05, 1), True), ((0.5, 1), False), ((), False)):
        rows = [{"label": real.name, "new_leader": typical + more} for more in trials]
        rows = rows or [{"label": real.name, "new_leader": None}]
        rows = [row | {"scenario": MEASUREMENTS.named(real.name).digests[0]} for row in rows]
        assert answers(None, rows * ENOUGH_TRIALS)[0].within is within


def test_every_fault_and_setting_has_a_real_measurement() -> None:
    assert set(EVENTS) == {real.event for real in REAL}
    assert set(SETTINGS) == {real.setting for real in REAL}
