"""Send a user's own classes and functions to workers that cannot import them.

Pickle refers to a class by its module and name, which fails for a policy that is defined in a
notebook or in a script. This module pickles such code by value, together with all the user's code
that it needs. capray's own code, installed packages and the modules that a cluster has received as
files (`sent_files.py`) travel by name. Importing the module changes how every `Scenario` is
pickled, so that its policy and its custom faults go along.
"""

import copyreg
import pickle
import sys
from annotationlib import Format, get_annotations
from collections.abc import Mapping
from functools import cache, lru_cache, partial
from io import BytesIO
from threading import RLock
from types import FunctionType
from typing import Any, Final, TypeAliasType, get_type_hints

import msgspec

from capray.common.module_loads import count_edits
from capray.errors import InputError, print_note
from capray.scenario.fault_kinds import KINDS, RECEIVED, kind_named, load_user_fault_kind
from capray.scenario.scenario import VALIDATED, Scenario
from capray.user_files.module_files import is_user_module
from capray.user_files.sent_files import Delivery, current_delivery

STRUCT: Final = type(msgspec.Struct)
FIELD: Final = {  # Maps each argument of `msgspec.field` to its attribute in a FieldInfo.
    "name": "encode_name",
    "default": "default",
    "default_factory": "default_factory",
}
_pickles_by_definition: dict[Any, bytes] = {}
_pickling = RLock()  # The threads of a process pool pickle too, and cloudpickle's state is global.
_delivery = Delivery()  # What the workers had when those pickles were made.
_noted_obstacles: set[str] = set()
_versions: dict[object, object] = {}  # Each definition's latest pickle, and each file's content.
_changes = 0  # How often an entry of `_versions` has been replaced.


def pickle_user_definition(one: Any) -> bytes:
    """Pickle a user's class or function. Return empty bytes if any process can import it.

    Raises InputError if the class or function refers to something that cannot be pickled.
    """
    with _pickling:
        if (pickled := _pickles_by_definition.get(one)) is None:
            own = is_user_module(sys.modules.get(one.__module__))
            if own:
                discard_outdated_pickles()
            pickled = _pickles_by_definition[one] = _pickle_by_value(one) if own else b""
            _note_version(one, pickled)
        return pickled


def discard_pickles() -> None:
    """Forget the cached pickles, because the user may have redefined a name that they contain."""
    _pickles_by_definition.clear()


def note_file_contents(contents: Mapping[str, object]) -> None:
    """Remember the content of each of the user's files, so that `user_code_edition` sees edits.

    `contents` is indexed by file name. Watching imports would not do, because a worker may load a
    file that this process never loads.
    """
    for name, content in contents.items():
        _note_version(name, content)


def _note_version(key: object, version: object) -> None:
    global _changes
    _changes += _versions.get(key, version) != version
    _versions[key] = version


def user_code_edition() -> int:
    """Return a version number of the user's code, which grows whenever that code changes.

    A worker that was started under a lower number may still hold outdated code.
    """
    return _changes + count_edits()


def discard_outdated_pickles() -> None:
    """Forget the cached pickles if the modules that the workers can import have changed."""
    global _delivery
    delivery = current_delivery()
    if delivery != _delivery:
        discard_pickles()
    _delivery = delivery


@lru_cache(maxsize=64)
def unpickle_user_definition(data: bytes) -> Any:
    """Restore the class or function that `pickle_user_definition` turned into `data`."""
    definition = pickle.loads(data)
    _pickles_by_definition[definition] = (
        data  # If this process forwards the object, it reuses the same bytes.
    )
    return definition


class PortableFunction:
    """A wrapper that makes pickle send a user's function by value."""

    def __init__(self, function: Any) -> None:
        self.function = function

    def __call__(self, *args: Any) -> Any:
        return self.function(*args)

    def __reduce__(self) -> tuple[Any, ...]:
        return unpickle_user_definition, (pickle_user_definition(self.function),)


def wrap_user_function_for_pickling(function: Any) -> Any:
    """Wrap `function` in a `PortableFunction` if it is the user's own, or return it as is."""
    is_users = function is not None and is_user_module(sys.modules.get(function.__module__))
    return PortableFunction(function) if is_users else function


def _reduce_scenario(scenario: Scenario) -> tuple[Any, ...]:
    """Return the recipe with which pickle rebuilds `scenario` in another process.

    The recipe holds the scenario's fields, and the pickled classes of a user's own policy and
    faults.
    """
    kinds = {fault.kind for fault in scenario.faults} - KINDS.keys()
    faults = {kind: pickle_user_definition(load_user_fault_kind(kind)) for kind in kinds}
    fields, is_validated = msgspec.structs.asdict(scenario), VALIDATED in vars(scenario)
    return _restore_scenario, (
        fields,
        pickle_user_definition(scenario.policy_class),
        faults,
        is_validated,
    )


def _restore_scenario(
    fields: dict[str, Any], policy: bytes, faults: dict[str, bytes], is_validated: bool = False
) -> Scenario:
    scenario = Scenario(**fields)
    if is_validated:  # Another validation would import the policy's file, which may not be here.
        vars(scenario)[VALIDATED] = True
    if policy:
        scenario.__dict__["policy_class"] = unpickle_user_definition(policy)
    for kind, data in faults.items():
        # In the driver, an entry would hide the class of a reloaded module.
        if data and kind_named(kind) is not unpickle_user_definition(data):
            RECEIVED[kind] = unpickle_user_definition(data)
    return scenario


