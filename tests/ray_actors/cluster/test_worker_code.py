"""A worker finds the driver's copy of capray, and says in one line if it cannot run that code."""

import importlib.machinery
import json
import pickle
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from generators.doc_pages import ROOT
from ray import cloudpickle

from capray.ray_actors.cluster import worker_bootstrap as bootstrap
from capray.ray_actors.cluster import worker_code
from capray.ray_actors.cluster.ray_job import JOB_CONFIG_VARIABLE


@pytest.fixture(autouse=True)
def machine_address(monkeypatch):
    monkeypatch.setattr("ray.util.get_node_ip_address", lambda: "127.0.0.9")


def test_the_checked_dependencies_are_those_of_the_package():
    required = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    assert {"ray", *bootstrap.DEPENDENCIES.values()} == {it.partition(">")[0] for it in required}
    minimums = {f"{name}>={version}" for name, version in bootstrap.MINIMUM_VERSIONS.items()}
    assert minimums == {it for it in required if not it.startswith("ray>")}


@pytest.mark.parametrize(
    ("installed", "is_refused"),
    [("0.21.1", True), ("0.9", True), ("0.22", False), ("0.100.1+local", False), ("1.0rc1", False)],
)
def test_a_dependency_below_its_minimum_version_is_refused(monkeypatch, installed, is_refused):
    versions = bootstrap.MINIMUM_VERSIONS | {"msgspec": installed}
    monkeypatch.setattr("importlib.metadata.version", versions.get)
    refusal = f"(127.0.0.9) has msgspec {installed} instead of at least 0.22. Run pip"
    assert (refusal in bootstrap.find_problem("any")) == is_refused


def test_an_error_while_the_users_module_loads_is_named_with_the_machine():
    call = b"cbuiltins\nopen\n(Vno such table.json\ntR."
    problem, _ = bootstrap.call_if_code_matches(bootstrap.loaded_source_digest(), call)
    assert "(127.0.0.9) cannot load your code (FileNotFoundError" in problem


def test_a_call_runs_only_with_the_drivers_digest():
    call = pickle.dumps((max, (3, 4)))
    assert bootstrap.call_if_code_matches(bootstrap.loaded_source_digest(), call) == ("", 4)
    problem, result = bootstrap.call_if_code_matches("another", call)
    assert "(127.0.0.9) has other code of capray" in problem
    assert result is None


def test_a_missing_dependency_is_named_with_the_machine_and_the_remedy(monkeypatch):
    monkeypatch.setitem(bootstrap.DEPENDENCIES, "not_installed", "some-package")
    assert re.search(r"127.0.0.9\) lacks some-package. Run pip", bootstrap.find_problem("any"))


def test_a_missing_package_of_the_users_code_is_named():
    digest = bootstrap.loaded_source_digest()
    problem, _ = bootstrap.call_if_code_matches(digest, b"cnot_installed\nfunction\n.")
    assert "No module named 'not_installed'). Run pip" in problem


@pytest.mark.extended
def test_the_sent_sources_have_the_drivers_digest_and_spare_the_fields_of_a_job(monkeypatch):
    job = {"runtime_env": {"worker_process_setup_hook": "mine.hook"}}
    monkeypatch.setenv(JOB_CONFIG_VARIABLE, json.dumps(job))
    monkeypatch.setattr("capray.user_files.sent_files.find_files_of_program", dict)
    monkeypatch.setattr("capray.user_files.sent_files.FILES_READ_BY_TRIALS", {})
    monkeypatch.setattr("capray.user_files.sent_files.FILES_MATCHED_BY_STRINGS", {})
    with worker_code.runtime_env_with_capray("auto") as runtime_env:
        assert list(runtime_env) == ["py_modules"]
        [sent] = runtime_env["py_modules"]
        assert bootstrap.digest_of_package(sent) == bootstrap.loaded_source_digest()
        assert not list(Path(sent).rglob("*.pyc"))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("file", "used"),
    [
        ("notes.txt", "installed"),
        ("trial.py", "sent"),
        (f"trial{importlib.machinery.EXTENSION_SUFFIXES[0]}", "sent"),
    ],
)
def test_a_worker_uses_its_own_installation_only_if_that_is_equal_and_loads(tmp_path, file, used):
    (tmp_path / "sent/capray/simulation").mkdir(parents=True)
    for name in ("__init__.py", "simulation/__init__.py", "simulation/trial.py"):
        (tmp_path / "sent/capray" / name).write_text("")
    shutil.copytree(tmp_path / "sent", tmp_path / "installed")
    (tmp_path / "installed/capray/simulation" / file).write_text("# This is no library.")
    digest = bootstrap.digest_of_package(str(tmp_path / "sent/capray"))
    worker = (
        "import pickle, sys; hook = pickle.load(sys.stdin.buffer); "
        f"sys.path += ['sent', 'installed']; hook({digest!r}); print(sys.modules['capray'].__file__)"
    )
    hook = cloudpickle.dumps(bootstrap.import_matching_copy)
    printed = subprocess.check_output([sys.executable, "-c", worker], input=hook, cwd=tmp_path)
    assert Path(printed.decode()).parts[-3] == used
