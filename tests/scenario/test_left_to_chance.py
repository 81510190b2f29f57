"""The seed selects what a real deployment leaves to chance (`Settings.left_to_chance`)."""

import pickle
import warnings
from collections import Counter
from math import comb, sqrt
from statistics import fmean, stdev
from typing import Any

import pytest
from msgspec.structs import replace
from support.fixed_choices import FIXED

import capray
from capray.errors import InputError, InputWarning
from capray.explaining.trial.placements import describe_sampling
from capray.replica import Replica, Settings, Stream
from capray.scenario.former_defaults import state_former_defaults
from capray.scenario.scenario import Scenario, from_dict
from capray.simulation.windowed import simulate_in_windows

CRASH = {"kind": "crash-host", "nodes": [0], "at": "1s", "for": "1s"}


def cluster(policy: Any, nodes: int = 7, **fields: Any) -> Scenario:
    return from_dict({"policy": policy, "nodes": nodes, "duration": "2s", **fields})


def hypergeometric(nodes: int, copies: int) -> float:
    """Return the probability that the minority holds at least `copies` of three random replicas."""
    minority = nodes // 2
    ways = (comb(minority, it) * comb(nodes - minority, 3 - it) for it in range(copies, 4))
    return sum(ways) / comb(nodes, 3)


def assert_mean_is(expected: float, values: list[float], most_error: float) -> None:
    error = stdev(values) / sqrt(len(values))
    assert error < most_error
    assert fmean(values) == pytest.approx(expected, abs=3 * error)


@pytest.mark.repeats
@pytest.mark.parametrize("nodes", [5, 7, 9])
def test_cassandra_at_quorum_has_the_hypergeometric_availability(nodes: int) -> None:
    scenario = cluster(
        "cassandra",
        nodes,
        settings={"write_consistency": "QUORUM"},
        workload={"total_rate": 100, "read_share": 0},
        faults=[{"shape": "majority", "at": "0.1s"}],
        duration="1s",
        quiet="0s",
        final_reads=False,
    )
    rows = [capray.measure(capray.simulate(scenario, seed)) for seed in range(100)]
    values = [row["availability_during_minority"] for row in rows]
    assert_mean_is(hypergeometric(nodes, 2), values, most_error=0.015)