copyreg.pickle(Scenario, _reduce_scenario)


def _pickle_by_value(definition: Any) -> bytes:
    from ray import cloudpickle

    user_modules = {
        module.__name__: module
        for module in list(sys.modules.values())
        if module is not None
        and module.__name__ not in _delivery.modules
        and is_user_module(module)
    }
    user_modules.pop("__main__", None)  # cloudpickle always pickles `__main__` by value.
    # The registration is global, so it must not outlast this call and change the user's own
    # pickles.
    for module in user_modules.values():
        cloudpickle.register_pickle_by_value(module)
    try:
        written = BytesIO()
        pickler = _struct_pickler_class()(written)
        pickler.modules_seen = set()
        pickler.dump(definition)
    except (pickle.PicklingError, TypeError, AttributeError) as error:
        name = f"{definition.__module__}:{definition.__qualname__}"
        raise InputError(
            f"{name!r} cannot go to another process ({error}). Use --engine local instead."
        ) from None
    finally:
        for module in user_modules.values():
            cloudpickle.unregister_pickle_by_value(module)
    _note_modules_sent_by_value(pickler.modules_seen & user_modules.keys())
    return written.getvalue()


def _note_modules_sent_by_value(modules: set[str]) -> None:
    if modules and _delivery.obstacle and _delivery.obstacle not in _noted_obstacles:
        _noted_obstacles.add(_delivery.obstacle)
        print_note(
            f"The workers get the classes and functions of {min(modules)} without its files, because "
            f"{_delivery.obstacle}"
        )


def _can_workers_import(kind: Any, name: str) -> bool:
    """Return whether a worker finds a class or a type alias in its module under the dotted `name`."""
    found = sys.modules.get(kind.__module__)
    if kind.__module__ not in _delivery.modules:
        return not is_user_module(found)
    for part in name.split("."):
        found = getattr(found, part, None)
    return found is kind


@cache
def _struct_pickler_class() -> Any:
    """Return a subclass of Ray's pickler that preserves the fields of msgspec struct classes."""
    from ray import cloudpickle

    class Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]
        modules_seen: set[str]  # The modules of the classes and functions that were pickled.

        def reducer_override(self, obj: Any) -> Any:
            if isinstance(obj, (type, FunctionType)):
                self.modules_seen.add(obj.__module__)
            if isinstance(obj, STRUCT) and not _can_workers_import(obj, obj.__qualname__):
                return _reduce_struct_class(obj)
            if isinstance(obj, TypeAliasType) and not _can_workers_import(obj, obj.__name__):
                make = partial(TypeAliasType, type_params=obj.__type_params__)
                return make, (obj.__name__, obj.__value__)
            if isinstance(obj, msgspec.Meta):
                constraints = {name: getattr(obj, name) for name in dir(obj) if name[0] != "_"}
                return partial(msgspec.Meta, **constraints), ()
            if isinstance(obj, FunctionType):
                try:
                    get_annotations(obj)  # cloudpickle evaluates them.
                except NameError:  # A type is imported only for a type checker.
                    obj.__annotations__ = get_annotations(obj, format=Format.STRING)
            return super().reducer_override(obj)

    return Pickler


def _reduce_struct_class(struct: Any) -> tuple[Any, ...]:
    """Return the recipe with which pickle rebuilds a msgspec struct class in another process.

    The fields are restored first and the other attributes afterwards, because those attributes may
    refer to the class itself.
    """
    inherited = {
        name for base in struct.__bases__ for name in getattr(base, "__struct_fields__", ())
    }
    kinds = get_type_hints(struct, include_extras=True)
    own = get_annotations(struct)
    fields = [
        (
            (field.name, kinds[field.name]),
            {name: getattr(field, attribute) for name, attribute in FIELD.items()},
        )
        for field in msgspec.structs.fields(struct)
        if field.name in own or field.name not in inherited
    ]
    config = struct.__struct_config__
    options = {name: getattr(config, name) for name in dir(config) if name[0] != "_"}
    options["kw_only"] = any(
        declaration[0] not in struct.__match_args__ for declaration, _ in fields
    )
    rest = {
        name: value
        for name, value in struct.__dict__.items()
        if name not in struct.__struct_fields__
        and (name[:2] != "__" or isinstance(value, FunctionType))
    }
    first = {name: rest.pop(name) for name in ("__post_init__",) if name in rest}
    made = (struct.__name__, fields, struct.__bases__, struct.__module__, first, options)
    return _restore_struct_class, made, rest, None, None, _set_class_attributes


def _restore_struct_class(
    name: str,
    fields: Any,
    bases: tuple[type, ...],
    module: str,
    namespace: dict[str, Any],
    options: dict[str, Any],
) -> type:
    definitions = [
        (*declaration, msgspec.field(**field_options)) for declaration, field_options in fields
    ]
    return msgspec.defstruct(
        name, definitions, bases=bases, module=module, namespace=namespace, **options
    )


def _set_class_attributes(struct: type, rest: dict[str, Any]) -> None:
    for name, value in rest.items():
        setattr(struct, name, value)
