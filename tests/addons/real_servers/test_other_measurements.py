"""Compare the simulation with the real measurements that belong to no study."""

import os

import pytest
from generators.doc_pages import ROOT

from capray.addons.real_servers.comparison import SIMULATED_SEEDS
from capray.addons.validation.real_comparison import is_in_simulated_range
from capray.addons.validation.real_measurements import parse_measurements
from capray.measures.measure import measure
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate

STORED = parse_measurements((ROOT / "tests/data/other_measurements.toml").read_text())


def value_of(row, metric):
    return row[f"{metric.removesuffix('_s')}_us"] / 1e6 if metric.endswith("_s") else row[metric]


@pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="runs with CAPRAY_FULL=1")
@pytest.mark.parametrize("real", STORED.measurements, ids=lambda real: real.name)
def test_a_real_value_agrees_unless_the_file_gives_the_cause_of_its_difference(real):
    rows = [measure(simulate(from_dict(real.scenario), seed)) for seed in range(SIMULATED_SEEDS)]
    for metric, value in real.values.items():
        agrees = is_in_simulated_range(
            STORED, real, metric, [value_of(row, metric) for row in rows]
        )
        assert agrees or value.cause, metric
