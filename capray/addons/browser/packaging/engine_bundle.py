"""Build engine.js, a single script that contains capray and Pyodide (Python as WebAssembly).

The result is cached, and it is rebuilt whenever one of the packed files changes. The engine is one
classic script because a page that is opened from the local disk can neither fetch files nor start a
module as a worker.
"""

import base64
import gzip
import hashlib
import io
import json
import re
import sysconfig
import tarfile
import tempfile
import zipfile
from collections.abc import Callable
from pathlib import Path

from capray.addons.browser.packaging.pinned_packages import (
    PYODIDE,
    PYTHON,
    WHEELS,
    EngineBuildError,
    cache,
    fetch_package,
    find_program,
    run,
)
from capray.addons.play.site.incidents import file_of, incidents
from capray.common.atomic_write import replace_file

ENGINE, LICENCES = "engine.js", "engine-licences.txt"
PACKAGE = Path(__file__).parents[3]
WEB = Path(__file__).parents[1] / "web"
PACKED = (".py", ".toml", ".csv", ".json", ".txt")
# A dummy base URL for Pyodide, whose downloads worker.js answers from memory.
NOWHERE = "https://engine.invalid/"
SCRIPT = """// capray, with Pyodide {version} (MPL-2.0; source: github.com/pyodide/pyodide).
// {licences} beside this file has the licences of all its parts.
globalThis.caprayEngine = {engine};
"""
NOTICE = """{engine} holds capray, and these parts by others.

Pyodide {pyodide}, under the Mozilla Public License 2.0 (https://mozilla.org/MPL/2.0/). Its source
is at https://github.com/pyodide/pyodide, under that version's tag. Of pyodide.mjs and
pyodide.asm.mjs the exports and import.meta.url are replaced, so that they run as a classic script.

CPython {python} and a part of its standard library, as Pyodide has built them, under the Python
Software Foundation License. https://docs.python.org/{python}/license.html has it, and the
licences of the software that CPython takes in. Copyright (c) 2001 Python Software Foundation.

The runtime of Emscripten, with musl, both under the MIT License:
https://github.com/emscripten-core/emscripten/blob/main/LICENSE
"""


def engine_files(tell: Callable[[str], object] = lambda text: None) -> dict[str, bytes]:
    """Return the contents of engine.js and its licence file, keyed by file name.

    The engine is built unless it is cached. `tell` is called with a progress message before each
    slow step. Raise EngineBuildError if the build fails.
    """
    try:
        sources = _sources()
        stamp = hashlib.sha256(repr(sorted(sources.items())).encode()).hexdigest()[:16]
        kept = {name: cache() / f"{stamp}-{name}" for name in (ENGINE, LICENCES)}
        if all(file.is_file() for file in kept.values()):
            return {name: file.read_bytes() for name, file in kept.items()}
        built = _build(sources, tell)
        for name, file in kept.items():
            for older in cache().glob(f"*-{name}"):
                older.unlink(missing_ok=True)
            replace_file(file, built[name])
    except OSError as error:
        in_cache = str(cache()) in str(error.filename)
        helps = "; XDG_CACHE_HOME names another place" if in_cache else ""
        raise EngineBuildError(f"{error.filename}: {error.strerror}{helps}") from None
    return built


def _sources() -> dict[str, bytes]:
    """Return the contents of capray's files and the incidents, keyed by their path in the
    engine.
    """
    files = {
        file.relative_to(PACKAGE.parent).as_posix(): file
        for file in PACKAGE.rglob("*")
        if file.suffix in PACKED or file in (WEB / "worker.js", WEB / "pack.js")
    }
    stories = {f"capray/experiments/incidents/{name}.toml": file_of(name) for name in incidents()}
    return {name: file.read_bytes() for name, file in {**files, **stories}.items()}


def _build(sources: dict[str, bytes], tell: Callable[[str], object]) -> dict[str, bytes]:
    node = find_program("node")
    tell("Downloading the parts of the browser engine")
    with tarfile.open(fileobj=io.BytesIO(fetch_package(PYODIDE))) as archive:
        opened = {Path(member.name).name: archive.extractfile(member) for member in archive}
        pyodide = {name: file.read() for name, file in opened.items() if file}
    libraries: dict[str, bytes] = {}
    for wheel in WHEELS:
        with zipfile.ZipFile(io.BytesIO(fetch_package(wheel))) as packed:
            libraries |= {name: packed.read(name) for name in packed.namelist()}
    tell("Building the browser engine")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        for part, data in pyodide.items():
            replace_file(folder / part, data)
        with zipfile.ZipFile(folder / "sources.zip", "w") as packed:
            for part, data in sorted({**sources, **libraries}.items()):
                packed.writestr(part, data)
        replace_file(folder / "pack.mjs", (WEB / "pack.js").read_bytes())
        run([node, str(folder / "pack.mjs")], "node could not build the engine")
        parts = {part: (folder / f"{part}.packed").read_bytes() for part in ("stdlib", "capray")}
    lock = {**json.loads(pyodide["pyodide-lock.json"]), "packages": {}}
    parts |= {"wasm": pyodide["pyodide.asm.wasm"], "lock": json.dumps(lock).encode()}
    engine = {
        "source": _worker(pyodide),
        "parts": {
            part: base64.b64encode(gzip.compress(data, 6, mtime=0)).decode()
            for part, data in parts.items()
        },
    }
    script = SCRIPT.format(version=PYODIDE.version, licences=LICENCES, engine=json.dumps(engine))
    return {ENGINE: script.encode(), LICENCES: _licences(libraries).encode()}


def _worker(pyodide: dict[str, bytes]) -> str:
    """Return the web worker's source: Pyodide's two modules wrapped in functions, then
    worker.js.
    """
    exports = (
        ("loadPyodide", "pyodide.mjs", r"export\{(\w+) as loadPyodide,.*"),
        ("createPyodideModule", "pyodide.asm.mjs", r"export default (\w+);\s*$"),
    )
    parts = [f'const NOWHERE = "{NOWHERE}";', "globalThis.importScripts = undefined;"]
    for name, file, export in exports:
        body, replacements = re.subn(export, r"return \1;", pyodide[file].decode(), flags=re.DOTALL)
        if replacements != 1:
            raise EngineBuildError(f"Pyodide's {file} does not export {name} as it did")
        parts.append(
            f"const {name} = (() => {{{body.replace('import.meta.url', 'NOWHERE')}\n}})();"
        )
    return "\n".join([*parts, (WEB / "worker.js").read_text(encoding="utf-8")])


def _licences(libraries: dict[str, bytes]) -> str:
    parts = [NOTICE.format(engine=ENGINE, pyodide=PYODIDE.version, python=PYTHON)]
    for wheel in WHEELS:
        metadata_folder = f"{wheel.name}-{wheel.version}.dist-info/"
        texts = [
            data
            for name, data in libraries.items()
            if re.match(f"{metadata_folder}.*LICENSE", name)
        ]
        parts.append(f"---- {wheel.name} {wheel.version}, {wheel.licence}\n\n{texts[0].decode()}")
    if (python := Path(sysconfig.get_path("stdlib")) / "LICENSE.txt").is_file():
        parts.append(f"---- Python\n\n{python.read_text(encoding='utf-8')}")
    return "\n".join(parts)
