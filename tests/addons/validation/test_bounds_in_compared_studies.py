"""The studies that repeat real measurements begin with their answer, and keep a bound a bound."""

import re

import pytest
from msgspec.structs import replace

from capray.addons.validation.findings import (
    conclude_agreement,
    describe_costs,
    name_losing_settings,
)
from capray.addons.validation.measured_outages import UNENDED, is_unended, read_outage
from capray.addons.validation.real_comparison import is_in_simulated_range
from capray.addons.validation.real_measurements import parse_measurements
from capray.commands.experiment import parse_request
from capray.measures.reading_types import Kind
from capray.measures.readings import read
from capray.record.record import Operation
from capray.replica import SECOND
from capray.simulation.trial import simulate
from capray.summaries.study_ranges import summarize_range
from capray.sweep.grid import build_trial_scenario, points

UNSETTLED = {"unsettled_loss": True}
UNCHECKED = {"unchecked_writes": "keys expire"}
NO_WRITE = {"availability_write": 0.0}


def lost(count, flags=None):
    return read({"lost_writes": count, **(flags or {})}, "lost_writes")


def write(at_s, outcome="ok"):
    at_us = round(at_s * SECOND)
    return Operation(
        process=0,
        node=0,
        f="write",
        key="k",
        value=1,
        result=None,
        type=outcome,
        invoke=at_us,
        complete=at_us,
    )


@pytest.mark.parametrize(
    ("requests", "longest_s", "is_open"),
    [
        ([write(1), write(5, "fail")], 9, True),
        ([write(1)], 9, False),  # The client was idle.
        ([write(1, "fail"), write(2)], 8, False),
        ([write(9.9), write(9.95, "fail")], 9, False),  # Another client is still cut off.
        ([write(7), write(8, "fail")], 6, True),  # This outage may become the longest.
        ([write(3, "fail")], 0, True),
    ],
)
def test_an_outage_is_unended_only_if_requests_kept_failing(requests, longest_s, is_open):
    assert is_unended(requests, longest_s, 10 * SECOND) is is_open


@pytest.mark.parametrize(
    ("flags", "kind"),
    [({UNENDED: "other"}, Kind.EXACT), ({UNENDED: "gap"}, Kind.NEVER_ENDED), ({}, Kind.AT_LEAST)],
)
def test_an_outage_is_exact_only_if_the_row_records_its_end(flags, kind):
    assert read_outage({"gap": 30.0, **flags}, "gap").kind is kind


@pytest.mark.extended
@pytest.mark.parametrize(("promote_after", "is_open"), [("15s", False), ("45s", True)])
def test_a_mysql_outage_that_outlasts_the_clients_is_a_bound(promote_after, is_open):
    study, sweep, _ = parse_request("real_mysql", [])
    point = next(it for it in points(sweep) if it.variant.label.startswith("source partitioned"))
    scenario = build_trial_scenario(sweep, point, 0)
    semisync = {"replication": "semisync", "rpl_semi_sync_source_timeout": "1h"}
    settings = {"routing": "local", "promote_after": promote_after, **semisync}
    faults = tuple(replace(it, for_us=30 * SECOND) for it in scenario.faults)
    scenario = replace(
        scenario, settings=settings, faults=faults, duration_us=35 * SECOND
    ).resolved()
    row = study.row_of(scenario, simulate(scenario, 0))
    assert read_outage(row, "write_gap_s").never_ended is is_open


@pytest.mark.parametrize(
    ("simulated", "agrees"),
    [
        ([lost(10)], True),
        ([lost(10, UNSETTLED)], None),
        ([lost(3, UNCHECKED)], None),
        ([lost(20, UNSETTLED)], False),
        ([lost(10), lost(20, UNSETTLED)], True),
        ([lost(0, NO_WRITE)], None),
        ([lost(3), lost(20, UNSETTLED)], True),
    ],
)
def test_a_verdict_on_a_real_value_holds_for_all_that_a_bound_allows(simulated, agrees):
    stored = parse_measurements("""
        metrics.lost = { title = "lost", is_loss = true }
        [sources.ours]
        database = ""
        server = ""
        method = ""
        precision.lost = 1
        [[measurements]]
        name = "it"
        source = "ours"
        scenario = {}
        values.lost.median = 10
    """)
    assert is_in_simulated_range(stored, stored.named("it"), "lost", simulated) is agrees


@pytest.mark.parametrize(
    ("first", "second", "opening", "has_doubt"),
    [
        (lost(0), lost(0), "It lost no acknowledged write in 2 of 2 configurations.", False),
        (lost(0), lost(0, NO_WRITE), "It lost no acknowledged write in 1 of 2", True),
        (lost(0, UNSETTLED), lost(0, NO_WRITE), "In 2 of 2 configurations, the trials", True),
        (
            lost(0),
            lost(7),
            'It lost .* 1 of 2 configurations. A trial lost up to 7 with "b"',
            False,
        ),
        (lost(9, UNSETTLED), lost(7), 'It lost .* 2 of 2 .* at least 9 with "a"', False),
    ],
)
def test_the_finding_denies_a_loss_only_with_evidence(first, second, opening, has_doubt):
    answers = [summarize_range("lost", [first], "a"), summarize_range("lost", [second], "b")]
    text = re.sub("</?b>", "", describe_costs("It", answers, "gap", "The outage"))
    assert re.match(opening, text), text
    assert ("cannot rule one out" in text) is has_doubt


@pytest.mark.parametrize(
    ("other", "is_concluded"), [(lost(0), True), (lost(0, UNSETTLED), False), (lost(3), False)]
)
def test_a_setting_is_the_only_one_that_loses_writes_if_the_others_rule_out_a_loss(
    other, is_concluded
):
    text = name_losing_settings("It", {"a": lost(9, UNSETTLED), "b": other})
    assert text == "In these trials, It lost writes only with <b>a</b>." * is_concluded


@pytest.mark.parametrize(
    ("verdicts", "opening"),
    [
        ([True, True], "The simulation agrees"),
        ([True, None], "This run cannot tell"),
        ([True, None, False], "The simulation differs"),
    ],
)
def test_the_simulation_agrees_with_real_servers_only_if_every_value_does(verdicts, opening):
    judged = summarize_range("lost", [0], is_judged=True)
    assert conclude_agreement([replace(judged, within=it) for it in verdicts]).startswith(opening)
