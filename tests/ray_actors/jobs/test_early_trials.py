"""Trials that run while Ray starts: the same rows, whatever becomes of the children that run them."""

import os
import time
from typing import Any

import psutil
import pytest
from support.contention import contended

from capray.ray_actors.engines.process_pool import WORKER_PROGRAM
from capray.ray_actors.jobs.early_trials import WORKER_NICENESS, run_while_ray_starts
from capray.ray_actors.jobs.trial_jobs import Job, run_local
from capray.record.record import Record
from capray.scenario.scenario import Scenario


@pytest.fixture(autouse=True)
def two_cpus(monkeypatch):
    monkeypatch.setattr("capray.ray_actors.engines.process_pool.usable_cpus", lambda: 2)


def workers() -> list[psutil.Process]:
    return [it for it in psutil.Process().children() if WORKER_PROGRAM in it.cmdline()]


def jobs(count: int = 12) -> list[Job]:
    scenario = contended({"policy": "abd", "nodes": 3, "duration": "1s"})
    return [(number, scenario, number) for number in range(count)]


def digest(_: Scenario, record: Record) -> str:
    return record.digest()


def dies_at_four(scenario: Scenario, record: Record) -> str:
    if record.seed == 4:
        os._exit(1)
    return record.digest()


def test_trials_run_during_ray_startup_match_local_results() -> None:
    expected = {key: outcome for key, outcome, _ in run_local(jobs(), digest)}
    ended = list(run_while_ray_starts(jobs(), digest, lambda: time.sleep(1)))
    assert ended and all(outcome == expected[key] for key, outcome, _ in ended)
    assert len({key for key, *_ in ended}) == len(ended)


def test_dead_child_process_loses_only_its_own_remaining_trials() -> None:
    ended = {key for key, *_ in run_while_ray_starts(jobs(), dies_at_four, lambda: time.sleep(1))}
    assert 4 not in ended and 0 in ended


def test_the_children_have_a_low_priority_only_while_ray_starts() -> None:
    while_starting = set()

    def start() -> None:
        for child in workers():
            while_starting.add(os.getpriority(os.PRIO_PROCESS, child.pid))

    first, *_ = run_while_ray_starts(jobs(1000), lambda *_: os.nice(0), start)
    assert first.outcome == os.nice(0)
    assert min(19, os.nice(0) + WORKER_NICENESS) in while_starting


def test_no_child_process_survives_a_failed_ray_startup() -> None:
    def fails() -> None:
        raise KeyError

    with pytest.raises(KeyError):
        list(run_while_ray_starts(jobs(1000), digest, fails))
    assert not workers()


def test_no_trials_run_during_ray_startup_if_full_records_are_requested() -> None:
    """They are large; a sweep wants rows."""
    done: list[Any] = []
    assert list(run_while_ray_starts(jobs(), None, lambda: done.append(1))) == [] and done


def test_trials_of_the_first_seed_finish_before_ray_is_started() -> None:
    scenario = jobs()[0][1]
    asked = [
        (number, scenario, seed) for seed in (7, 8) for number in range(10 * seed, 10 * seed + 6)
    ]
    there: set[int] = set()

    def start() -> None:
        assert there >= set(range(70, 76))

    for key, *_ in run_while_ray_starts(asked, digest, start):
        there.add(key)
    assert there >= set(range(70, 76))
