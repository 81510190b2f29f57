"""Keep capray from importing code that came with a results directory.

People exchange results directories, and a manifest names the modules of its policies, faults, client
libraries, metrics and study. Such a name can point into the directory itself, as in
`theirs.sources.mine:Store`. Code in a results directory is imported only if the user has put its
folder on the import path, for example with PYTHONPATH, or works inside `sources/`.

`import_named_module` applies that rule to a name from a file. `add_import_folder` applies it to the
folders that capray itself adds to the path, because a stored `kaleido.py` would otherwise run as soon
as capray looks for that optional package.
"""

import json
import os
import sys
from importlib import import_module, machinery
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType
from typing import Final

from capray.common.text_files import read_text

SOURCES: Final = "sources"  # The folder in which a results directory keeps the user's code.


class StoredCodeRefused(ImportError):
    """A module lies inside a results directory, and the user has not chosen to run it."""


def is_manifest(value: object) -> bool:
    """Return whether parsed JSON has the form of a results directory's manifest."""
    return isinstance(value, dict) and isinstance(value.get("spec"), dict) and "kind" in value


def import_named_module(name: str) -> ModuleType:
    """Import a module, but raise StoredCodeRefused if that would run code from stored results."""
    if name not in sys.modules and (directory := _find_results_with_module(name)):
        raise StoredCodeRefused(
            f"it lies in the results directory {directory}, whose code runs only from a folder "
            "on PYTHONPATH"
        )
    return import_module(name)


def add_import_folder(folder: Path) -> None:
    """Append a folder to `sys.path`, without making the code of stored results importable."""
    if find_untrusted_results(folder):
        return
    if str(folder) not in sys.path:
        sys.path.append(str(folder))
    sys.path_importer_cache[str(folder)] = _FinderWithoutResults(
        str(folder),
        (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
        (machinery.SourceFileLoader, machinery.SOURCE_SUFFIXES),
        (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
    )


def list_added_import_folders() -> list[str]:
    """Return the folders of `sys.path` that `add_import_folder` guards, for a worker to add too."""
    finders = sys.path_importer_cache
    return [it for it in sys.path if isinstance(finders.get(it), _FinderWithoutResults)]


def find_untrusted_results(folder: Path) -> Path | None:
    """Return the results directory around `folder`, unless the user has allowed that folder's code."""
    folder = folder.resolve()
    directory = next(filter(is_results_directory, (folder, *folder.parents)), None)
    if directory is None:
        return None
    listed = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    if any(Path(entry).resolve() == folder for entry in listed):
        return None
    works_in_sources = all(it.is_relative_to(directory / SOURCES) for it in (folder, Path.cwd()))
    return None if works_in_sources else directory


class _FinderWithoutResults(machinery.FileFinder):
    """A finder that does not take a results directory with an `__init__.py` for a package."""

    def find_spec(
        self, fullname: str, target: ModuleType | None = None
    ) -> machinery.ModuleSpec | None:
        spec = super().find_spec(fullname, target)
        folders = spec.submodule_search_locations if spec and spec.origin else None
        return None if folders and is_results_directory(Path(folders[0])) else spec


def _find_results_with_module(name: str) -> Path | None:
    """Return the results directory from which `name` may not be imported. No code runs for this."""
    top, *rest = name.split(".")
    if top in sys.modules:
        spec = getattr(sys.modules[top], "__spec__", None)
    else:
        spec = find_spec(top) if top else None
    if spec is None or top == "capray":
        return None
    files = [spec.origin] if spec.has_location and spec.origin else []
    for place in map(Path, spec.submodule_search_locations or files):
        directory = find_untrusted_results(place.parent)
        # A program may add `sources/` to `sys.path`. Python itself adds a notebook's folder.
        if directory and not place.parent.resolve().is_relative_to(directory / SOURCES):
            return directory
        for depth in range(len(rest) + 1):
            if is_results_directory(package := place.joinpath(*rest[:depth])):
                return package
    return None


def is_results_directory(folder: Path) -> bool:
    """Return whether `folder` has the manifest of a results directory."""
    try:
        return is_manifest(json.loads(read_text(folder / "manifest.json")))
    except OSError, ValueError:
        return False
