"""Messages that cause no reaction wait for their receiver's next window, with identical results."""

import pytest
from support.actor_turns import apply_actor_answer
from support.contention import contended

from capray.policies.zookeeper.zab_messages import Inform
from capray.policies.zookeeper.zab_observer import Observer
from capray.ray_actors.node_actor import run_turn
from capray.scenario.scenario import Scenario
from capray.simulation.host_turn_scheduler import FinishedTrial, TrialBatch
from capray.simulation.trial import simulate
from capray.simulation.windowed import NodeHost, simulate_in_windows


def with_observers(duration: str = "2s", **fields: object) -> Scenario:
    cluster = {"policy": "zookeeper", "nodes": 12, "settings": {"voters": 3, "tick_time": "500ms"}}
    workload = {"rate": 3, "read_share": 0.1}
    return contended(
        cluster | {"duration": duration, "workload": workload, "final_reads": False} | fields
    )


def run_in_turns(
    scenario: Scenario, seed: int = 1, ignores_quiet_marks: bool = False
) -> tuple[str, int, bool]:
    """Return a trial's digest, its number of turns, and whether it had to restart."""
    hosts = [NodeHost() for _ in range(scenario.hosts)]
    batch = TrialBatch(len(hosts), 1)
    batch.begin(0, scenario, seed, ignores_quiet_marks)
    first = batch.trials[0]
    finished: list[FinishedTrial] = []
    while not finished:
        actor, turn = batch.choose_next_actor_turn()
        finished = apply_actor_answer(batch, run_turn(hosts[actor], turn))
    [(trial, parts)] = finished
    return trial.failure or trial.build_record(parts).digest(), batch.turns, trial is not first


def test_observers_need_no_turn_for_the_writes_of_others() -> None:
    scenario = with_observers()
    digest, turns, has_restarted = run_in_turns(scenario)
    assert digest == simulate(scenario, 1).digest()
    assert not has_restarted
    assert turns < 0.75 * run_in_turns(scenario, ignores_quiet_marks=True)[1]


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(4))
def test_kept_messages_cause_no_restart_around_a_partition(seed: int) -> None:
    scenario = with_observers(
        "7s", zones=3, faults=[{"shape": "leader-zone", "at": "1s", "for": "3s"}]
    )
    digest, _, has_restarted = run_in_turns(scenario, seed)
    assert digest == simulate(scenario, seed).digest()
    assert not has_restarted


def test_a_message_that_arrives_after_its_receivers_last_event_is_still_handled() -> None:
    write = {"at": "1.3s", "node": 2, "f": "write", "key": "k0", "value": 1}
    workload = {"rate": 0, "deadline": "10ms"}
    scenario = with_observers("1.31s", workload=workload, requests=[write], quiet="0s")
    record = simulate(scenario, 1)
    assert sum(version.value == 1 for version in record.versions) == scenario.nodes
    assert run_in_turns(scenario)[0] == record.digest()


def test_a_wrong_mark_restarts_the_trial_and_keeps_its_result(monkeypatch) -> None:
    monkeypatch.setattr(Inform, "may_cause_reaction", lambda *_: False)
    scenario = with_observers()
    digest, _, has_restarted = run_in_turns(scenario)
    assert has_restarted
    assert digest == simulate(scenario, 1).digest()
    assert digest == simulate_in_windows(scenario, 1).digest()


def test_the_error_of_a_kept_message_is_the_trials_first_error(monkeypatch) -> None:
    def fail(observer: Observer, message: Inform) -> None:
        raise ValueError(f"at {observer.peer.now} on {observer.peer.node}")

    monkeypatch.setattr(Observer, "on_inform", fail)
    scenario = with_observers()
    error = run_in_turns(scenario)[0]
    assert "ValueError" in error
    assert error == run_in_turns(scenario, ignores_quiet_marks=True)[0]
