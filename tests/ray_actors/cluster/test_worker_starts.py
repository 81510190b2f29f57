"""A sweep ends with the reason if Ray's workers cannot start, but waits for slow workers."""

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest
import ray
from ray.exceptions import RaySystemError

from capray.errors import InputError
from capray.ray_actors.cluster import call_results, ray_cluster, worker_starts

DEAD, ALIVE = 2**22 + 1, os.getpid()  # Linux gives no process so high an id.
NATIVE = "[2027-01-03 12:01:47,467 {} 16116 16116] (raylet) worker_pool.cc:660: {}\n"
TIMED_OUT = (
    f"Some workers of the worker process({DEAD}) have not registered within the timeout. The process"
    " is {}."
)
TRACEBACK = 'Traceback (most recent call last):\n  File "worker.py"\nImportError: no luck\n\n'
SWEEP = "sweep --policy abd --durations 1s --nodes 3 --seeds 1 --address local --out results"


@pytest.fixture
def write_logs(tmp_path, monkeypatch):
    """Return a function that writes a raylet's logs, given the pid and state of each worker."""
    monkeypatch.setattr(worker_starts, "local_log_folder", lambda: tmp_path)
    monkeypatch.setattr(worker_starts, "has_started_head", lambda: True)

    def write(workers, errors):
        events = ""
        for number, state in enumerate(workers.split()):
            pid = ALIVE if state == "starting" else DEAD
            events += NATIVE.format(
                "I", f"Started worker process with pid {pid} worker_id={number}"
            )
            if state == "slow":
                events += NATIVE.format("E", TIMED_OUT.format("still alive"))
            if state == "finished":
                (tmp_path / f"worker-{number}-ffffffff-1.out").touch()
        (tmp_path / "raylet.out").write_text(events)
        (tmp_path / "raylet.err").write_text(errors)

    return write


def wait(answers=(False,) * 50):
    watch = worker_starts.WorkerStartWatch()
    for is_answered in answers:
        watch.count_wait(is_answered)


@pytest.mark.parametrize(
    ("workers", "errors", "reason"),
    [
        (
            "finished dead",
            TRACEBACK + NATIVE.format("E", TIMED_OUT.format("dead")),
            "ImportError: no luck",
        ),
        (
            "dead",
            NATIVE.format("C", "Too many workers") + "*** StackTrace\n/raylet(+0x1)",
            "Too many workers",
        ),
        ("dead dead", "", "there is no error message"),
    ],
)
def test_dead_workers_end_a_run_without_answers(write_logs, workers, errors, reason):
    write_logs(workers, errors)
    wait([False, False, True] * 50)
    with pytest.raises(InputError, match=rf"cannot start on this machine \({reason}; "):
        wait()


@pytest.mark.parametrize(
    ("workers", "errors"),
    [
        *[
            (it, TRACEBACK)
            for it in ("", "starting", "slow slow", "dead finished", "dead starting")
        ],
        ("finished dead", ""),
    ],
)
def test_slow_workers_and_a_single_killed_one_are_no_failure(write_logs, tmp_path, workers, errors):
    write_logs(workers, errors)
    assert not worker_starts.are_workers_dying(tmp_path)


def test_the_first_driver_does_not_join_a_node_whose_workers_have_died(write_logs, tmp_path):
    write_logs("dead", TRACEBACK)
    with pytest.raises(InputError, match="no luck"):
        worker_starts.require_first_workers(tmp_path)
    (tmp_path / "python-core-driver-01_1.log").touch()
    worker_starts.require_first_workers(tmp_path)


def test_a_shared_cluster_gets_only_one_note(write_logs, monkeypatch, capsys):
    write_logs("dead", TRACEBACK)
    monkeypatch.setattr(worker_starts, "has_started_head", lambda: False)
    wait()
    assert capsys.readouterr().err.count("ImportError: no luck") == 1


@pytest.mark.parametrize(
    ("node", "said"), [("a1", r"10.0.0.1 \(ImportError"), ("b2", r"10.0.0.2 \(.*raylet.err")]
)
def test_the_machine_is_named_if_ray_gives_up(write_logs, monkeypatch, node, said):
    def get(_):
        raise RaySystemError(
            f"Failed to startup worker after retrying 5 times. See raylet.err on node {node}. lease"
        )

    write_logs("dead", TRACEBACK)
    nodes = [{"NodeID": it, "NodeManagerAddress": f"10.0.0.{it[1]}"} for it in ("a1", "b2")]
    monkeypatch.setattr(ray, "get", get)
    monkeypatch.setattr(ray, "nodes", lambda: nodes)
    monkeypatch.setattr(
        ray, "get_runtime_context", lambda: SimpleNamespace(get_node_id=lambda: "a1")
    )
    with pytest.raises(InputError, match=said):
        call_results.get_result("call")


def test_too_few_open_files_are_refused_before_ray_starts(monkeypatch):
    monkeypatch.setattr("resource.getrlimit", lambda _: (48, 48))
    monkeypatch.setattr(ray, "is_initialized", lambda: False)
    monkeypatch.setattr(ray, "init", None)
    with pytest.raises(InputError, match=r"limit of 48 open files \(ulimit -n\)"):
        ray_cluster.start_ray("local")


@pytest.mark.ray
@pytest.mark.extended
@pytest.mark.parametrize(
    ("engine", "damage", "reason"),
    [
        # Every worker fails in Python, whether it is forked or not.
        ("actors", "sys.modules['ray._raylet'] = None", "import of ray._raylet halted"),
        ("tasks", "sys.modules['ray._raylet'] = None", "import of ray._raylet halted"),
    ],
)
def test_a_sweep_gives_the_reason_within_a_minute(tmp_path, engine, damage, reason):
    (tmp_path / "sitecustomize.py").write_text(
        "import sys\n"
        f"if '--worker-id' in str(sys.orig_argv) or 'forking.server' in str(sys.orig_argv):\n    {damage}\n"
    )
    path = os.pathsep.join(filter(None, [str(tmp_path), os.environ.get("PYTHONPATH")]))
    sweep = subprocess.run(
        [sys.executable, "-m", "capray", *SWEEP.split(), "--engine", engine],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": path},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert sweep.returncode == 2, sweep.stderr
    assert reason in sweep.stderr.splitlines()[-1]
