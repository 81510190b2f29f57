"""Build the browser engine's two zip archives: the standard library, and capray with its
dependencies.

This module runs inside Pyodide under Node.js, so that the bytecode matches the Python that will
load it. Shipping bytecode halves the time until a page's first response. The module first sends the
worker some typical requests. That shows which modules are needed, and it keeps a broken engine from
being written.
"""

import io
import json
import marshal
import re
import sys
import zipfile
from collections.abc import Iterator
from importlib import import_module
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path

HOME = Path("/capray")  # This folder is on `sys.path`, both during the build and in the browser.
SAMPLE = HOME / "capray/addons/browser/exercises/sample.py"
# From these packages, only the modules that were loaded are included. All others are included
# whole.
NEEDLESS = (
    "capray/addons/benchmarks", "capray/addons/choose", "capray/commands", "capray/plotting",
    "capray/explaining",
    "capray/addons/partition_sweep", "capray/addons/validation", "capray/addons/configs", "capray/sweep", "capray/addons/why", "capray/addons/browser/exercises",
    "capray/addons/browser/web", "mpmath/tests", "capray/addons/real_servers", "_pyrepl", "argparse", "asyncio",
    "concurrent", "curses", "dbm", "doctest", "email", "encodings", "ftplib", "http", "imaplib",
    "logging", "mailbox", "multiprocessing", "optparse", "pdb", "pickletools", "poplib", "pydoc",
    "smtplib", "sqlite3", "tarfile", "unittest", "urllib", "venv", "wsgiref", "xml", "xmlrpc",
    "_pydecimal", "_pyio",
)  # fmt: skip
# The parts of a database that only those packages use.
NEEDLESS_PART = re.compile(r"capray/addons/databases/\w+/(advice|real_server|config_)")
# The header of a .pyc file that is not checked against its source.
UNCHECKED = (1).to_bytes(4, "little") + bytes(8)


def archives(stdlib: bytes) -> tuple[bytes, bytes]:
    """Return the zip archives of the standard library and of capray with its dependencies. `stdlib`
    is Pyodide's original archive of the standard library.
    """
    _send_typical_requests()
    loaded = {str(getattr(module, "__file__", "")) for module in list(sys.modules.values())}
    return _zipped(_stdlib_files(stdlib, loaded)), _zipped(_capray_files(loaded))


def _send_typical_requests() -> None:
    from capray.addons.browser.runtime.numpy_shim import in_place_of_numpy

    in_place_of_numpy()
    from capray.addons.browser.runtime.worker import Worker
    from capray.policies import POLICIES, load

    worker = Worker(lambda news: None, lambda line: None)
    lesson, sample = {"story": "lesson"}, {"code": SAMPLE.read_text(encoding="utf-8")}
    for path, spec, question in (
        ("/stage", lesson, {}),
        ("/story", lesson, {"steps": []}),
        ("/break", sample, {"faults": ["partition"], "seconds": 300}),
    ):
        status, _, body = worker.ask(path, json.dumps(spec), json.dumps(question))
        if status != 200:
            raise RuntimeError(f"{path}: {body}")
    for name in POLICIES:
        load(name)
    for name in ("mpmath", "encodings.utf_8_sig"):
        import_module(name)


def _is_needless(name: str) -> bool:
    if NEEDLESS_PART.match(name):
        return True
    return f"{name.removesuffix('.py')}/".startswith(tuple(f"{package}/" for package in NEEDLESS))


def _stdlib_files(stdlib: bytes, loaded: set[str]) -> Iterator[tuple[str, bytes]]:
    """Yield the files of the standard library archive. Loaded modules become bytecode without
    docstrings, and other modules that a user might import stay source code.
    """
    used = {file.partition(".zip/")[2] for file in loaded}
    with zipfile.ZipFile(io.BytesIO(stdlib)) as archive:
        for name in archive.namelist():
            if name in used:
                place = f"/lib/python{sys.version_info[0]}.{sys.version_info[1]}/{name}"
                yield f"{name}c", _bytecode(archive.read(name), place, optimize=2)
            elif not _is_needless(name):
                yield name, archive.read(name)


def _capray_files(loaded: set[str]) -> Iterator[tuple[str, bytes]]:
    """Yield the files of capray and its dependencies, with each module as bytecode and an empty
    source file. capray's modules keep their docstrings, because metrics are defined in them.
    """
    for file in sorted(HOME.rglob("*.*")):
        name = file.relative_to(HOME).as_posix()
        is_wanted = str(file) in loaded or not (_is_needless(name) or ".dist-info" in name)
        if not is_wanted or not file.is_file() or file.suffix == ".pyc":
            continue
        if file.suffix == ".py":
            optimize = 0 if name.startswith("capray/") else 2
            yield cache_from_source(name), _bytecode(file.read_bytes(), str(file), optimize)
        yield name, b"" if file.suffix == ".py" else file.read_bytes()


def _bytecode(source: bytes, place: str, optimize: int) -> bytes:
    code = compile(source, place, "exec", dont_inherit=True, optimize=optimize)
    return MAGIC_NUMBER + UNCHECKED + marshal.dumps(code)


def _zipped(files: Iterator[tuple[str, bytes]]) -> bytes:
    """Return an uncompressed zip archive. The engine gzips the whole archive instead, because a
    browser decompresses faster than Python.
    """
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for name, content in files:
            archive.writestr(zipfile.ZipInfo(name), content)
    return data.getvalue()
