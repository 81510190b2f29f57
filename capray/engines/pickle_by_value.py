"""Classes of the user's own, as bytes that any process understands.

A policy that stands in a notebook's cell, or beside a study, is found by its name in that process
alone. So where a scenario goes to another process, such a class goes with it, and all of the user's
code that it needs.

Decides: which classes travel so: those that are neither capray's nor installed.
May not know: what a class is for, Ray's actors and tasks.
"""

from __future__ import annotations

import copyreg
import pickle
import sys
import sysconfig
from functools import cache, lru_cache, partial
from inspect import get_annotations
from io import BytesIO
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any, Final, get_type_hints

import msgspec

from capray.errors import InputError
from capray.scenario.fault_kinds import KINDS
from capray.scenario.faults import RECEIVED, load_user_fault_kind
from capray.scenario.scenario import Scenario

INSTALLED: Final = {"site-packages", "dist-packages"}  # folders' names
PYTHON: Final = Path(sysconfig.get_path("stdlib")).resolve()
STRUCT: Final = type(msgspec.Struct)
FIELD: Final = {  # what msgspec.field takes -> where a FieldInfo has it
    "name": "encode_name",
    "default": "default",
    "default_factory": "default_factory",
}
_packed: dict[Any, bytes] = {}


def is_user_module(module: ModuleType | None) -> bool:
    """Whether a module is the user's: a notebook, a script, a file that is not installed."""
    if module is None or module.__name__ == "__main__":
        return True
    file = getattr(module, "__file__", None)
    if not isinstance(file, str) or module.__name__.partition(".")[0] == "capray":
        return False
    path = Path(file).resolve()
    return not INSTALLED.intersection(path.parts) and PYTHON not in path.parents


def pack(one: Any) -> bytes:
    """A class or a function as bytes; empty for one that every process finds by its name. Raises
    InputError where it holds what cannot travel."""
    if one not in _packed:
        own = is_user_module(sys.modules.get(one.__module__))
        _packed[one] = _by_value(one) if own else b""
    return _packed[one]


@lru_cache(maxsize=64)
def unpack(data: bytes) -> Any:
    """What `pack` made these bytes of."""
    one = pickle.loads(data)
    _packed[one] = data  # from here it travels on as it came
    return one


class PortableFunction:
    """A function of the user's own, which goes to other processes as bytes."""

    def __init__(self, function: Any) -> None:
        self.function = function

    def __call__(self, *given: Any) -> Any:
        return self.function(*given)

    def __reduce__(self) -> tuple[Any, ...]:
        return unpack, (pack(self.function),)


def make_portable(function: Any) -> Any:
    """A function in a form that every process understands."""
    own = function is not None and is_user_module(sys.modules.get(function.__module__))
    return PortableFunction(function) if own else function


def _sent(scenario: Scenario) -> tuple[Any, ...]:
    """How pickle makes a scenario anew: its fields, its policy, and faults of the user's own."""
    kinds = {fault.kind for fault in scenario.faults} - KINDS.keys()
    faults = {kind: pack(load_user_fault_kind(kind)) for kind in kinds}
    return _received, (msgspec.structs.asdict(scenario), pack(scenario.policy_class), faults)


def _received(fields: dict[str, Any], policy: bytes, faults: dict[str, bytes]) -> Scenario:
    scenario = Scenario(**fields)
    if policy:
        scenario.__dict__["policy_class"] = unpack(policy)
    for kind, data in faults.items():
        if data:
            RECEIVED[kind] = unpack(data)
    return scenario


copyreg.pickle(Scenario, _sent)  # from now on


def _by_value(one: Any) -> bytes:
    from ray import cloudpickle

    own = {
        module.__name__: module for module in list(sys.modules.values()) if is_user_module(module)
    }
    own.pop("__main__", None)  # goes by value anyhow
    for module in own.values():
        cloudpickle.register_pickle_by_value(module)
    try:
        written = BytesIO()
        _pickler()(written).dump(one)
    except (pickle.PicklingError, TypeError, AttributeError) as error:
        said = f"{one.__module__}:{one.__qualname__}"
        raise InputError(
            f"{said!r} cannot go to another process ({error}); --engine local needs none"
        ) from None
    finally:
        for module in own.values():
            cloudpickle.unregister_pickle_by_value(module)
    return written.getvalue()


@cache
def _pickler() -> Any:
    """Ray's pickler, which also takes apart what msgspec adds: structs would lose their fields."""
    from ray import cloudpickle

    class Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]
        def reducer_override(self, one: Any) -> Any:
            if isinstance(one, STRUCT) and is_user_module(sys.modules.get(one.__module__)):
                return _parts(one)
            if isinstance(one, msgspec.Meta):
                given = {name: getattr(one, name) for name in dir(one) if name[0] != "_"}
                return partial(msgspec.Meta, **given), ()
            return super().reducer_override(one)

    return Pickler


def _parts(struct: Any) -> tuple[Any, ...]:
    """How pickle makes a struct's class anew: its fields first, then what hangs on it, which may
    name the class itself."""
    inherited = {
        name for base in struct.__bases__ for name in getattr(base, "__struct_fields__", ())
    }
    kinds = get_type_hints(struct, include_extras=True)
    own = get_annotations(struct)
    fields = [
        (
            (field.name, kinds[field.name]),
            {name: getattr(field, of) for name, of in FIELD.items()},
        )
        for field in msgspec.structs.fields(struct)
        if field.name in own or field.name not in inherited
    ]
    config = struct.__struct_config__
    options = {name: getattr(config, name) for name in dir(config) if name[0] != "_"}
    options["kw_only"] = any(one[0] not in struct.__match_args__ for one, _ in fields)
    rest = {
        name: value
        for name, value in struct.__dict__.items()
        if name not in struct.__struct_fields__
        and (name[:2] != "__" or isinstance(value, FunctionType))
    }
    first = {name: rest.pop(name) for name in ("__post_init__",) if name in rest}
    made = (struct.__name__, fields, struct.__bases__, struct.__module__, first, options)
    return _make, made, rest, None, None, _add


def _make(
    name: str,
    fields: Any,
    bases: tuple[type, ...],
    module: str,
    namespace: dict[str, Any],
    options: dict[str, Any],
) -> type:
    given = [(*one, msgspec.field(**how)) for one, how in fields]
    return msgspec.defstruct(
        name, given, bases=bases, module=module, namespace=namespace, **options
    )


def _add(struct: type, rest: dict[str, Any]) -> None:
    for name, value in rest.items():
        setattr(struct, name, value)
