"""Download the third-party packages from which the browser engine is built.

Pyodide comes from npm and the wheels come from pip. Each package is pinned by version and SHA-256
hash. Downloads are cached, so later builds need no network.
"""

import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from capray.common.atomic_write import replace_file
from capray.common.install_advice import command_to_install_extra

PATIENCE_S = 10  # The network timeout for a package registry.
LONGEST_S = 600  # The time limit for one run of npm, pip or node.
ERROR_LINE = re.compile(r"npm (error|ERR!)|[\w.]*error( \[\w+\])?:", re.IGNORECASE)
WARNING_LINE = re.compile(r"(npm |\(node:\d+\) |\[)?\w*(warn|notice|deprecat)", re.IGNORECASE)


class EngineBuildError(Exception):
    """The browser engine cannot be built. The message is one line with the cause and any remedy."""


class Package(NamedTuple):
    name: str
    version: str
    licence: str
    sha256: str


# A wheel with compiled code works with only one release series of Pyodide, so update these
# together.
PYODIDE = Package(
    "pyodide",
    "314.0.8",
    "MPL-2.0",
    "9a52704e0ae5b07aaacb8e4fed9f1658e8024694a078695ea45ac79dee4cefcb",
)
PYTHON, PLATFORM = "3.14", "pyemscripten_2026_0_wasm32"
WHEELS = (
    Package(
        "msgspec",
        "0.23.0",
        "BSD-3-Clause",
        "1836f50ad87e7c56600b648a1b75c3bbcce62835cb1f489435fc5fee8d068831",
    ),
    Package(
        "mpmath",
        "1.4.1",
        "BSD-3-Clause",
        "dc4f0ea2304480d4a9a48a94c1020571558ade522b44a6912efac63a586e140f",
    ),
    Package(
        "mypy_extensions",
        "1.2.0",
        "MIT",
        "993e7a20aa5671eb41a7132cf555af30062da99729601601b9a8382b11cae768",
    ),
    Package(
        "tomli_w",
        "1.2.0",
        "MIT",
        "188306098d013b691fcadc011abd66727d3c414c571bb01b1a174ba8c983cf90",
    ),
)


def cache() -> Path:
    """Return the directory that caches the downloaded packages and the built engine."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "capray" / "browser"


def fetch_package(package: Package) -> bytes:
    """Return a package's archive from the cache, or download it from its registry. Raise
    EngineBuildError if the download fails or has the wrong hash.
    """
    kept = cache() / f"{package.name}-{package.version}"
    if kept.is_file() and _has_pinned_hash(package, data := kept.read_bytes()):
        return data
    with tempfile.TemporaryDirectory() as folder:
        command = (_npm_command if package == PYODIDE else _pip_command)(package, folder)
        try:
            run(command, f"{package.name} {package.version} could not be fetched")
        except EngineBuildError as error:
            # pip reports an unreachable registry only as a version that it cannot find.
            raise EngineBuildError(
                f"{error}. Is this machine offline, or behind a proxy?"
            ) from None
        data = b"".join(file.read_bytes() for file in Path(folder).iterdir())
    if not _has_pinned_hash(package, data):
        raise EngineBuildError(
            f"{package.name} {package.version} came with another hash than is pinned"
        )
    kept.parent.mkdir(parents=True, exist_ok=True)
    replace_file(kept, data)
    return data


def _has_pinned_hash(package: Package, data: bytes) -> bool:
    return hashlib.sha256(data).hexdigest() == package.sha256


def _npm_command(package: Package, folder: str) -> list[str]:
    patience = ["--fetch-retries=0", f"--fetch-timeout={PATIENCE_S * 1000}"]
    quiet = ["--ignore-scripts", "--loglevel=error", "--no-update-notifier"]
    wanted = f"{package.name}@{package.version}"
    return [find_program("npm"), "pack", wanted, f"--pack-destination={folder}", *patience, *quiet]


def _pip_command(package: Package, folder: str) -> list[str]:
    if find_spec("pip") is None:
        command = command_to_install_extra("browser")
        raise EngineBuildError(f"pip is missing. Install the extra `browser` with: {command}")
    return [
        *(sys.executable, "-m", "pip", "download", f"{package.name}=={package.version}"),
        *("--no-deps", "--only-binary=:all:", "--implementation=cp", f"--dest={folder}"),
        *(f"--python-version={PYTHON}", f"--platform={PLATFORM}"),
        *("--retries=0", f"--timeout={PATIENCE_S}", "--quiet", "--disable-pip-version-check"),
    ]


def find_program(name: str) -> str:
    """Return the path of `node` or `npm`. Raise EngineBuildError if the program is not
    installed.
    """
    if path := shutil.which(name):
        return path
    raise EngineBuildError(
        f"{name} is not installed. Building the browser engine needs Node.js 18 or later with npm "
        "(apt install npm, brew install node, or conda install nodejs)."
    )


def run(command: Sequence[str], failed: str) -> None:
    """Run a program. If it fails or times out, raise EngineBuildError with the text `failed` and
    the reason.
    """
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=LONGEST_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise EngineBuildError(f"{failed} within {LONGEST_S} s") from None
    if done.returncode:
        why = _error_line(done.stderr)[:200] or f"exit code {done.returncode}"
        raise EngineBuildError(f"{failed} ({why})")


def _error_line(stderr: str) -> str:
    """Return the line of `stderr` that states the error, skipping warnings and stack traces."""
    lines = [line.strip() for line in stderr.splitlines() if line.strip()]
    errors = [line for line in lines if ERROR_LINE.match(line)]
    others = [line for line in lines if not WARNING_LINE.match(line)]
    return errors[0] if errors else (others or lines or [""])[-1]
