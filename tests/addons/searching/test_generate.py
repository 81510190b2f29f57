"""Every schedule that a search can draw is a scenario, and its seed alone decides it."""

from contextlib import suppress

import pytest
from support.extended import extended

from capray.addons.searching.generate import (
    FAULTS,
    LENGTHS_S,
    FaultOpportunity,
    build_search_space,
    generate_schedule,
    mutate_schedule,
    parse_scenario_quietly,
    require_modelled_faults,
)
from capray.addons.searching.shrink import shrink
from capray.addons.searching.story_conversion import story_of
from capray.errors import InputError
from capray.policies import load
from capray.replica.random_streams import Stream
from capray.scenario.scenario import Scenario
from capray.scenario.workload import LEADER


@pytest.mark.repeats
@pytest.mark.parametrize(
    "policy", ["etcd", "crdt", *map(extended, ("rdbms", "patroni", "mongodb"))]
)
def test_generated_and_mutated_schedules_are_valid_as_scenarios_and_as_scripts(policy: str) -> None:
    kinds = []
    for kind in FAULTS:
        with suppress(InputError):
            require_modelled_faults([kind], policy)
            kinds.append(kind)
    plan = build_search_space(load(policy), {"policy": policy, "settings": {}}, kinds)
    for number in range(60):
        dice = Stream(number, "test")
        drawn = generate_schedule(dice, plan, LENGTHS_S[number % len(LENGTHS_S)])
        assert drawn == generate_schedule(
            Stream(number, "test"), plan, LENGTHS_S[number % len(LENGTHS_S)]
        )
        other = mutate_schedule(dice, plan, drawn, [FaultOpportunity(3_000_123, 1)])
        for one in (drawn, other):
            scenario, story = (
                parse_scenario_quietly(one.raw),
                story_of(one, "something is wrong", ()).scenario(),
            )
            assert (story.load_us, story.nodes) == (scenario.load_us, scenario.nodes)
            assert _strikes(story) == _strikes(scenario)


def _strikes(scenario: Scenario) -> list[tuple[object, ...]]:
    """What strikes whom, when and for how long."""
    return sorted(
        (one.at_us, one.for_us, one.kind, one.shape, one.on, str(node))
        for one in scenario.faults
        for node in one.nodes or (LEADER,)
    )


def test_schedules_vary_cluster_size_timeouts_and_workload_to_expose_hidden_bugs() -> None:
    base = {"policy": "redis", "settings": {"failover_timeout": "7s"}}
    plan = build_search_space(load("redis"), base, ("partition", "crash"), locks=4)
    assert plan.short is not None and plan.short.takeover_ms < 5_000 and plan.takeover_ms > 30_000
    drawn = [generate_schedule(Stream(number, "test"), plan, 6).raw for number in range(80)]
    assert {raw["nodes"] for raw in drawn} == {1, 2, 3, 4, 5}
    settings = {
        (it["settings"].get("down_after"), it["settings"]["failover_timeout"]) for it in drawn
    }
    assert settings == {("1s", "7s"), (None, "7s")}
    asked = [raw["requests"] for raw in drawn if "requests" in raw]
    once = [[one["key"] for one in some] for some in asked if some[0]["f"] == "write"]
    assert once and all(len({*keys}) == len(keys) for keys in once)
    assert any(some[0]["f"] == "acquire" for some in asked)
    assert any(fault.get("on") == "role:leader" for raw in drawn for fault in raw["faults"][1:2])
    patient = [raw for raw in drawn if "down_after" not in raw["settings"]]
    assert any(fault["for_us"] > 35_000_000 for raw in patient for fault in raw["faults"])


def test_only_the_faults_that_were_asked_for_are_drawn() -> None:
    plan = build_search_space(load("abd"), {"policy": "abd", "nodes": 4}, ("pause",))
    drawn = [generate_schedule(Stream(number, "test"), plan, 6).raw for number in range(20)]
    assert {fault["kind"] for raw in drawn for fault in raw["faults"]} == {"pause"}
    assert {raw["nodes"] for raw in drawn} == {4}


def test_slow_schedules_raise_driver_timeouts_unless_the_user_has_set_them() -> None:
    """But for what the user has set; and a find that needs no slow link is told without."""
    plan = build_search_space(
        load("rdbms"), {"policy": "rdbms", "settings": {"query_timeout_us": 5}}, ("partition",)
    )
    drawn = [generate_schedule(Stream(number, "test"), plan, 6) for number in range(40)]
    slow = [one for one in drawn if "link" in one.raw or "disk" in one.raw]
    assert 0 < len(slow) < len(drawn)
    for one in drawn:
        settings = {"query_timeout_us": 5} | (
            {"connect_timeout_us": 2_700_000} if one in slow else {}
        )
        assert one.raw["settings"] == settings
    find = slow[0]._replace(raw={**slow[0].raw, "quiet_us": 0})
    small = shrink(find, lambda schedule: True).raw
    assert small["settings"] == {"query_timeout_us": 5} and "deadline_us" not in small["workload"]
    kept = shrink(find, lambda schedule: "link" in schedule.raw or "disk" in schedule.raw).raw
    assert "connect_timeout_us" in kept["settings"] and "deadline_us" in kept["workload"]


@pytest.mark.parametrize("policy", ["postgres", "mysql"])
def test_a_scenario_with_transactions_gets_only_workloads_that_transfers_can_use(policy) -> None:
    base = {"policy": policy, "clients": [{"count": 3}], "transactions": {"style": "in_place"}}
    plan = build_search_space(load(policy), base, ["partition"])
    for seed in range(30):
        scenario = parse_scenario_quietly(generate_schedule(Stream(seed, "test"), plan, 2).raw)
        assert scenario.transactions["style"] == "in_place"
