"""Find the files of the user's own code: its modules, and the other files of its packages.

A file's name is its path relative to the entry of Python's import path that holds it, such as
`mydb/tuning.json`. The file has that name on a Ray worker (`sent_files.py`) and in the folder
`sources/` of a results directory (`capray.user_files.user_sources`).
"""

from __future__ import annotations

import ast
import os
import sys
import sysconfig
import tokenize
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from functools import cache
from importlib.util import decode_source
from pathlib import Path
from types import ModuleType
from typing import Final

from capray.common.module_loads import INSTALLED, loads_of
from capray.user_files.git_status import select_ignored

PYTHON: Final = Path(sysconfig.get_path("stdlib")).resolve()
# A folder with one of these files holds results or a virtual environment.
GENERATED_FOLDER_MARKS: Final = ("trials.jsonl", "trials.jsonl.gz", "report.html", "pyvenv.cfg")
GENERATED_FOLDER_NAMES: Final = {"results", "__pycache__", *INSTALLED}
# Python imports these modules by itself on every machine, or they are the running script.
UNSENT_MODULES: Final = {"__main__", "__mp_main__", "sitecustomize", "usercustomize"}
MOST_LISTED_NAMES: Final = 10
FileState = tuple[int, int] | None


def is_user_module(module: ModuleType | None) -> bool:
    """Return whether `module` is the user's code: a notebook, script or uninstalled file."""
    if module is None or module.__name__ == "__main__":
        return True
    file = getattr(module, "__file__", None)
    if not isinstance(file, str) or module.__name__.partition(".")[0] == "capray":
        return False
    return _is_user_path(_resolve_module_file(file))


def _resolve_module_file(file: str) -> Path:
    """Return the real path of a loaded module's file.

    The result is remembered, because every sweep asks about each of thousands of loaded modules.
    """
    return _resolve_absolute_path(file) if os.path.isabs(file) else Path(file).resolve()


@cache
def _resolve_absolute_path(file: str) -> Path:
    return Path(file).resolve()


@cache
def _is_user_path(path: Path) -> bool:
    return not INSTALLED.intersection(path.parts) and not path.is_relative_to(PYTHON)


def list_user_import_path() -> list[Path]:
    """Return the folders on the import path, without the standard library and installed packages.

    The first entry would not do, because a notebook has its folder after the standard library.
    """
    folders = dict.fromkeys(Path(entry).resolve() for entry in sys.path)
    return [folder for folder in folders if _is_user_path(folder) and os.path.isdir(folder)]


def import_root(module: ModuleType) -> Path:
    """Return the entry of the import path under which the file of `module` lies."""
    depth = module.__name__.count(".")
    if module.__spec__ is not None and hasattr(module, "__path__"):
        depth += 1  # The file of a package is inside the folder that has its name.
    parents = _resolve_module_file(str(module.__file__)).parents
    return parents[min(depth, len(parents) - 1)]


def loaded_user_modules() -> dict[str, ModuleType]:
    """Return the user's modules that this process has imported from files, by their names."""
    return {
        name: module
        for name, module in list(sys.modules.items())
        if isinstance(module, ModuleType)
        and name == module.__name__
        and name not in UNSENT_MODULES
        and is_user_module(module)
    }


def find_module_files(root: Path, names: Iterable[str], only_package: str = "") -> dict[str, Path]:
    """Return the files under `root` of the modules `names` and of all modules that they import.

    An import inside a function counts too. With `only_package`, other packages are not followed.
    """
    files: dict[str, Path] = {}
    pending = list(names)
    while pending:
        name = pending.pop()
        top = name.partition(".")[0]
        if top == "capray" or top != (only_package or top):
            continue
        path = _find_module_file(root, name)
        if path is not None and (key := path.relative_to(root).as_posix()) not in files:
            files[key] = path
            package = name if path.name == "__init__.py" else name.rpartition(".")[0]
            with suppress(SyntaxError, ValueError):  # Python reports it if the module is imported.
                pending += iter_imported_module_names(read_source_file(path), package)
    return dict(sorted(files.items()))


def find_modules_on_import_path(names: Iterable[str]) -> dict[str, Path]:
    """Return the files of the user's modules among `names`, their packages and their imports."""
    files: dict[str, Path] = {}
    for root, found in _group_by_import_root(_with_parent_packages(names)).items():
        files = find_module_files(root, found) | files
    return files


