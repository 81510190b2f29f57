"""Ray's processes last as long as the driver's process, and an unused Ray never ends the driver."""

import shlex
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pkgutil import resolve_name
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import ray

from capray.ray_actors.cluster import connection_owner, head_watch, ray_cluster, ray_internals
from capray.ray_actors.cluster.ray_job import quoted_interpreter


@pytest.fixture
def mock_ray(monkeypatch, unused_address):
    """Return a mock of Ray whose head is unreachable."""
    it = SimpleNamespace(parent=None)

    def init(**_):
        it.parent = threading.current_thread()
        it.command = subprocess.list2cmdline(["/Zoë's/python", "a b"])

    context = SimpleNamespace(gcs_address=unused_address, get_job_id=int)
    monkeypatch.setattr(ray, "init", init)
    monkeypatch.setattr(ray, "shutdown", lambda: setattr(it, "parent", None))
    monkeypatch.setattr(ray, "is_initialized", lambda: bool(it.parent))
    monkeypatch.setattr(ray, "get_runtime_context", lambda: context)
    monkeypatch.setattr(ray_cluster, "CONNECTION", connection_owner.RayConnection())
    monkeypatch.setattr(connection_owner, "exit_if_head_node_goes_silent", watch := Mock())
    it.watch_head = lambda: head_watch.exit_if_head_node_goes_silent(*watch.call_args.args)
    it.is_watched = threading.Event()
    watch.side_effect = lambda *_: it.is_watched.set()
    return it


def test_ray_is_started_by_a_thread_that_outlives_the_caller(mock_ray):
    with ThreadPoolExecutor() as pool:
        pool.submit(ray_cluster.start_ray, "local").result()
    assert mock_ray.parent.is_alive()


def test_the_raylet_and_the_shell_get_any_path_unchanged(mock_ray, monkeypatch):
    ray_cluster.start_ray("local")
    assert shlex.split(mock_ray.command) == ["/Zoë's/python", "a b"]
    monkeypatch.setattr(sys, "executable", "/Zoë's projects/python")
    assert shlex.split(quoted_interpreter()["py_executable"]) == [sys.executable]


@pytest.mark.parametrize("is_in_use", [False, True])
def test_a_dead_head_ends_the_program_only_during_a_sweep(mock_ray, monkeypatch, is_in_use):
    monkeypatch.setattr(head_watch, "HEAD_TIMEOUT_S", 0)
    monkeypatch.setattr(head_watch.os, "_exit", sys.exit)
    ray_cluster.start_ray("local")
    assert mock_ray.is_watched.wait(10)
    with ExitStack() as stack:
        if is_in_use:
            ray_cluster.CONNECTION.add_session(session := Mock(stored_rows=None))
            stack.callback(ray_cluster.CONNECTION.remove_session, session)
            stack.enter_context(pytest.raises(SystemExit))
        mock_ray.watch_head()
    assert ray.is_initialized() == is_in_use


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux gives the raylet a process group")
def test_agents_and_starting_workers_end_with_their_raylet(tmp_path, monkeypatch):
    node_class = resolve_name(ray_internals.NODE_CLASS)
    monkeypatch.setattr(node_class, "start_raylet", Mock())
    with ExitStack() as stack:

        def start(name, group=0):
            process = subprocess.Popen(
                [name], executable="cat", stdin=subprocess.PIPE, process_group=group
            )
            return stack.enter_context(process)

        raylet = start("raylet")
        agent = start("agent", raylet.pid)
        worker, other = (start(f"--raylet-name={tmp_path}{it}/raylet") for it in ("", "2"))
        node = SimpleNamespace(
            all_processes={"raylet": [SimpleNamespace(process=raylet)]},
            get_session_dir_path=tmp_path.as_posix,
        )
        with ray_internals.shield_ray_from_group_signals():
            node_class.start_raylet(node)
        raylet.kill()
        assert agent.wait(60) < 0
        assert worker.wait(60) < 0
        assert other.poll() is None
