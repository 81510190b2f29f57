"""A search checks every claim that the user passes, whatever the claims are called."""

import pickle
from functools import partial

import pytest

import capray
from capray.addons.searching.api import ClaimViolation
from capray.addons.searching.evaluate import FIRST_REST_US
from capray.policies.abd.replica import Abd
from capray.replica.testing import withstands

SMALL = {"schedules": 2, "nodes": 3, "duration": "2s"}


def nodes_at_most(limit):
    def claim(record):
        return f"more than {limit} nodes" if record.nodes > limit else ""

    return claim


def limit_nodes(record, limit):
    return nodes_at_most(limit)(record)


class NodeLimit:
    def __call__(self, record):
        return limit_nodes(record, 1)


@pytest.mark.repeats
@pytest.mark.parametrize(
    "given",
    [
        {"claims": [nodes_at_most(1), nodes_at_most(50)]},
        {"claims": [nodes_at_most(50), nodes_at_most(1)]},
        {"claims": [lambda record: limit_nodes(record, 1)], "also": [lambda record: ""]},
        {"claims": [partial(limit_nodes, limit=1), partial(limit_nodes, limit=50)]},
        {"claims": NodeLimit()},
    ],
)
def test_the_violated_property_is_found_among_several_custom_properties(given):
    (counterexample,) = capray.search("abd", **given, **SMALL)
    assert counterexample.complaint == "more than 1 nodes"


def test_search_accepts_a_single_property_and_policies_given_as_classes():
    assert capray.search(Abd, "regular", faults="crash", **SMALL) == []
    assert capray.search(Abd, nodes_at_most(1), against=Abd, **SMALL) == []


def test_a_property_that_is_neither_a_name_nor_a_function_is_rejected():
    with pytest.raises(capray.InputError, match="claim: 7 is not accepted; it takes a name or"):
        capray.search("abd", [7], **SMALL)


def test_a_violation_survives_pickling():
    with pytest.raises(ClaimViolation) as raised:
        withstands("abd", [nodes_at_most(2), nodes_at_most(9)], **SMALL)
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (str(copy), copy.find) == (str(raised.value), raised.value.find)


@pytest.mark.extended
@pytest.mark.ray
def test_ray_workers_can_check_properties_that_are_not_importable(shared_ray):
    given = [lambda record: "", partial(limit_nodes, limit=1)]
    (counterexample,) = capray.search("abd", given, where="tasks", **SMALL)
    assert counterexample.complaint == "more than 1 nodes"


def test_a_claim_on_a_trial_gets_the_quiet_period_that_the_search_used() -> None:
    quiet_us = []
    capray.search("abd", lambda trial: quiet_us.append(trial.scenario.quiet_us), schedules=3)
    assert quiet_us and min(quiet_us) >= FIRST_REST_US
