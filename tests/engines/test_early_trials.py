"""Trials that run while Ray starts: the same rows, whatever becomes of the children that run them."""

from __future__ import annotations

import multiprocessing
import os
import sys
import time
from typing import Any

import pytest

from capray.engines.early_trials import run_while_ray_starts
from capray.engines.trial_jobs import Job, run_local
from capray.record.record import Record
from capray.scenario.scenario import Scenario, from_dict

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="children are forked on Linux only")


def jobs(count: int = 12) -> list[Job]:
    scenario = from_dict({"policy": "abd", "nodes": 3, "duration": "1s"})
    return [(number, scenario, number) for number in range(count)]


def digest(_: Scenario, record: Record) -> str:
    return record.digest()


def dies_at_four(scenario: Scenario, record: Record) -> str:
    if record.seed == 4:
        os._exit(1)
    return record.digest()


def test_what_ends_in_time_is_what_it_is_here() -> None:
    expected = {key: outcome for key, outcome, _ in run_local(jobs(), digest)}
    ended = list(run_while_ray_starts(jobs(), digest, lambda: time.sleep(1)))
    assert ended and all(outcome == expected[key] for key, outcome, _ in ended)
    assert len({key for key, *_ in ended}) == len(ended)


def test_a_child_that_dies_takes_none_but_its_own_later_trials_with_it() -> None:
    ended = {key for key, *_ in run_while_ray_starts(jobs(), dies_at_four, lambda: time.sleep(1))}
    assert 4 not in ended and 0 in ended


def test_nothing_runs_on_when_the_start_has_failed() -> None:
    def fails() -> None:
        raise KeyError

    with pytest.raises(KeyError):
        list(run_while_ray_starts(jobs(1000), digest, fails))
    assert not multiprocessing.active_children()


def test_records_are_not_handed_over_so() -> None:
    """They are large; a sweep wants rows."""
    done: list[Any] = []
    assert list(run_while_ray_starts(jobs(), None, lambda: done.append(1))) == [] and done


def test_the_first_answers_come_before_the_start() -> None:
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
