"""The module paths of the releases, which had other folders, give the current modules."""

import pickle
import re
import sys
from importlib import import_module

import pytest
from generators.doc_pages import ROOT
from support.releases import git_grep

import capray

RELEASES = re.search(r"^RELEASES=\((.+)\)", (ROOT / ".ci/run").read_text(), re.MULTILINE)[1].split()


@pytest.mark.extended
@pytest.mark.parametrize("release", RELEASES)
def test_every_module_of_the_release_is_a_current_module(release):
    files = git_grep(release, ["-l", ""], ["capray/*.py", ":!*/exercises/*", ":!*/__main__.py"])
    paths = [line.removeprefix(f"{release}:").removesuffix(".py") for line in files.splitlines()]
    assert len(paths) > 100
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


def test_a_dissolved_package_still_offers_its_modules():
    from capray.plotting.data import curves
    from capray.report.prose import violation

    assert curves.__name__ == "capray.plotting.curves.panels"
    assert violation.__name__ == "capray.explaining.violation.linearizability"