def _group_by_import_root(names: Iterable[str]) -> dict[Path, set[str]]:
    """Group the user's modules among `names` by the first entry of the import path with them."""
    pending = {name for name in names if is_user_module(sys.modules.get(name))}
    groups = {}
    for root in list_user_import_path():
        groups[root] = {name for name in pending if _find_module_file(root, name)}
        pending -= groups[root]
    return groups


def read_source_file(path: Path) -> str:
    """Read a Python source file in the encoding that the file declares."""
    with tokenize.open(path) as file:
        return file.read()


def read_main_script() -> list[str]:
    """Return the text with which the running script started, or that of each cell of the notebook."""
    main = sys.modules["__main__"]
    texts = [decode_source(load.source or b"") for load in loads_of(main)[-1:]]
    return texts + list(map(str, getattr(main, "In", ())))  # IPython's history of input cells


def _find_module_file(root: Path, name: str) -> Path | None:
    """Return the file of the module `name` under `root`, or None if there is no such file."""
    stem = root.joinpath(*name.split("."))
    return next(filter(os.path.isfile, (stem / "__init__.py", stem.with_suffix(".py"))), None)


def iter_imported_module_names(text: str, package: str) -> Iterator[str]:
    """Yield every module name that the imports in `text` may refer to, and its parent packages."""
    for node in ast.walk(ast.parse(text)):
        names: list[str] = []
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            parts = package.split(".")
            above = parts[: len(parts) - node.level + 1] if node.level else []
            base = ".".join([*above, *([node.module] if node.module else [])])
            names = [f"{base}.{alias.name}" for alias in node.names if alias.name != "*"] + [base]
        yield from _with_parent_packages(names)


def _with_parent_packages(names: Iterable[str]) -> Iterator[str]:
    for name in filter(None, names):
        parts = name.split(".")
        yield from (".".join(parts[: i + 1]) for i in range(len(parts)))


def is_generated(folder: Path) -> bool:
    """Return whether a folder holds results, installed packages or a cache."""
    marks = (folder / mark for mark in GENERATED_FOLDER_MARKS)
    return folder.name in GENERATED_FOLDER_NAMES or any(map(os.path.exists, marks))


def is_readable_file(path: Path) -> bool:
    """Return whether `path` is a regular file that this process may read."""
    return os.path.isfile(path) and os.access(path, os.R_OK)


def read_file_state(path: Path) -> FileState:
    """Return a file's size and time of modification, or None if the file no longer exists."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_size, status.st_mtime_ns


def list_file_names(names: Collection[str]) -> str:
    """List the first file names for a message, and count the others."""
    others = len(names) - MOST_LISTED_NAMES
    return ", ".join(sorted(names)[:MOST_LISTED_NAMES]) + (
        f" and {others} more" if others > 0 else ""
    )


def find_package_files(package: Path) -> dict[str, Path]:
    """Return all files in the folder of a top-level package, except hidden files and results."""
    files = {}
    for folder, subfolders, names in os.walk(package):
        subfolders[:] = [
            it for it in subfolders if not (it.startswith(".") or is_generated(Path(folder, it)))
        ]
        for path in (Path(folder, name) for name in names if not name.startswith(".")):
            if is_readable_file(path):
                files[path.relative_to(package.parent).as_posix()] = path
    return files


def find_files_of_program() -> dict[str, Path]:
    """Return the user's modules that this program imports, and the other files of their packages.

    A package that contains the working directory is taken for a project's folder, which may hold
    anything, so only its imported modules are returned. A file that git ignores must be imported too.
    """
    modules = loaded_user_modules()
    script_imports = set[str]()
    for text in read_main_script():
        with suppress(SyntaxError):  # This cell never ran.
            script_imports.update(iter_imported_module_names(text, ""))
    # A function of the script may import a module that is not loaded yet.
    unloaded = script_imports - sys.modules.keys()
    names_by_root = _group_by_import_root(unloaded)
    for name, module in modules.items():
        names_by_root.setdefault(import_root(module), set(unloaded)).add(name)
    files: dict[str, Path] = {}
    for root, names in names_by_root.items():
        found = find_module_files(root, names)
        for top in {name.partition("/")[0] for name in found}:
            is_package = (root / top / "__init__.py").is_file()
            if is_package and not Path.cwd().resolve().is_relative_to(root / top):
                others = find_package_files(root / top)
                ignored = select_ignored(others.values())
                found |= {name: path for name, path in others.items() if path not in ignored}
        files = found | files
    return files
