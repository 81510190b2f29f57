"""Remember the source that each of the user's modules had when Python ran it.

Python keeps an imported module although its file changes, so the file need not be the code that runs.
`capray/__init__.py` therefore installs a finder whose loader notes the source at every import and
reload. The source of any other module is noted when capray first sees that module.
`capray.ray_actors.user_files.outdated_code` compares these notes with the files.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import cache_from_source
from itertools import count, pairwise
from types import CodeType, ModuleType
from typing import Final, NamedTuple

# The names of the folders that hold installed packages.
INSTALLED: Final = {"site-packages", "dist-packages"}


class Load(NamedTuple):
    """The beginning or the end of one run of a module's code.

    Attributes:
        number: The position among the loads of all modules.
        run: An object that each import and reload of the module replaces.
        source: The content of the file, or None if the module's code has raised an exception.
    """

    number: int
    run: object
    source: bytes | None


_loads: dict[tuple[str, str], list[Load]] = {}  # The key is a module's name and file.
_numbers = count(1)


def install() -> None:
    """Note the user's modules that are already imported, and all that are imported from now on."""
    for name, module in list(sys.modules.items()):
        if type(module) is ModuleType and _may_be_users(name, [vars(module).get("__file__")]):
            loads_of(module)
    if PathFinder in sys.meta_path:
        sys.meta_path.insert(sys.meta_path.index(PathFinder), NotingFinder)


def loads_of(module: ModuleType) -> list[Load]:
    """Return the loads of a module from the oldest to the newest, or [] if it has no source file."""
    file = vars(module).get("__file__")
    if not isinstance(file, str) or not file.endswith(".py"):
        return []
    loads = _loads.setdefault((module.__name__, file), [])
    run = _identify_run(module)
    if not loads or run is None or loads[-1].run is not run:
        with suppress(OSError), open(file, "rb") as stream:
            loads.append(Load(next(_numbers) if loads else 0, run, stream.read()))
    return loads


def count_edits() -> int:
    """Return how often this process has loaded a module again with another source."""
    return sum(
        before.source != after.source
        for loads in list(_loads.values())
        for before, after in pairwise(loads)
    )


def _identify_run(module: ModuleType) -> object:
    """Return the `Load.run` of a module. It is None for a script that IPython's `%run` has run."""
    return vars(module).get("__spec__") or vars(module).get("__loader__")


def _may_be_users(name: str, paths: Sequence[object]) -> bool:
    """Return whether the module `name` in `paths` is not Python's, capray's or an installed one."""
    top = name.partition(".")[0]
    if top == "capray" or top in sys.stdlib_module_names:
        return False
    return all(INSTALLED.isdisjoint(str(path).split(os.sep)) for path in paths)


class NotingFinder:
    """Python's usual finder, except that a user's source file gets a `NotingLoader`."""

    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if not _may_be_users(name, path or ()):
            return None
        spec = PathFinder.find_spec(name, path, target)
        if spec and type(spec.loader) is SourceFileLoader and _may_be_users(name, [spec.origin]):
            spec.loader = NotingLoader(name, spec.loader.path)
        return spec


class NotingLoader(SourceFileLoader):
    """Python's usual loader, which also notes the source that it runs."""

    def exec_module(self, module: ModuleType) -> None:
        loads = _loads.setdefault((self.name, self.path), [])
        run, source = _identify_run(module), self.get_data(self.path)
        loads.append(Load(next(_numbers), run, source))
        try:
            super().exec_module(module)
        except BaseException:
            loads.append(Load(next(_numbers), run, None))
            raise
        loads.append(Load(next(_numbers), run, source))

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the module's code. Python would miss an edit in the second of its cached bytecode."""
        with suppress(OSError):
            edited, cached = os.path.getmtime(self.path), cache_from_source(self.path)
            # The browser engine has bytecode beside empty sources, which Python does not compare.
            if int(edited) <= os.path.getmtime(cached) <= edited and self._has_timestamp(cached):
                return self.source_to_code(self.get_data(self.path), self.path)
        return super().get_code(fullname)

    def _has_timestamp(self, bytecode_file: str) -> bool:
        """Return whether Python validates a bytecode file by the time of its source (PEP 552)."""
        return self.get_data(bytecode_file)[4:8] == bytes(4)
