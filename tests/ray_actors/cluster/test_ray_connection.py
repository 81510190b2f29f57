"""An explicit address is used or refused, and a lost link ends in one line, on a mock of Ray."""

import os
import sys
import threading
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
import ray

from capray.errors import InputError
from capray.ray_actors.cluster import call_results, client_link, cluster_identity, ray_cluster
from capray.ray_actors.cluster import connection_owner as ray_connection
from capray.ray_actors.cluster.ray_cluster import start_ray
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.sweep.running.cluster_notes import report_cluster_use

# The mock opens no connection to these addresses.
HEAD = "192.0.2.1:6379"
CLIENT = "ray://192.0.2.1:10001"
OTHER = "ray://192.0.2.2:10001"


class FakeClient:
    grace_s = 0.01

    def __init__(self, address):
        self.address = address.removeprefix("ray://")
        self.has_ended = False
        self.answers = True
        self.aborted = threading.Event()

    def ping(self, timeout_s):
        return self.answers

    def abort(self):
        self.has_ended = True
        self.aborted.set()

    def is_transport_error(self, error):
        return False

    def tolerate_outages(self, stop):
        return nullcontext()


@pytest.fixture
def fake(monkeypatch):
    it = SimpleNamespace(address=None, client=None, history=[], machines_cluster=None)
    it.machines = 2

    def init(address, runtime_env=None, **_):
        assert it.address is None
        it.runtime_env = runtime_env
        it.address = address
        it.history.append(address)
        it.client = FakeClient(address) if address.startswith("ray://") else None

    def shutdown():
        it.address = it.client = None

    def context():
        gcs = "127.0.0.1:1" if it.address == "local" else it.address.removeprefix("ray://")
        gcs = HEAD if gcs == "auto" else gcs.replace("10001", "6379")
        return SimpleNamespace(gcs_address=gcs, get_job_id=lambda: len(it.history))

    replacements = {
        "init": init,
        "shutdown": shutdown,
        "is_initialized": lambda: bool(it.address) and not (it.client and it.client.has_ended),
        "get_runtime_context": context,
        "nodes": lambda: [{"Resources": {"CPU": 2}}] * it.machines,
        "current_client": lambda: it.client,
        "has_started_head": lambda: it.address == "local",
        "read_machines_cluster": lambda: it.machines_cluster,
        "check_reachable": lambda _: None,
        "runtime_env_with_capray": lambda _: nullcontext({}),
        "exit_if_head_node_goes_silent": lambda *_: None,
        "CONNECTION": ray_connection.RayConnection(),
        "PING_EVERY_S": 0.005,
    }
    for module in (ray, ray_cluster, ray_connection, cluster_identity, client_link, call_results):
        for name in replacements.keys() & vars(module).keys():
            monkeypatch.setattr(module, name, replacements[name])
    monkeypatch.setattr(os, "environ", dict(os.environ))
    return it


def open_engine(address, show_status=None):
    return Engine(EngineConfig(engine="tasks", address=address), show_status=show_status)


DIFFERENT = [
    ("local", CLIENT),
    ("local", "ray://127.0.0.1:10001"),
    (CLIENT, "local"),
    (CLIENT, OTHER),
    (HEAD, "192.0.2.1:6380"),
    ("ray://127.0.0.1:10001", "ray://127.0.0.1:10002"),
]
SAME = [
    ("local", "local"),
    ("local", "auto"),
    (CLIENT, None),
    (CLIENT, HEAD),
    (HEAD, CLIENT),
    (HEAD, "auto"),
    ("auto", HEAD),
    ("127.0.0.1:6379", "localhost:6379"),
]


@pytest.mark.parametrize(("first", "second"), DIFFERENT)
def test_caprays_connection_is_replaced_once_no_engine_uses_it(fake, first, second):
    start_ray(first)
    with open_engine(first), pytest.raises(InputError, match="^address: .*still uses"):
        start_ray(second)
    with open_engine(second):
        assert fake.history == [first, second]


@pytest.mark.parametrize(("first", "second"), DIFFERENT)
def test_the_users_connection_stays_and_another_address_is_refused(fake, first, second):
    start_ray(first)
    ray.shutdown()
    ray.init(first)
    with pytest.raises(InputError, match="^address: .*your program has connected"):
        start_ray(second)
    assert fake.address == first


@pytest.mark.parametrize(("first", "second"), SAME)
def test_an_address_of_the_same_cluster_keeps_the_users_connection(fake, first, second):
    ray.init(first)
    start_ray(second)
    assert fake.history == [first]


@pytest.mark.parametrize(
    ("interpreter", "address", "machines", "runtime_env"),
    [
        ("/My Projects/python", HEAD, 1, {"py_executable": "'/My Projects/python'"}),
        ("/My Projects/python", HEAD, 2, {}),
        ("/My Projects/python", CLIENT, 1, {}),
        ("/projects/python", HEAD, 1, {}),
    ],
)
def test_only_a_cluster_on_this_machine_gets_an_interpreter_that_needs_quotes(
    fake, monkeypatch, interpreter, address, machines, runtime_env
):
    monkeypatch.setattr(sys, "executable", interpreter)
    fake.machines = machines
    start_ray(address)
    assert fake.runtime_env == runtime_env
    assert fake.history == [address] * (2 if runtime_env else 1)


def test_auto_leaves_a_local_ray_for_the_cluster_of_this_machine(fake):
    fake.machines_cluster = HEAD
    start_ray("local")
    start_ray("auto")
    assert fake.address == "auto"


def test_a_lost_link_is_shown_and_explained_and_the_next_sweep_reconnects(fake, tmp_path):
    shown = []
    with (
        pytest.raises(InputError, match=f"{CLIENT} was lost. 3 trials are stored"),
        open_engine(CLIENT, shown.append) as engine,
        report_cluster_use(engine.session, tmp_path),
    ):
        engine.session.stored_rows = "abc"
        fake.client.answers = False
        fake.client.aborted.wait(10)
        raise ConnectionError("Client is shutting down.")
    assert shown[0].startswith("waiting for the cluster")
    start_ray(CLIENT)
    assert fake.history == [CLIENT, CLIENT]


def test_another_error_is_not_blamed_on_a_working_link(fake):
    with pytest.raises(BrokenPipeError), open_engine(CLIENT):
        raise BrokenPipeError


def test_the_users_silent_connection_is_not_aborted(fake):
    ray.init(CLIENT)
    fake.client.answers = False
    reports = threading.Semaphore(0)
    with open_engine(CLIENT, lambda _: reports.release()):
        assert all(reports.acquire(timeout=10) for _ in range(5))
    assert not fake.client.has_ended


def test_only_the_first_question_to_a_distant_cluster_blocks(fake):
    threads = []

    def question():
        threads.append(threading.current_thread())

    with open_engine(CLIENT):
        for _ in range(2):
            ray_connection.CONNECTION.link.recent_answer(question)
    assert [it is threading.current_thread() for it in threads] == [True, False]


@pytest.mark.parametrize(("calls", "round_trips"), [(["a", "b"], 1), (["a", "b", "failed"], 3)])
def test_results_are_fetched_together_unless_a_call_has_failed(
    fake, monkeypatch, calls, round_trips
):
    requests = []

    def get(wanted):
        requests.append(wanted)
        if "failed" in wanted:
            raise ray.exceptions.WorkerCrashedError
        return wanted

    ray.init(CLIENT)
    monkeypatch.setattr(ray, "get", get)
    with call_results.fetch_together(calls):
        assert [call_results.get_result(call) for call in "ab"] == ["a", "b"]
    assert len(requests) == round_trips
