"""Let a worker that sees the driver's files import the user's modules as the driver has them.

`pickle_by_value.py` sends a snapshot of each module that a definition needs. If the worker finds the
same source at the same path, it imports the module, and the definition travels by name.

An import alone would lose what a script has assigned since, as in `mydb.FANOUT = 3`. A snapshot
therefore also has a fingerprint of each variable of the module and of its classes, and the worker
takes the driver's value wherever its own fingerprint differs. It keeps its other values, because a
copy of a marker such as `MISSING = object()` would not be the one in a function's default argument.
"""

import copyreg
import hashlib
import pickle
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import reduce
from importlib import import_module
from io import BytesIO
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from capray.common.import_guard import add_import_folder
from capray.common.module_loads import loads_of
from capray.scenario.scenario import Scenario
from capray.user_files.module_files import follow_imports
from capray.user_files.module_origins import locate_module

type Variable = tuple[str, ...]  # The module, the classes around the variable, and its name.


class ModuleSnapshot(NamedTuple):
    """One of the user's modules in the driver.

    Attributes:
        folder: The entry of the import path under which the module lies.
        source: The hash of the source that the driver has run, or b"" if it has not imported it.
    """

    name: str
    file: Path
    folder: Path
    source: bytes
    fingerprints: dict[Variable, bytes]


def take_snapshots(names: Iterable[str]) -> list[ModuleSnapshot]:
    """Describe the modules `names` and the user's modules that they import, also inside functions.

    A module that is still loading is left out, because it would run its sweep again in each worker.
    """
    snapshots = []
    for key, file in follow_imports(names).files.items():
        name = key.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        folder = file.parents[key.count("/")]
        if (module := sys.modules.get(name)) is None:
            snapshots.append(ModuleSnapshot(name, file, folder, b"", {}))
        elif not getattr(module.__spec__, "_initializing", False):
            fingerprints = {it: _fingerprint(value) for it, value in list_variables(name)}
            snapshots.append(ModuleSnapshot(name, file, folder, _hash_source(module), fingerprints))
    return snapshots


def import_same_modules(snapshots: list[ModuleSnapshot]) -> bool:
    """Import the driver's modules, and return whether this process has found the same sources."""
    if not all(snapshot.file.is_file() for snapshot in snapshots):
        return False
    for snapshot in snapshots:
        add_import_folder(snapshot.folder)
    for name, file, *_ in snapshots:  # No code may run if another file has the module's name.
        origin = locate_module(name)
        if not (origin and origin.file and Path(origin.file).resolve() == file):
            return False
    try:
        return all(
            _hash_source(import_module(it.name)) == it.source for it in snapshots if it.source
        )
    except Exception, SystemExit:  # noqa: BLE001 (The module may need the driver's arguments.)
        return False


def restore_assignments(snapshots: list[ModuleSnapshot], values: Mapping[Variable, Any]) -> bool:
    """Give each variable that differs from its snapshot the driver's value from `values`.

    Returns False, and changes nothing, if `values` lacks such a variable.
    """
    changed = []
    for snapshot in (it for it in snapshots if it.source):
        own = {it: _fingerprint(value) for it, value in list_variables(snapshot.name)}
        changed += [it for it, _ in snapshot.fingerprints.items() - own.items()]
    if not values.keys() >= set(changed):
        return False
    for variable in changed:
        module, *classes, name = variable
        with suppress(AttributeError):  # A class may protect an attribute, as an Enum does.
            setattr(reduce(getattr, classes, sys.modules[module]), name, values[variable])
    return True


def list_variables(module: str) -> Iterator[tuple[Variable, Any]]:
    """Yield the variables of a loaded module, and those of the classes that it defines."""
    pending: list[tuple[Variable, object]] = [((module,), sys.modules[module])]
    while pending:
        place, owner = pending.pop()
        for name, value in list(vars(owner).items()):
            is_accessor = hasattr(type(value), "__get__") and not isinstance(value, FunctionType)
            if name.startswith("__") or is_accessor or isinstance(value, ModuleType):
                continue
            variable = (*place, name)
            yield variable, value
            if (
                isinstance(value, type)
                and (value.__module__, *value.__qualname__.split(".")) == variable
            ):
                pending.append((variable, value))


def _hash_source(module: ModuleType) -> bytes:
    loads = loads_of(module)
    return hashlib.sha256((loads and loads[-1].source) or b"").digest()


def _fingerprint(value: Any) -> bytes:
    """Return a hash that changes with a value. Equal values may rarely have different hashes too."""
    pickler = pickle.Pickler(written := BytesIO())
    # A scenario usually takes its policy along, whose module may be the one that is being described.
    pickler.dispatch_table = {**copyreg.dispatch_table, Scenario: Scenario.__reduce__}
    try:
        pickler.dump(value)
        content = written.getvalue()
    except Exception:  # noqa: BLE001 (A user's class can raise anything while it is pickled.)
        kind = value if isinstance(value, type | FunctionType) else type(value)
        code = value.__code__.co_code if isinstance(value, FunctionType) else b""
        content = f"{kind.__module__}:{kind.__qualname__}".encode() + code
    return hashlib.sha256(content).digest()
