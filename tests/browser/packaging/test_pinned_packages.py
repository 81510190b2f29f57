"""Where the engine for browsers cannot be had, one line says why. No registry is asked here."""

from __future__ import annotations

import hashlib

import pytest
from test_cli import call

from capray.browser.course.exercise import OURS
from capray.browser.packaging import pinned_packages as packages
from capray.browser.packaging.pinned_packages import NoEngine, fetched
from capray.commands.course import write_touchable

PACKS = (
    'for word; do case $word in --pack-destination=*) echo "$HOLDS" > "${word#*=}/p";; esac; done'
)


@pytest.fixture
def install(tmp_path, monkeypatch):
    """A machine without programs and with nothing kept; this gives it one, a shell's script."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", str(tmp_path))

    def install(name, script):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)

    return install


def test_without_node_a_gallery_goes_on_and_a_course_does_not(
    install, tmp_path, monkeypatch, capsys
):
    assert not write_touchable(tmp_path / "site")
    said = capsys.readouterr().err
    assert said.count("\n") == 1 and "Node.js 18 or later" in said
    code, _, err = call(
        monkeypatch, capsys, "course", OURS / "3-too-soon", "--out", tmp_path / "site"
    )
    assert code == 1 and "Node.js 18 or later" in err
    assert not (tmp_path / "site").exists()


def test_without_a_network_the_gallery_says_what_npm_said(install, tmp_path, capsys):
    install("node", "exit 0")
    install("npm", "echo 'npm error code ENOTFOUND' >&2; echo more >&2; exit 1")
    assert not write_touchable(tmp_path / "site")
    assert capsys.readouterr().err.endswith("could not be fetched (npm error code ENOTFOUND)\n")


def test_a_package_is_taken_by_its_hash_alone_and_then_kept(install, monkeypatch):
    pinned = packages.PYODIDE._replace(sha256=hashlib.sha256(b"right\n").hexdigest())
    monkeypatch.setattr(packages, "PYODIDE", pinned)
    install("npm", f"HOLDS=other; {PACKS}")
    with pytest.raises(NoEngine, match="another hash"):
        fetched(pinned)
    install("npm", f"HOLDS=right; {PACKS}")
    assert fetched(pinned) == b"right\n"
    install("npm", "exit 1")
    assert fetched(pinned) == b"right\n"
    next(packages.cache().iterdir()).write_text("damaged")
    with pytest.raises(NoEngine, match="could not be fetched"):
        fetched(pinned)
