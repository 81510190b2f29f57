"""The pool of local processes."""

import multiprocessing
import os
import subprocess
import sys
import threading
import time

import psutil
import pytest

from capray.errors import TrialsFailed
from capray.ray_actors.engines import process_pool
from capray.ray_actors.engines.process_pool import ProcessPool

pytestmark = pytest.mark.slow
PREAMBLE = """
import os, time
from capray.ray_actors.engines.process_pool import ProcessPool

pool = ProcessPool()
pool.size = 2
"""


@pytest.fixture
def pool(monkeypatch):
    monkeypatch.setattr(process_pool, "usable_cpus", lambda: 2)
    with ProcessPool() as opened:
        yield opened


def values(pool, function, *calls):
    return [value for _, value in sorted(pool.run(function, calls))]


def run_script(folder, text, *flags, **options):
    (folder / "script.py").write_text(PREAMBLE + text)
    command = [sys.executable, *flags, "-P", "script.py"]
    return subprocess.run(
        command, cwd=folder, capture_output=True, text=True, check=False, **options
    )


def test_the_workers_serve_several_runs_and_end_with_the_pool(pool):
    assert values(pool, pow, *[(2, it) for it in range(9)]) == [2**it for it in range(9)]
    started = {worker.process.pid for worker in pool.workers}
    assert len(started) == 2
    assert set(values(pool, os.getpid, *[()] * 9)) <= started
    pool.close()
    assert not any(map(psutil.pid_exists, started))


def test_an_exception_arrives_at_once_and_leaves_the_pool_usable(pool):
    with pytest.raises(ValueError, match="non-negative"):
        values(pool, time.sleep, (600,), (-1,))
    assert values(pool, abs, (-1,), (-2,)) == [1, 2]


class TwoArguments(Exception):
    def __init__(self, node, reason):
        super().__init__(f"node {node} {reason}")


def raise_with_two_arguments():
    raise TwoArguments(3, "is odd")


def raise_with_lock():
    raise ValueError("is odd", threading.Lock())


@pytest.mark.parametrize("function", [raise_with_two_arguments, raise_with_lock])
def test_an_exception_that_does_not_survive_pickling_keeps_its_text(pool, function):
    with pytest.raises(TrialsFailed, match="raised (TwoArguments|ValueError): .*is odd"):
        values(pool, function, (), ())


def test_the_workers_outlive_the_thread_that_started_them(pool):
    thread = threading.Thread(target=values, args=(pool, abs, (-1,), (-2,)))
    thread.start()
    thread.join()
    assert values(pool, time.sleep, (0.2,), (0.2,)) == [None, None]


def test_the_workers_get_the_interpreters_flags(tmp_path):
    text = "flags = \"(flags := __import__('sys').flags).optimize, flags.isolated\"\n"
    text += "print({value for _, value in pool.run(eval, [(flags, {})] * 2)})"
    assert run_script(tmp_path, text, "-O", "-I").stdout == "{(1, 1)}\n"


def test_the_death_of_a_worker_is_reported(pool):
    with pytest.raises(TrialsFailed, match="a worker process died"):
        values(pool, os._exit, (1,), (1,))


def test_calls_that_cannot_be_pickled_run_in_this_process(pool):
    assert values(pool, lambda: os.getpid(), (), ()) == [os.getpid()] * 2


def use_a_pool():
    with ProcessPool() as pool:
        pool.size = 2
        return os.getpid() not in values(pool, os.getpid, (), ())


@pytest.mark.extended
def test_a_daemonic_process_can_use_the_pool():
    with multiprocessing.get_context("spawn").Pool(1) as daemons:
        assert daemons.apply(use_a_pool)


def test_a_script_runs_once_and_its_workers_import_nothing_from_the_working_directory(tmp_path):
    (tmp_path / "pickle.py").write_text("raise SystemExit('foreign code ran')")
    done = run_script(tmp_path, "print(len(list(pool.run(print, [('a',), ('a',)]))))")
    assert done.stdout == "2\n"
    assert done.stderr.count("a") == 2


@pytest.mark.extended
@pytest.mark.skipif(sys.platform != "linux", reason="Only Linux kills a busy orphan.")
def test_busy_workers_end_silently_with_a_killed_parent(tmp_path):
    text = "list(pool.run(abs, [(1,), (2,)]))\npool.start(time.sleep, [(600,), (600,)])\n"
    # The workers inherit standard error, so the call returns only when they have ended.
    done = run_script(tmp_path, text + "time.sleep(0.5)\nos.kill(os.getpid(), 9)", timeout=120)
    assert (done.returncode, done.stderr) == (-9, "")
