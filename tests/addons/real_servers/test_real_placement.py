"""A real trial gets its seed's placement, and is compared with simulations of that placement."""

import json

import pytest
from support.mock_sandbox import mock_real_record

from capray.addons.real_servers.comparison import scenario_as_real_trial_began
from capray.addons.real_servers.plan import TrialPlan, require_supported
from capray.policies.common.ring import build_token_ring
from capray.scenario.former_defaults import state_former_defaults
from capray.scenario.scenario import Scenario, from_dict
from capray.simulation.trial import simulate

SEED = 7


def five_nodes(policy: str) -> dict[str, object]:
    return {"policy": policy, "nodes": 5, "duration": "1s", "workload": {"keys": 9}}


def plan_of(scenario: Scenario, extension_us: int = 0) -> TrialPlan:
    return TrialPlan(
        scenario=scenario,
        seed=SEED,
        database=require_supported(scenario),
        paths={"java": "/usr/bin/java", "jars": "/jars"},
        version="",
        network="bridge",
        first_leader=0,
        extension_us=extension_us,
    )


def test_real_cassandra_gets_the_tokens_of_its_seed() -> None:
    files = plan_of(from_dict(five_nodes("cassandra"))).database_on(2).files()
    tokens = json.loads(files["conf/cassandra.yaml"])["initial_token"].split(",")
    ring = build_token_ring(5, 16, SEED)
    assert list(map(int, tokens)) == [ring.tokens[place] for place in ring.ranges_of(2)]


@pytest.mark.parametrize("revision", [2, 3])
@pytest.mark.parametrize("policy", ["cassandra", "kafka"])
def test_all_simulations_beside_a_real_trial_have_its_placement(policy, revision) -> None:
    scenario = from_dict(state_former_defaults(five_nodes(policy), revision))
    placement = simulate(scenario, SEED).placement
    assert (placement == simulate(scenario, 0).placement) == (revision == 2)
    for extension_us in (0, 1_000_000):
        real = plan_of(scenario, extension_us).extended_scenario
        assert {key: real.placement(key) for key in placement} == placement
    compared = scenario_as_real_trial_began(scenario, mock_real_record(scenario, SEED))
    assert simulate(compared, 0).placement == placement
