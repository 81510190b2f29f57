"""The policies' invariants, and how a search checks, reports and replays them."""

from collections import defaultdict
from contextlib import suppress
from pathlib import Path

import pytest
from broken.invariant_violations import VIOLATIONS, Violation
from support.extended import first_of_each

from capray import search, simulate
from capray.addons.searching.counterexample import judge_story_claim, recheck_counterexamples
from capray.addons.searching.evaluate import run, run_and_check_claim
from capray.addons.searching.generate import parse_scenario_quietly
from capray.addons.searching.invariant_monitor import (
    InvariantMonitor,
    invariants_of,
    promised_invariants,
)
from capray.errors import InputError
from capray.policies import POLICIES, load
from capray.policies.abd.replica import Abd
from capray.policies.etcd.replica import Etcd
from capray.replica import Invariant, Replica
from capray.scenario.stories.story import read_story
from capray.simulation.trial import Trial


class Counting(Replica):
    """A policy whose counter drops to 0 for one microsecond, at 1 s on node 1."""

    def on_start(self):
        self.counter = 1
        self.set_timer("drop", 1_000_000)

    def on_timer(self, name):
        if self.node == 1:
            self.counter = 0 if name == "drop" else 1
            if name == "drop":
                self.set_timer("restore", 1)

    def on_request(self, request):
        self.reply(request.id, "fail")


class CounterNeverDecreases(Invariant):
    name = "counter-never-decreases"
    checks = 0

    @staticmethod
    def watch(replica):
        return replica.counter

    def check_state(self, replica, before, now):
        CounterNeverDecreases.checks += 1
        if before is not None and now < before:
            return f"node {replica.node} lowers its counter from {before} to {now}"
        return ""


class Faulty(CounterNeverDecreases):
    @staticmethod
    def watch(replica):
        return replica.missing


class Checked(Counting):
    INVARIANTS = (CounterNeverDecreases,)


class BadlyChecked(Checked):
    INVARIANTS = (Faulty,)


class WronglyListed(Counting):
    INVARIANTS = (len,)


def scenario_of(policy: type[Replica] | str, **fields):
    name = policy if isinstance(policy, str) else f"{__name__}:{policy.__name__}"
    usual = {"nodes": 3, "duration": "2s", "quiet": "0s", "workload": {"rate": 5}}
    return parse_scenario_quietly({"policy": name, **usual, **fields})


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize(
    "row",
    first_of_each(VIOLATIONS, lambda row: row.scenario["policy"].partition(":")[0]),
    ids=lambda row: row.scenario["policy"].split(".")[-1],
)
def test_a_broken_policy_violates_its_invariants(row: Violation) -> None:
    scenario = parse_scenario_quietly({**row.scenario, "scripted": True})
    assert set(row.invariants) <= set(promised_invariants(scenario))
    stated = invariants_of(scenario.policy_class)
    trial = Trial(scenario, row.seed)
    monitor = InvariantMonitor(trial, {name: stated[name] for name in row.invariants})
    with suppress(KeyError, IndexError):  # The damage may crash the policy after the violation.
        while len(monitor.noticed) < len(row.invariants) and trial.now < scenario.end_us:
            monitor.advance(trial.now + 100_000)
    assert sorted(monitor.noticed) == sorted(row.invariants)
    for sentence in monitor.noticed.values():
        assert "node " in sentence and "could not be checked" not in sentence


@pytest.mark.extended
@pytest.mark.slow
def test_every_invariant_of_every_policy_has_a_broken_policy() -> None:
    violated = defaultdict(set)
    for row in VIOLATIONS:
        violated[load(row.scenario["policy"]).name].update(row.invariants)
    assert violated == {name: set(invariants_of(load(name))) for name in POLICIES}


def test_a_momentary_violation_is_found_by_checking_after_each_state_change() -> None:
    CounterNeverDecreases.checks = 0
    violation = run_and_check_claim(scenario_of(Checked), 0, "counter-never-decreases")
    assert violation == "node 1 lowers its counter from 1 to 0, at 1s"
    assert CounterNeverDecreases.checks == 4  # Three starts and one change.


def test_a_trial_outside_a_search_checks_no_invariants() -> None:
    CounterNeverDecreases.checks = 0
    simulate(scenario_of(Checked))
    assert CounterNeverDecreases.checks == 0


def test_checking_invariants_does_not_change_a_trial() -> None:
    crash = {"kind": "crash-host", "nodes": ["leader"], "at": "1s", "for": "500ms"}
    scenario = scenario_of("etcd", faults=[crash], clients=[{"count": 1}])
    ended = run(scenario, 1, invariants_of(Etcd))
    assert not ended.noticed and ended.trial.build_record() == simulate(scenario, 1)


def test_an_invariant_that_raises_an_error_counts_as_violated() -> None:
    violation = run_and_check_claim(scenario_of(BadlyChecked), 0, "counter-never-decreases")
    assert "could not be checked: AttributeError" in violation


def test_a_subclass_inherits_invariants_and_adds_its_own() -> None:
    class Renamed(Etcd):
        name, INVARIANTS = "renamed", (CounterNeverDecreases,)

    class Borrower(Replica):
        database_profile = "etcd"

    assert [*invariants_of(Renamed)] == [*invariants_of(Etcd), "counter-never-decreases"]
    assert invariants_of(Borrower) == {}


def test_settings_and_faults_can_void_an_invariant() -> None:
    durable, wipe = "durable-when-acknowledged", {"kind": "wipe", "nodes": [1], "at": "1s"}
    assert durable in promised_invariants(scenario_of("mongodb"))
    assert durable not in promised_invariants(scenario_of("mongodb", settings={"w": 1}))
    assert durable not in promised_invariants(scenario_of("mongodb", faults=[wipe]))


def test_unknown_invariant_names_and_non_invariant_entries_are_rejected() -> None:
    with pytest.raises(InputError, match=r"claim: 'tags-unique' .* Did you mean tags-are-unique"):
        search("abd", "tags-unique", schedules=1)
    with pytest.raises(InputError, match=r"claim: 'log-matching' is not accepted"):
        search("abd", "log-matching", schedules=1)
    with pytest.raises(InputError, match=r"INVARIANTS: 'len' .* subclasses of capray.replica"):
        search(WronglyListed, schedules=1)


class RespondsBeforeItsDisk(Abd):
    """Clients notice this bug only after a power loss."""

    def when_synced(self, method, *about):
        method(*about)

    def persist(self, record, sync=True):
        super().persist(record, False)


def test_a_search_minimizes_and_saves_a_violation_that_no_client_sees(tmp_path: Path) -> None:
    (find,) = search(RespondsBeforeItsDisk, schedules=1, faults=["pause"], nodes=3, out=tmp_path)
    assert find.claim == "durable-when-acknowledged"
    assert not find.scenario["faults"] and len(find.scenario["requests"]) == 1
    assert "torn_writes" not in find.scenario
    assert "acknowledges x = 1, which needs 2 synced copies but is on no disk" in str(find)
    replayed = judge_story_claim(read_story(Path(find.story)), find.seed)
    assert not replayed.holds and "acknowledges x = 1" in replayed.found
    assert [status for _, status in recheck_counterexamples(tmp_path)] == ["still fails."]
