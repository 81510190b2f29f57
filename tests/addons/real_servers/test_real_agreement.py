"""The one rule that decides whether a real value agrees with the simulation."""

import json

import pytest

from capray.addons.real_servers.agreement import judge_agreement
from capray.addons.real_servers.comparison import (
    compare_with_simulation,
    compared_metric_as_json,
    format_comparison,
    precision_of,
)
from capray.measures.reading_types import NEVER
from capray.scenario.scenario import from_dict


@pytest.mark.parametrize(
    ("real", "simulated", "agrees"),
    [
        (10.5, [9, 10], True),
        (10.6, [9, 10], False),
        (8.5, [9, 10], True),
        (8.4, [9, 10], False),
        (0, [0.3, 1], True),
        (NEVER, [9, NEVER], True),
        (NEVER, [9, 10, None], False),
        (50, [9, NEVER], False),
        (9, [NEVER, NEVER], False),
        (None, [9, 10], None),
        (9, [None, None], None),
    ],
)
def test_a_real_value_agrees_if_within_its_precision_of_the_simulated_range(
    real, simulated, agrees
):
    assert judge_agreement(real, simulated, precision=0.5).agrees is agrees


@pytest.mark.parametrize(
    ("real", "simulated", "agrees"),
    [
        (1, [0, 0], False),
        (0, [1, 9], False),
        (0, [0, 9], True),
        (7, [160, 210], False),
        (150, [160, 210], True),
    ],
)
def test_lost_write_counts_agree_by_magnitude_and_a_loss_never_agrees_with_zero(
    real, simulated, agrees
):
    assert judge_agreement(real, simulated, precision=12, is_loss=True).agrees is agrees


SPARSE, UNFINISHED = {"outage_unresolved_write": True}, {"write_outage_censored": True}
UNSETTLED = {"unsettled_loss": True}


@pytest.mark.parametrize(
    ("column", "real", "simulated", "cells", "is_outside"),
    [
        ("lost_writes", (9, UNSETTLED), (9, {}), ["9+", "9"], None),
        ("lost_writes", (0, {}), (0, UNSETTLED), ["0", "0+"], None),
        ("lost_writes", (0, {}), (9, UNSETTLED), ["0", "9+"], True),
        ("lost_writes", (90, {}), (9, UNSETTLED), ["90", "9+"], None),
        ("lost_writes", (90, UNSETTLED), (9, {}), ["90+", "9"], True),
        ("lost_writes", (0, {"availability_write": 0.0}), (0, {}), ["no value", "0"], None),
        ("write_outage_us", (9e6, SPARSE), (9e6, {}), ["<=9.00 s", "9.00 s"], None),
        ("write_outage_us", (3e6, SPARSE), (9e6, {}), ["<=3.00 s", "9.00 s"], True),
        # Both outages are shorter than the precision of 1 s, so all their possible values agree.
        ("write_outage_us", (8e5, SPARSE), (6e5, SPARSE), ["<=0.80 s", "<=0.60 s"], False),
        ("write_outage_us", (9e6, UNFINISHED), (9e6, UNFINISHED), [">9.00 s", ">9.00 s"], None),
    ],
)
def test_a_bound_decides_only_what_holds_for_all_its_values(
    column, real, simulated, cells, is_outside
):
    scenario = from_dict({"policy": "etcd", "nodes": 3, "workload": {"rate": 2, "deadline": "1s"}})
    real, simulated = ({column: value, **flags} for value, flags in (real, simulated))
    [metric] = compare_with_simulation(real, [simulated], scenario, [column])
    assert format_comparison(metric)[:2] == cells
    assert metric.is_outside is is_outside


def test_the_precision_of_a_real_trial_is_derived_from_the_request_timeout():
    fault = {"shape": "majority", "at": "10s", "for": "40s"}
    workload = {"rate": 4, "read_share": 0.25, "deadline": "2s"}
    scenario = from_dict(
        {"policy": "etcd", "nodes": 5, "duration": "60s", "faults": [fault], "workload": workload}
    )
    expected = {
        "failover_write_us": 2_000_000,
        "availability": 2 / 60,
        "availability_during_minority": 2 / 40,
        "availability_after": 2 / 10,
        "lost_writes": 5 * 3 * 2,
        "leader_changes": 0,
    }
    assert {column: precision_of(column, scenario) for column in expected} == expected


def test_a_real_failover_that_never_happened_differs_from_a_simulated_failover():
    real = {"failover_write_us": None, "failover_write_censored": True, "linearizable": "unknown"}
    simulated = [{"failover_write_us": 2_000_000, "linearizable": "unknown"}, {}]
    failover, verdict = compare_with_simulation(real, simulated)
    assert format_comparison(failover) == ["never", "2.00 s (1 without a value)", "differs"]
    as_json = json.loads(json.dumps(compared_metric_as_json(failover), allow_nan=False))
    assert (as_json["real"], as_json["real_never"]) == (None, True)
    assert verdict.is_outside is None


def converged(seconds):
    return {"convergence_us": seconds * 1_000_000}


def unconverged(seconds):
    return {"convergence_censored": True, "condition_observed_us": seconds * 1_000_000}


@pytest.mark.parametrize(
    ("real", "simulated", "is_outside"),
    [
        (unconverged(25), [converged(109), converged(190)], None),
        (unconverged(25), [converged(10), converged(20)], True),
        (unconverged(25), [converged(10), unconverged(25)], False),
        (converged(20), [converged(10), unconverged(25)], True),
    ],
)
def test_a_trial_that_ended_too_early_neither_agrees_nor_disagrees(real, simulated, is_outside):
    [metric] = compare_with_simulation(real, simulated, columns=["convergence_us"])
    assert metric.is_outside is is_outside
