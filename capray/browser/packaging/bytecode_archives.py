"""The engine's two archives, made by the Python that will run them: within Pyodide, under node.

Decides: which modules go along, and which as bytecode: that halves the time until a page's first
answer. It asks what a page would ask, so an engine that does not work is never written.
May not know: where the archives go.
"""

from __future__ import annotations

import io
import json
import marshal
import sys
import zipfile
from collections.abc import Iterator
from importlib import import_module
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path

HOME = Path("/capray")  # on Python's path, here and in a page
SAMPLE = HOME / "capray/browser/exercises/sample.py"
# Of these only what was loaded goes along; of all else the whole.
NEEDLESS = """
    capray/benchmarks capray/choose capray/commands capray/rendering capray/report capray/studies
    capray/configs capray/sweep capray/why capray/browser/exercises capray/browser/web mpmath/tests
    capray/real _pyrepl argparse asyncio concurrent curses dbm doctest email encodings ftplib http imaplib
    logging mailbox multiprocessing optparse pdb pickletools poplib pydoc smtplib sqlite3 tarfile
    unittest urllib venv wsgiref xml xmlrpc _pydecimal _pyio
"""
UNCHECKED = (1).to_bytes(4, "little") + bytes(8)  # a .pyc that is not held against its source


def archives(stdlib: bytes) -> tuple[bytes, bytes]:
    """The standard library, and capray with what it needs. `stdlib`: Pyodide's own archive."""
    _ask_as_a_page_does()
    loaded = {str(getattr(module, "__file__", "")) for module in list(sys.modules.values())}
    return _zipped(_standard(stdlib, loaded)), _zipped(_own(loaded))


def _ask_as_a_page_does() -> None:
    from capray.browser.runtime.numpy_shim import in_place_of_numpy

    in_place_of_numpy()
    from capray.browser.runtime.worker import Worker
    from capray.policies import POLICIES, load

    worker = Worker(lambda news: None, lambda line: None)
    lesson, own = {"story": "lesson"}, {"code": SAMPLE.read_text(encoding="utf-8")}
    for path, cast, question in (
        ("/stage", lesson, {}),
        ("/story", lesson, {"steps": []}),
        ("/break", own, {"faults": ["cut"], "seconds": 300}),
    ):
        status, _, said = worker.ask(path, json.dumps(cast), json.dumps(question))
        if status != 200:
            raise RuntimeError(f"{path}: {said}")
    for name in POLICIES:
        load(name)
    for name in ("mpmath", "encodings.utf_8_sig"):
        import_module(name)


def _is_needless(name: str) -> bool:
    return f"{name.removesuffix('.py')}/".startswith(tuple(f"{one}/" for one in NEEDLESS.split()))


def _standard(stdlib: bytes, loaded: set[str]) -> Iterator[tuple[str, bytes]]:
    """What was loaded as bytecode, without docstrings; what else somebody may import as source."""
    used = {file.partition(".zip/")[2] for file in loaded}
    with zipfile.ZipFile(io.BytesIO(stdlib)) as archive:
        for name in archive.namelist():
            if name in used:
                place = f"/lib/python{sys.version_info[0]}.{sys.version_info[1]}/{name}"
                yield f"{name}c", _bytecode(archive.read(name), place, optimize=2)
            elif not _is_needless(name):
                yield name, archive.read(name)


def _own(loaded: set[str]) -> Iterator[tuple[str, bytes]]:
    """Each module as an empty source with its bytecode. capray's keep their docstrings: measures
    are defined in them."""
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
    """Not compressed: a browser undoes that for the whole, and quicker than Python."""
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for name, content in files:
            archive.writestr(zipfile.ZipInfo(name), content)
    return data.getvalue()
