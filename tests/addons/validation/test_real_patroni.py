"""The simulated Patroni beside real hosts."""

import os

import msgspec
import pytest

from capray.addons.validation.patroni.real_data import REAL, RealMeasurement
from capray.commands.experiment import parse_request
from capray.common.plain_data import Row
from capray.experiments.validation.real_patroni import MEASURED, STUDY
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points

pytestmark = pytest.mark.extended

# a turn of Patroni's loop, 0 to 10 s, and a start of PostgreSQL, 3 to 12 s, are chance
CHANCE_S = 15
# other trials here have the fault and the settings of these; with CAPRAY_FULL=1 they are tried too
ALIKE = (
    "primary cut off",
    "primary cut off, takes the key back",
    "primary cut off, synchronous_mode",
)
TRIED = [one for one in REAL if os.environ.get("CAPRAY_FULL") or one.name not in ALIKE]


def trial(label: str, seed: int = 1) -> Row:
    """One trial's row, with a quarter of the study's writes."""
    _, whole, _ = parse_request("real_patroni", [])
    load = {**whole.base["workload"], "rate": 0.25}
    sweep = msgspec.structs.replace(whole, base={**whole.base, "workload": load})
    point = next(point for point in points(sweep) if point.variant.label == label)
    scenario = build_trial_scenario(sweep, point, seed)
    return STUDY.row_of(scenario, simulate(scenario, seed))


@pytest.mark.parametrize("real", TRIED, ids=lambda real: real.name)
def test_a_simulated_failover_matches_the_real_runs_within_a_margin(real: RealMeasurement) -> None:
    """The study itself compares the ranges of 16 trials."""
    row = trial(MEASURED + real.name)
    for measure in ("old_last", "promoted", "gap_majority"):
        if measure in real.ranges:
            _, least, most = real.ranges[measure]
            assert least - CHANCE_S <= row[measure] <= most + CHANCE_S, measure
    if real.ranges.get("lost", (1,))[0] == 0:
        assert row["lost"] == 0
