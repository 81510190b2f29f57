"""The advice on installing names the running interpreter, and needs neither a clone nor an index."""

import shlex
import sys
import tomllib
from importlib import metadata

import pytest
from generators.doc_pages import ROOT

from capray.common import install_advice
from capray.common.install_advice import command_to_install, command_to_install_extra

EXTRAS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]


@pytest.fixture
def with_pip(monkeypatch):
    monkeypatch.setattr(install_advice, "find_spec", lambda _: object())


@pytest.mark.parametrize("extra", ["png", "browser", "bench", "real", "cluster"])
def test_the_command_lists_the_packages_of_the_extra(with_pip, extra):
    expected = [sys.executable, "-m", "pip", "install", *EXTRAS[extra]]
    assert shlex.split(command_to_install_extra(extra)) == expected


def test_an_environment_without_pip_gets_a_command_for_uv(monkeypatch):
    monkeypatch.setattr(install_advice, "find_spec", lambda _: None)
    monkeypatch.setattr(sys, "executable", "/My Project/.venv/bin/python")
    expected = "uv pip install --python '/My Project/.venv/bin/python' pandas"
    assert command_to_install("pandas") == expected


def test_a_clone_that_was_never_installed_is_named_by_its_path(with_pip, monkeypatch):
    def not_installed(name):
        raise metadata.PackageNotFoundError(name)

    monkeypatch.setattr(metadata, "requires", not_installed)
    assert shlex.split(command_to_install_extra("png"))[-2:] == ["-e", f"{ROOT}[png]"]
