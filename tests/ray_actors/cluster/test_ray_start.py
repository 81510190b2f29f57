"""What Ray finds when capray calls `ray.init`: its CPUs, uv's hook, a job's variable and a token."""

import json
import os
from contextlib import nullcontext
from pkgutil import resolve_name

import pytest
import ray

from capray.common import this_machine
from capray.errors import InputError
from capray.ray_actors.cluster import ray_cluster
from capray.ray_actors.cluster.ray_internals import CONSTANTS, SERVICES, UV_RUN_VARIABLE
from capray.ray_actors.cluster.ray_job import JOB_CONFIG_VARIABLE

NICENESS = "RAY_worker_niceness"
JOB_WITH_FILES = json.dumps({"runtime_env": {"working_dir": "gcs://files.zip"}})


@pytest.fixture
def start(monkeypatch):
    """Return a function that starts a mock Ray, and returns the options and settings that it saw."""
    variables = (UV_RUN_VARIABLE, JOB_CONFIG_VARIABLE, "RAY_TMPDIR", NICENESS)
    monkeypatch.setattr(os, "environ", {k: v for k, v in os.environ.items() if k not in variables})
    monkeypatch.setattr(resolve_name(CONSTANTS), UV_RUN_VARIABLE, True)
    monkeypatch.setattr(ray, "is_initialized", lambda: False)
    monkeypatch.setattr(ray_cluster.CONNECTION, "adopt", lambda _: None)
    monkeypatch.setattr(ray_cluster, "check_reachable", lambda _: None)
    monkeypatch.setattr(ray, "nodes", list)  # It is called if the path of Python needs quotes.
    monkeypatch.setattr(ray_cluster, "runtime_env_with_capray", lambda _: nullcontext({}))

    def start(address, during_init=lambda: None, **variables):
        seen = {}

        def init(**options):
            during_init()
            seen.update(options | os.environ)
            seen["uv_hook"] = getattr(resolve_name(CONSTANTS), UV_RUN_VARIABLE)

        os.environ.update(variables)
        monkeypatch.setattr(ray, "init", init)
        ray_cluster.start_ray(address)
        return seen

    return start


def test_a_local_ray_gets_the_usable_cpus(start, monkeypatch):
    monkeypatch.setattr(ray_cluster, "usable_cpus", lambda: 7)
    assert start("local")["num_cpus"] == 7


def test_a_local_ray_offers_only_the_memory_of_a_nested_cgroup(start, monkeypatch, tmp_path):
    for folder in ("self", "slurm/job"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "self/cgroup").write_text("0::/slurm/job")
    (tmp_path / "slurm/memory.max").write_text("400000000")
    monkeypatch.setattr(this_machine, "PROC", tmp_path)
    monkeypatch.setattr(this_machine, "CGROUPS", tmp_path)
    resources = resolve_name("ray._private.resource_and_label_spec:ResourceAndLabelSpec")()
    start("local", lambda: resources.resolve(is_head=True, node_ip_address="127.0.0.1"))
    assert resources.memory + resources.object_store_memory == 400_000_000


@pytest.mark.parametrize(
    ("address", "variables", "is_on"),
    [
        ("local", {}, False),
        ("auto", {}, False),
        ("local", {UV_RUN_VARIABLE: "1"}, True),
        ("auto", {UV_RUN_VARIABLE: "1"}, True),
        ("auto", {JOB_CONFIG_VARIABLE: JOB_WITH_FILES}, True),
        ("local", {JOB_CONFIG_VARIABLE: JOB_WITH_FILES}, False),
    ],
)
def test_the_hook_for_uv_is_on_only_if_the_user_or_a_job_has_chosen_it(
    start, address, variables, is_on
):
    assert start(address, **variables)["uv_hook"] is is_on


@pytest.mark.parametrize(("variables", "niceness"), [({}, "0"), ({NICENESS: "7"}, "7")])
def test_local_workers_get_the_normal_priority_unless_the_user_has_set_one(
    start, variables, niceness
):
    assert start("local", **variables)[NICENESS] == niceness


def test_a_private_ray_inside_a_job_does_not_inherit_the_jobs_files(start):
    assert JOB_CONFIG_VARIABLE not in start("local", **{JOB_CONFIG_VARIABLE: JOB_WITH_FILES})
    assert os.environ[JOB_CONFIG_VARIABLE] == JOB_WITH_FILES


@pytest.mark.parametrize(
    ("variables", "folder"),
    [
        ({"TMPDIR": "/short"}, None),
        ({"TMPDIR": "/long" * 10}, "/tmp"),
        ({"TMPDIR": "/Zoë"}, "/tmp"),
        ({"TMPDIR": "/long" * 10, "RAY_TMPDIR": "/mine"}, "/mine"),
    ],
)
def test_ray_avoids_a_tmpdir_that_it_cannot_use(start, variables, folder):
    assert start("local", **variables).get("RAY_TMPDIR") == folder


def test_the_line_about_a_new_token_is_hidden(start, monkeypatch, capfd):
    worker = resolve_name("ray._private.worker")
    monkeypatch.setattr(worker, "ensure_token_if_auth_enabled", lambda: os.write(2, b"new token"))
    start("local", lambda: worker.ensure_token_if_auth_enabled())
    os.write(2, b"later")
    assert capfd.readouterr().err == "later"


def test_a_driver_outside_the_cluster_waits_only_seconds_and_gets_the_remedies(start, monkeypatch):
    def find_no_node(timeout_seconds=60):
        assert timeout_seconds <= 10
        raise RuntimeError("No node info found matching attributes: ''")

    services = resolve_name(SERVICES)
    monkeypatch.setattr(services, "get_node_to_connect_for_driver", find_no_node)
    with pytest.raises(
        InputError, match="not part of .*ray start --address head:6379 .*ray://head:"
    ):
        start("head:6379", lambda: services.get_node_to_connect_for_driver())