@pytest.mark.parametrize("copies", [2, 3])
@pytest.mark.parametrize(("nodes", "keys"), [(9, 1), (21, 250)])
@pytest.mark.parametrize("policy", FIXED)
def test_the_minority_holds_its_share_of_the_keys(policy, nodes, keys, copies) -> None:
    scenario, minority = cluster(policy, nodes), set(range(nodes)[-(nodes // 2) :])
    shares = []
    for seed in range(400 if keys == 1 else 20):
        placed = (scenario.for_seed(seed).placement(f"k{key}") for key in range(keys))
        shares.append(fmean(len(minority.intersection(it)) >= copies for it in placed))
    assert_mean_is(hypergeometric(nodes, copies), shares, most_error=0.035)


def test_each_voter_is_the_active_controller_equally_often() -> None:
    scenario = cluster("kafka", settings={"controllers": [1, 4, 6]})
    counts = Counter(scenario.for_seed(it).policy_settings.active_controller for it in range(600))
    assert counts == pytest.approx({1: 200, 4: 200, 6: 200}, abs=35)


@pytest.mark.parametrize("policy", FIXED)
def test_a_trial_has_its_seeds_placement_and_the_given_digest_on_each_engine(policy: str) -> None:
    scenario = cluster(policy, faults=[CRASH], workload={"keys": 5})
    record = capray.simulate(scenario, 3)
    assert record.scenario == scenario.digest()
    assert record.placement["k1"] == scenario.for_seed(3).placement("k1")
    assert record.placement != capray.simulate(scenario, 4).placement
    shipped = pickle.loads(pickle.dumps(scenario.for_seed(4)))
    assert simulate_in_windows(shipped, 3).digest() == record.digest()


@pytest.mark.parametrize("policy", FIXED)
def test_a_given_value_a_story_and_a_stored_scenario_keep_one_placement(policy: str) -> None:
    given = cluster(policy, settings=FIXED[policy])
    stored = from_dict(state_former_defaults({"policy": policy, "nodes": 7, "duration": "2s"}, 2))
    for scenario in (given, stored, cluster(policy, scripted=True)):
        assert scenario.for_seed(5).policy_settings == cluster(policy).policy_settings
        assert scenario.digest() == given.digest()
    assert given.digest() != cluster(policy).digest()


@pytest.mark.parametrize("policy", FIXED)
def test_few_keys_need_a_warning_only_if_no_other_seed_moves_them(policy: str) -> None:
    fields = {"faults": [CRASH], "workload": {"keys": 2}}
    assert describe_sampling(cluster(policy, **fields))
    assert describe_sampling(cluster(policy, settings=FIXED[policy], **fields), seeds=10)
    assert describe_sampling(cluster(policy, **fields), seeds=10) == ""


class OneOwnerSettings(Settings, frozen=True):
    """owner: The node that stores every key. By default, the seed selects it."""

    owner: int = 0

    def left_to_chance(self, seed: int, nodes: int) -> dict[str, int]:
        return {"owner": Stream(seed, "owner").below(nodes)}


class OneOwner(Replica):
    name = "one-owner"
    Settings = OneOwnerSettings

    @classmethod
    def placement(cls, key, nodes, settings):
        return (settings.owner,)

    def on_request(self, request):
        self.reply(request.id, "ok" if self.node == self.settings.owner else "fail", request.value)


class MisspelledSettings(OneOwnerSettings, frozen=True):
    def left_to_chance(self, seed: int, nodes: int) -> dict[str, int]:
        return {"ownr": 1}


class Misspelled(OneOwner):
    Settings = MisspelledSettings


def find_owners(**fields: Any) -> set[int]:
    owners = set()
    for seed in range(12):
        record = capray.simulate(cluster(OneOwner, 3, workload={"keys": 1}, **fields), seed)
        [owner] = record.placement["k0"]
        assert {op.node for op in record.history if op.type == "ok"} == {owner}
        owners.add(owner)
    return owners


def test_a_users_policy_can_leave_a_setting_to_chance() -> None:
    assert find_owners() == {0, 1, 2}
    assert find_owners(settings={"owner": 0}) == {0}


def test_a_choice_that_is_no_setting_is_refused() -> None:
    with pytest.raises(InputError, match="left_to_chance: 'ownr' is not accepted"):
        cluster(Misspelled)


def test_a_changed_copy_draws_its_settings_again() -> None:
    smaller = replace(cluster("kafka", 30).for_seed(1), nodes=2).resolved()
    assert smaller.for_seed(1).policy_settings.active_controller in (0, 1)


@pytest.mark.parametrize(
    ("fields", "strategy", "former"),
    [
        ({}, "simple", "simple"),
        ({"settings": {"datacenters": [3, 3]}}, "network_topology", "simple"),
        ({"settings": {"racks": 3}}, "network_topology", "simple"),
        ({"link": "wan-3dc"}, "network_topology", "simple"),
        ({"link": "wan-3dc", "settings": {"datacenters": 1}}, "simple", "simple"),
        ({"link": "wan-3dc", "settings": {"strategy": "simple"}}, "simple", "simple"),
        ({"zones": 3}, "network_topology", "network_topology"),
        (
            {"zones": 3, "link": "three-zones", "settings": {"zones_as_racks": False}},
            *["simple"] * 2,
        ),
    ],
)
def test_cassandra_spreads_its_replicas_over_several_sites(fields, strategy, former) -> None:
    raw = {"policy": "cassandra", "nodes": 6, **fields}
    assert from_dict(raw).policy_settings.strategy == strategy
    with warnings.catch_warnings(action="ignore", category=InputWarning):
        assert from_dict(state_former_defaults(raw, 2)).policy_settings.strategy == former
