"""How a search varies its schedules: torn writes, harmless settings and sampling again."""

import pytest

from capray import search
from capray.addons.searching.default_claims import Promises
from capray.addons.searching.generate import (
    Schedule,
    build_search_space,
    generate_schedule,
    harmless_settings,
    parse_scenario_quietly,
)
from capray.addons.searching.guided_search import LOSSLESS, Search
from capray.addons.searching.shrink import shrink
from capray.policies import POLICIES, load
from capray.replica import Replica
from capray.replica.random_streams import Stream
from capray.simulation.trial import Trial


class WritesFourRecords(Replica):
    """A policy that syncs one record, and has three more on their way to the disk at 1 s."""

    def on_start(self):
        self.set_timer("write", 999_999)
        self.persist(0)

    def on_timer(self, name):
        for record in (1, 2, 3):
            self.persist(record)

    def on_restart(self, journal):
        self.recovered = tuple(journal)


def recovered_journals(**fields) -> set[tuple[int, ...]]:
    power_loss = {"kind": "crash-host", "nodes": [0], "at": "1s", "for": "1ms"}
    raw = {"policy": f"{__name__}:WritesFourRecords", "nodes": 1, "faults": [power_loss]}
    scenario = parse_scenario_quietly({**raw, "workload": {"rate": 1}, **fields})
    trials = [Trial(scenario, seed) for seed in range(20)]
    for trial in trials:
        trial.advance(1_100_000)
    return {trial.nodes[0].replica.recovered for trial in trials}


def test_a_power_loss_with_torn_writes_keeps_a_prefix_of_the_unsynced_records() -> None:
    assert recovered_journals() == {(0,)}
    assert recovered_journals(torn_writes=True) == {(0,), (0, 1), (0, 1, 2), (0, 1, 2, 3)}


def first_batch(policy: str, *claims: str, **arguments) -> list[dict]:
    states = []
    search(policy, claims, schedules=1, tell=lambda _, state: states.append(state), **arguments)
    return [schedule.raw for schedule in states[0].batch()]


def test_some_schedules_have_torn_writes_and_other_settings() -> None:
    batch = first_batch("crdt")
    assert {raw.get("torn_writes") for raw in batch} == {None, True}
    settings = [raw["settings"] for raw in batch]
    assert {} in settings and any(
        variant in settings for variant in harmless_settings(load("crdt"))
    )


def test_settings_are_not_varied_if_the_user_gives_them_or_names_a_property() -> None:
    given = {"replication": "delta", "fanout": 2, "delta_buffer": 1000}
    for raw in first_batch("crdt", settings=given, torn_writes=False):
        assert raw["settings"] == given and not raw["torn_writes"]
    assert not any(raw["settings"] for raw in first_batch("crdt", "converges"))


@pytest.mark.parametrize("policy", POLICIES)
def test_a_setting_varied_by_the_search_differs_from_the_default_and_keeps_guarantees(
    policy: str,
) -> None:
    cut, power_loss = {"shape": "isolate"}, {"kind": "crash-host", "nodes": [0]}
    for variant in harmless_settings(load(policy)):
        for fault in (cut, power_loss):
            raw = {"policy": policy, "nodes": 3, "faults": [{**fault, "at": "5s", "for": "1s"}]}
            usual, varied = (parse_scenario_quietly({**raw, "settings": s}) for s in ({}, variant))
            assert varied.policy_settings != usual.policy_settings
            promised = Promises(load(policy), variant).of(varied)
            assert set(promised) >= set(Promises(load(policy), {}).of(usual)), variant


def test_minimizing_removes_the_variations_that_a_violation_does_not_need() -> None:
    raw = {"policy": "crdt", "nodes": 2, "faults": [], "workload": {"rate": 1, "keys": 1}}
    raw |= {"duration_us": 1_000_000, "quiet_us": 0}
    varied = Schedule({**raw, "torn_writes": True, "settings": {"fanout": 1}}, 0)
    assert shrink(varied, lambda schedule: True).raw == {**raw, "settings": {}}
    assert shrink(varied, lambda schedule: "torn_writes" in schedule.raw).raw["torn_writes"]


def test_a_schedule_that_disables_the_lost_write_checks_is_resampled() -> None:
    promises = Promises(load("abd"), {})
    plan = build_search_space(load("abd"), {"policy": "abd", "settings": {}}, promises.kinds)

    def promised(scenario):
        return () if any(fault.kind == "partition" for fault in scenario.faults) else [*LOSSLESS]

    def count_checked(state: Search) -> int:
        return sum(bool(promised(parse_scenario_quietly(raw))) for raw, _ in state.batch())

    assert count_checked(Search(plan, 0, promised)) > count_checked(Search(plan, 0))


def test_a_sampled_membership_change_has_no_duration() -> None:
    plan = build_search_space(
        load("etcd"), {"policy": "etcd", "nodes": 3}, ["partition", *["members"] * 9]
    )
    durations_us = set()
    for number in range(200):
        faults = generate_schedule(Stream(0, "search", number), plan, 6).raw["faults"]
        durations_us.update(fault["for_us"] for fault in faults if "kind" in fault)
    assert durations_us == {0}
