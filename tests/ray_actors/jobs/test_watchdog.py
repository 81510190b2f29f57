"""A policy that never ends takes down its own trial, and neither the process nor the trials beside
it."""

import time
from pathlib import Path

import pytest

from capray.errors import TrialFailure
from capray.ray_actors.jobs import watchdog
from capray.ray_actors.jobs.trial_jobs import run_local, run_trial_catching_failure
from capray.ray_actors.jobs.watchdog import NeverEnds, Watchdog, watch_for_stall
from capray.record.record import Record
from capray.scenario.scenario import from_dict

ENDED = "capray.ray_actors.jobs.watchdog.NeverEnds"


def scenario(policy):
    return from_dict(
        {
            "policy": policy,
            "nodes": 3,
            "duration_us": 2_000_000,
            "quiet_us": 0,
            "workload": {"rate": 5, "keys": 2},
        }
    )


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.syspath_prepend(str(Path(__file__).parents[2]))
    monkeypatch.setattr(watchdog, "LIMIT_S", 0.2)


@pytest.mark.extended
@pytest.mark.parametrize(
    "policy", ["support.failing_policy:Endless", "support.failing_policy:Storm"]
)
def test_infinite_loop_or_zero_delay_timer_storm_fails_the_trial_with_a_reason(policy):
    outcome = run_trial_catching_failure(scenario(policy), 0)
    assert isinstance(outcome, TrialFailure) and outcome.reason.startswith(ENDED)


def test_infinite_loop_is_stopped_without_a_per_thread_cpu_clock(monkeypatch):
    monkeypatch.delattr(time, "pthread_getcpuclockid")  # as on macOS
    outcome = run_trial_catching_failure(scenario("support.failing_policy:Endless"), 0)
    assert isinstance(outcome, TrialFailure) and outcome.reason.startswith(ENDED)


def test_later_trials_still_run_after_an_endless_trial():
    jobs = [(0, scenario("support.failing_policy:Endless"), 0), (1, scenario("abd"), 0)]
    outcomes = {key: outcome for key, outcome, _ in run_local(jobs)}
    assert isinstance(outcomes[0], TrialFailure) and isinstance(outcomes[1], Record)


@pytest.mark.extended
@pytest.mark.slow
def test_long_trial_is_not_stopped_while_simulated_time_advances(monkeypatch):
    """It takes several times the limit; how long that is in seconds is the engine's speed and no
    matter of the watchdog's."""
    monkeypatch.setattr(watchdog, "LIMIT_S", 0.05)
    started = time.thread_time()
    outcome = run_trial_catching_failure(
        from_dict(
            {
                "policy": "abd",
                "nodes": 5,
                "duration_us": 240_000_000,
                "quiet_us": 0,
                "workload": {"rate": 10, "keys": 2},
            }
        ),
        0,
    )
    assert isinstance(outcome, Record) and time.thread_time() - started > 4 * watchdog.LIMIT_S


def test_watchdog_does_not_interrupt_code_after_the_watched_section():
    dog = Watchdog(0.05)
    dog.begin()
    dog.end()
    until = time.thread_time() + 0.3
    while time.thread_time() < until:
        pass
    dog.begin()
    with pytest.raises(NeverEnds):
        while True:
            pass
    dog.close()


def test_reused_watchdog_takes_the_next_trials_progress_function_and_limit(monkeypatch):
    monkeypatch.setattr(watchdog, "_idle_watchdogs", [])
    with watch_for_stall(lambda: None):
        pass
    [dog] = watchdog._idle_watchdogs
    monkeypatch.setattr(watchdog, "LIMIT_S", 0.05)
    with watch_for_stall(time.thread_time):  # what it looks at goes on all the time
        assert not watchdog._idle_watchdogs and (dog.limit_s, dog.progress) == (
            0.05,
            time.thread_time,
        )
    with watch_for_stall(lambda: 0), pytest.raises(NeverEnds):
        while True:
            pass


def test_watchdog_interrupts_several_infinite_loops_in_a_row():
    dog = Watchdog(0.05)
    dog.begin()
    for _ in range(3):
        with pytest.raises(NeverEnds):
            while True:
                pass
    dog.end()
    dog.close()


def test_node_actor_stops_every_endless_trial_of_a_batch_and_runs_the_healthy_trial():
    from capray.ray_actors.node_actor import NodeActor
    from capray.simulation.windowed import WindowedTrial, decode_reports, encode

    scenarios = [
        scenario("support.failing_policy:Endless"),
        scenario("support.failing_policy:Storm"),
        scenario("support.failing_policy:Endless"),
        scenario("abd"),
    ]
    host = NodeActor()
    host.watchdog.limit_s = 0.05
    trials = {slot: WindowedTrial(one, 0, slot, True) for slot, one in enumerate(scenarios)}
    host.open([(slot, node, one, 0) for slot, one in enumerate(scenarios) for node in range(3)])
    while orders := [
        order
        for trial in trials.values()
        if not trial.is_over
        for order in trial.node_orders_for_next_window()
    ]:
        host.watchdog.begin()
        rows = decode_reports(host.run_windows(encode(orders)))
        host.watchdog.end()
        for slot, trial in trials.items():
            found = [row[1:] for row in rows if row[0] == slot]
            if found:
                trial.apply_node_reports(found)
    host.watchdog.close()
    assert [trial.failure.rstrip().endswith("NeverEnds") for trial in trials.values()] == [
        True,
        True,
        True,
        False,
    ]
