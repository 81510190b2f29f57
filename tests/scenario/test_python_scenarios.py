"""A scenario that is built in Python gets the same checks as one from a file."""

import numpy as np
import pytest
from msgspec.structs import replace

from capray.errors import InputError
from capray.scenario.faults import Fault
from capray.scenario.links import Link
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.workload import Workload
from capray.simulation.trial import simulate

BRIEF = Scenario(policy="abd", nodes=3, link=Link(), duration_us=1_000_000)


@pytest.mark.parametrize(
    "fields, named",
    [
        ({"link": Link(loss=1.4)}, "link.loss: 1.4"),
        ({"link": Link(regions=((0, -70_000), (-70_000, 0)))}, "link.regions"),
        ({"workload": Workload(read_share=3.0)}, "workload.read_share: 3.0"),
        ({"workload": Workload(arrivals="bursty")}, "workload.arrivals: 'bursty'"),
        ({"faults": (Fault(at_us=5_000_000, for_us=1),)}, "ends within the trial"),
        ({"settings": {"no_such": 1}}, "setting: 'no_such'"),
        ({"nodes": "3"}, "nodes: '3'"),
        ({"link": object()}, "capray's own classes"),
    ],
)
def test_an_invalid_field_is_refused(fields, named):
    for scenario in (BRIEF, BRIEF.resolved()):  # A copy of a validated scenario is checked again.
        with pytest.raises(InputError, match=named):
            simulate(replace(scenario, **fields))


def test_a_validated_scenario_is_not_checked_twice():
    scenario = BRIEF.resolved()
    assert scenario.resolved() is scenario


def test_validating_again_keeps_the_digest():
    raw = {"policy": "redis", "link": "wan-3dc", "settings": {"down_after": "5s"}}
    scenario = from_dict({**raw, "faults": [{"shape": "dc:leader|rest"}], "clients": [{}]})
    assert replace(scenario).resolved().digest() == scenario.digest()


def test_numpy_numbers_are_accepted():
    with_numpy = replace(BRIEF, nodes=np.int64(3), workload=Workload(rate=np.float64(2)))
    plain = replace(BRIEF, workload=Workload(rate=2))
    assert with_numpy.resolved().digest() == plain.resolved().digest()


@pytest.mark.parametrize("word, value", [("on", True), ("OFF", False), ("true", True)])
def test_a_boolean_setting_accepts_on_off_and_true(word, value):
    scenario = Scenario(policy="patroni", settings={"synchronous_mode": word}).resolved()
    assert scenario.policy_settings.synchronous_mode is value
