"""A study draws no conclusion from a value that its trials leave open."""

import pytest

from capray.addons.validation.findings import name_losing_settings
from capray.addons.validation.measured_outages import UNENDED, read_outage
from capray.addons.validation.real_comparison import compare_measurement
from capray.addons.validation.real_measurements import parse_measurements
from capray.measures.readings import read

OUTAGE_OF_30_S = """
    metrics.gap = { title = "gap" }
    [sources.ours]
    database = ""
    server = ""
    method = ""
    precision.gap = 1
    [[measurements]]
    name = "it"
    source = "ours"
    scenario = {}
    values.gap.median = 30
"""


@pytest.mark.parametrize("is_settled", [True, False])
def test_one_undecided_setting_keeps_a_study_from_blaming_only_another(is_settled):
    rows = {"losing": {"lost_writes": 9}, "safe": {"lost_writes": 0}}
    rows["third"] = {"lost_writes": 0, "unsettled_loss": not is_settled}
    losses = {name: read(row, "lost_writes") for name, row in rows.items()}
    assert bool(name_losing_settings("It", losses)) is is_settled


@pytest.mark.parametrize(("flags", "agrees"), [({UNENDED: ""}, True), ({}, None)])
def test_an_outage_agrees_with_real_servers_only_if_the_row_records_its_end(flags, agrees):
    stored = parse_measurements(OUTAGE_OF_30_S)
    simulated = [read_outage({"gap": 30.0, **flags}, "gap")]
    assert compare_measurement(stored, stored.named("it"), "gap", simulated).within is agrees
