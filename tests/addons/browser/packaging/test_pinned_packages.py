"""Where the engine for browsers cannot be had, one line says why. No registry is asked here."""

import hashlib

import pytest
from support.command_line import run_cli

from capray.addons.browser.course.exercise import OURS
from capray.addons.browser.packaging import pinned_packages
from capray.addons.browser.packaging.pinned_packages import EngineBuildError, fetch_package
from capray.commands.course import write_interactive_pages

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


@pytest.mark.extended
def test_without_nodejs_the_gallery_warns_and_the_course_build_fails(
    install, tmp_path, monkeypatch, capsys
):
    assert not write_interactive_pages(tmp_path / "site")
    said = capsys.readouterr().err
    assert said.count("\n") == 1 and "Node.js 18 or later" in said
    code, _, err = run_cli(
        monkeypatch, capsys, "course", OURS / "3-too-soon", "--out", tmp_path / "site"
    )
    assert code == 1 and "Node.js 18 or later" in err
    assert not (tmp_path / "site").exists()


def test_offline_gallery_build_reports_the_npm_error(install, tmp_path, capsys):
    install("node", "exit 0")
    install("npm", "echo 'npm error code ENOTFOUND' >&2; echo more >&2; exit 1")
    assert not write_interactive_pages(tmp_path / "site")
    assert capsys.readouterr().err.endswith(
        "fetched (npm error code ENOTFOUND). Is this machine offline, or behind a proxy?\n"
    )


@pytest.mark.parametrize(
    ("before", "error", "after"),
    [
        ("npm warn config old", "npm error code E503", "npm error see the log"),
        ("WARNING: the cache is off", "ERROR: No matching distribution", "[notice] new pip"),
        ("file:///pack.mjs:3", "RangeError: out of memory", "    at main"),
        ("(node:7) ExperimentalWarning: x", "Killed", "npm notice new npm"),
    ],
)
def test_a_failed_program_is_reported_by_its_error_line(install, before, error, after):
    install("tool", f"printf '%s\\n' '{before}' '{error}' '{after}' >&2; exit 1")
    with pytest.raises(EngineBuildError) as raised:
        pinned_packages.run(["tool"], "it failed")
    assert str(raised.value) == f"it failed ({error})"


def test_package_download_is_verified_by_hash_and_cached(install, monkeypatch):
    pinned = pinned_packages.PYODIDE._replace(sha256=hashlib.sha256(b"right\n").hexdigest())
    monkeypatch.setattr(pinned_packages, "PYODIDE", pinned)
    install("npm", f"HOLDS=other; {PACKS}")
    with pytest.raises(EngineBuildError, match="another hash"):
        fetch_package(pinned)
    install("npm", f"HOLDS=right; {PACKS}")
    assert fetch_package(pinned) == b"right\n"
    install("npm", "exit 1")
    assert fetch_package(pinned) == b"right\n"
    next(pinned_packages.cache().iterdir()).write_text("damaged")
    with pytest.raises(EngineBuildError, match="could not be fetched"):
        fetch_package(pinned)
