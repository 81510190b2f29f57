"""The report's trials are replayed in child processes."""

import multiprocessing
import os
import sys

import pytest

from capray import simulate
from capray.reports.parallel_replays import replay_in_parallel

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="Only Linux replays in parallel.")


@pytest.fixture(autouse=True)
def two_cpus(monkeypatch):
    monkeypatch.setattr("capray.reports.parallel_replays.usable_cpus", lambda: 2)


def test_replays_run_at_the_same_time_and_leave_no_process():
    barrier = multiprocessing.get_context("fork").Barrier(2)

    def meet():
        barrier.wait(60)
        return os.getpid()

    processes = set(replay_in_parallel(dict.fromkeys("abcd", meet)).values())
    assert len(processes) == 4
    for process in processes:
        with pytest.raises(ProcessLookupError):
            os.kill(process, 0)


def test_a_record_arrives_unchanged_and_failed_replays_are_left_to_the_caller():
    def replay():
        return simulate({"policy": "abd", "nodes": 3, "duration": "1s"}, seed=1)

    replays = {"raises": lambda: 1 / 0, "dies": lambda: os._exit(9), "works": replay}
    assert replay_in_parallel(replays) == {"works": replay()}
