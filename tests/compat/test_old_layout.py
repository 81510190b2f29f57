"""The module paths of version 0.11.0, whose package had other folders, give the current modules."""

import pickle
import sys
from importlib import import_module

import pytest
from support.releases import git_grep

import capray

RELEASE = "9c15311e"


@pytest.mark.extended
def test_every_module_of_the_release_is_a_current_module():
    files = git_grep(RELEASE, ["-l", ""], ["capray/*.py", ":!*/exercises/*", ":!*/__main__.py"])
    paths = [line.removeprefix(f"{RELEASE}:").removesuffix(".py") for line in files.splitlines()]
    assert len(paths) > 1200
    for path in paths:
        module = import_module(path.removesuffix("/__init__").replace("/", "."))
        assert sys.modules[module.__name__] is module


def test_an_old_package_still_has_a_submodule_that_went_elsewhere():
    from capray.policies.redis.integration import client
    from capray.report import figures

    assert client.__name__ == "capray.policies.redis.client_library"
    assert figures.__name__ == "capray.plotting.figures"


def test_a_pickle_with_an_old_path_gives_the_current_class():
    from capray.ray_actors.engines.engine import EngineConfig

    assert pickle.loads(b"ccapray.engines.engine\nEngineConfig\n.") is EngineConfig


def test_a_patch_under_an_old_path_reaches_the_current_module(monkeypatch):
    monkeypatch.setattr("capray.engines.ray_cluster.start_ray", print)
    assert import_module("capray.ray_actors.cluster.ray_cluster").start_ray is print


def test_a_scenario_can_name_a_class_by_its_old_path():
    def history(library):
        clients = [{"count": 1, "library": library}]
        return capray.simulate({"policy": "abd", "duration": "1s", "clients": clients}).history

    assert history("capray.clients.balancer:Balancer") == history("balancer")
