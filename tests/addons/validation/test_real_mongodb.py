"""The simulated MongoDB beside real replica sets."""

import os
from argparse import Namespace

import pytest

from capray.addons.validation.mongodb.real_data import REAL, SOURCES
from capray.addons.validation.mongodb.trial_metrics import row_of
from capray.experiments.validation.real_mongodb import STUDY, sweep_of
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points

pytestmark = pytest.mark.extended

FULL = bool(os.environ.get("CAPRAY_FULL"))


def rows_of(only, seeds, labels=None):
    sweep = sweep_of(Namespace(only=only, scale="ci"))
    wanted = [point for point in points(sweep) if not labels or point.variant.label in labels]
    trials = [
        (p, build_trial_scenario(sweep, p, seed), seed) for p in wanted for seed in range(seeds)
    ]
    return sweep, [
        {
            "label": point.variant.label,
            "nodes": point.nodes,
            "duration": point.duration,
            "scenario": scenario.digest(),
            **row_of(scenario, simulate(scenario, seed)),
        }
        for point, scenario, seed in trials
    ]


@pytest.mark.timeout(1800 if FULL else 300)
def test_at_least_85_percent_of_real_values_agree_with_the_simulation():
    few = (["real-rock"], 16, ["real-rock: primary killed for 20 s"])
    sweep, rows = rows_of(list(SOURCES), 16) if FULL else rows_of(*few)
    found = STUDY.answers(sweep, rows)
    assert {one.expected_from for one in found if one["source"] != "ours"} == {"publication"}
    assert None not in {one.within for one in found}
    assert sum(one.within for one in found) >= 0.85 * len(found) > 0


def test_real_runs_have_unique_names():
    assert len({real.name for real in REAL}) == len(REAL)
