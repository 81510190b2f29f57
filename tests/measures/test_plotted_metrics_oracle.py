"""The metrics of the trade-off's plot agree with naive oracles in random trials.

Plain `pytest` runs one trial of each policy and fault, and CAPRAY_FULL=1 runs 500 trials.
"""

import os

import pytest
from support.plotted_metric_oracles import POLICIES, SHAPES, find_disagreements, random_scenario

import capray

EVERY_COMBINATION = len(POLICIES) * len(SHAPES)
TRIALS = 500 if os.environ.get("CAPRAY_FULL") else EVERY_COMBINATION


@pytest.mark.timeout(900)
def test_the_plotted_metrics_agree_with_the_oracles():
    disagreements, rows = [], []
    for seed in range(TRIALS):
        record = capray.simulate(random_scenario(seed), seed)
        rows.append(capray.measure(record))
        disagreements += [(seed, *it) for it in find_disagreements(record, rows[-1])]
    assert not disagreements
    # An agreement on zeros would show nothing.
    assert sum(bool(row["lost_writes"]) for row in rows) >= TRIALS // 8
    for metric in ("discarded_writes", "stale_read_fraction_during", "convergence"):
        assert any(row[metric] for row in rows), metric
