"""Translate between the paths of the user's files and their names in `sources/` and on workers.

A name is relative to a root: the import path of one of the user's modules, the folder of the
script, or the working directory. A file outside all roots has no name.
"""

import os
import sys
from collections.abc import Iterable
from pathlib import Path

from capray.common.module_loads import INSTALLED
from capray.errors import invalid_value
from capray.user_files.module_files import (
    PYTHON,
    find_package_files,
    import_root,
    is_generated,
    is_readable_file,
    list_user_import_path,
    loaded_user_modules,
)
from capray.user_files.user_sources import MAIN_FILE

CAPRAY = Path(__file__).resolve().parents[1]


def is_inside_project(name: str) -> bool:
    """Return whether `name` is a relative path that cannot lead out of its folder."""
    path = Path(name)
    return bool(path.parts) and not path.anchor and ".." not in path.parts


class ProjectPaths:
    """The roots of the running program."""

    def __init__(self) -> None:
        of_modules = [import_root(module) for module in loaded_user_modules().values()]
        of_modules.sort(key=lambda root: len(root.parts), reverse=True)  # Roots can be nested.
        script = getattr(sys.modules["__main__"], "__file__", None)
        self.script = Path(script).resolve() if script else None
        of_script = [self.script.parent] if self.script else []
        # Results are committed in the repository of one of these folders.
        is_own_script = (
            self.script and self.script.suffix == ".py" and self.script.stem != "__main__"
        )
        self.home_folders = [Path.cwd().resolve(), *(of_script if is_own_script else ())]
        installed = [Path(entry).resolve() for entry in sys.path if Path(entry).name in INSTALLED]
        own = [*of_modules, *of_script, Path.cwd().resolve(), *list_user_import_path()]
        self.roots = [it for it in dict.fromkeys(own + installed) if it != CAPRAY]

    def locate(self, name: str) -> Path | None:
        """Return the file that has `name` in `sources/`, as this program would find it, or None."""
        return next(filter(is_readable_file, (root / name for root in self.roots)), None)

    def locate_code(self, name: str) -> Path | None:
        """Return the file from which the source code with `name` comes, or None for a notebook."""
        module = sys.modules.get(
            name.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        )
        if file := getattr(module, "__file__", None):
            return Path(file).resolve()
        return self.script if name == MAIN_FILE else self.locate(name)

    def name_files(self, paths: Iterable[Path], code_names: Iterable[str]) -> dict[str, Path]:
        """Return those `paths` that belong to the user's project, by their names.

        Results do not belong to it, and an installed package does only if it has one of the source
        files `code_names`.
        """
        packages = {name.partition("/")[0] for name in code_names}
        files: dict[str, Path] = {}
        for path in sorted(paths):
            for root in filter(path.is_relative_to, self.roots):
                name = path.relative_to(root)
                if root.name in INSTALLED:
                    is_foreign = name.parts[0] not in packages
                else:
                    is_foreign = path.is_relative_to(CAPRAY) or path.is_relative_to(PYTHON)
                if not (is_foreign or any(is_generated(root / it) for it in name.parents[:-1])):
                    if name.as_posix() not in files or path == self.locate(name.as_posix()):
                        files[name.as_posix()] = path
                    break
        return files

    def find_listed_files(
        self, entries: Iterable[str], code_files: Iterable[Path]
    ) -> dict[str, Path]:
        """Return the files that a sweep's field `files` lists, by their names.

        Raises InputError for an entry that is missing or leads out of the project.
        """
        files: dict[str, Path] = {}
        # The root of an unrelated library may also have a folder such as `data`, so it comes last.
        above_code = {folder for path in code_files for folder in path.parents}
        roots = [*(it for it in self.roots if it in above_code), Path.cwd().resolve(), *self.roots]
        for entry in entries:
            name = Path(entry)
            if not is_inside_project(entry):
                accepts = "the relative path of a file or folder in your project, without '..'"
                raise invalid_value("files", entry, accepts)
            root = next((it for it in roots if os.path.exists(it / name)), Path.cwd())
            path = root / name
            paths = [path] if is_readable_file(path) else list(find_package_files(path).values())
            if not paths:
                accepts = (
                    "a readable file, or a folder with files, beside your code or sweep file or in "
                    "the working directory"
                )
                raise invalid_value("files", entry, accepts)
            files |= {path.relative_to(root).as_posix(): path for path in paths}
        return files
