"""Send a user's own classes and functions to workers, so that each worker has one copy of each.

With two copies of a class, every `is`, `==` and `isinstance` between them would be false. A worker
gets a second copy if it receives a class by value and also imports the class's module, as a cached
function or an import inside a handler makes it do. Whatever a worker can import therefore travels by
name: capray's own code, installed packages, the modules that a cluster has received as files
(`sent_files.py`), and those that the worker finds on the driver's disk (`module_snapshots.py`).

The rest is pickled by value, such as a policy in a notebook or a script. If that includes classes of
a module, the worker gets a stand-in for the module, which has only what was sent.

Importing this module changes how every `Scenario` is pickled, so that its policy and its custom
faults go along.
"""

import copyreg
import pickle
import secrets
import sys
from annotationlib import Format, get_annotations
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import cache, lru_cache, partial
from io import BytesIO
from threading import RLock
from types import FunctionType, ModuleType
from typing import Any, Final, NamedTuple, TypeAliasType, get_type_hints
from weakref import WeakKeyDictionary, WeakValueDictionary

import msgspec

from capray.common.module_loads import count_edits
from capray.errors import InputError, print_note
from capray.ray_actors.cluster.module_snapshots import (
    ModuleSnapshot,
    Variable,
    import_same_modules,
    list_variables,
    restore_assignments,
    take_snapshots,
)
from capray.replica.user_modules import MAIN
from capray.scenario.fault_kinds import KINDS, RECEIVED, kind_named, load_user_fault_kind
from capray.scenario.scenario import VALIDATED, Scenario
from capray.user_files.module_files import is_user_module, loaded_user_modules
from capray.user_files.sent_files import Delivery, current_delivery

STRUCT: Final = type(msgspec.Struct)
FIELD: Final = {  # Maps each argument of `msgspec.field` to its attribute in a FieldInfo.
    "name": "encode_name",
    "default": "default",
    "default_factory": "default_factory",
}
CACHED_FUNCTION: Final = type(cache(print))
THIS_PROCESS: Final = secrets.token_hex(8)
# Each job takes the values of its modules' variables along, unless they are larger than this.
MOST_VALUE_BYTES: Final = 100_000
_pickles_by_definition: dict[Any, bytes] = {}
_pickling = RLock()  # The threads of a process pool pickle too, and cloudpickle's state is global.
_delivery = Delivery()  # What the workers had when those pickles were made.
_noted_obstacles: set[str] = set()
_versions: dict[object, object] = {}  # Each definition's latest pickle, and each file's content.
_changes = 0  # How often an entry of `_versions` has been replaced.
_imported_modules: set[str] = set()  # In a worker, the modules whose definitions came by name.
# cloudpickle restores a class only once in a process. These two tables do the same for structs.
_struct_ids: WeakKeyDictionary[type, str] = WeakKeyDictionary()
_structs: WeakValueDictionary[str, type] = WeakValueDictionary()

type Values = dict[Variable, Any]
type Members = dict[str, dict[str, Any]]  # Classes and functions, by their modules and names.


def pickle_user_definition(one: Any) -> bytes:
    """Pickle a user's class or function. Return empty bytes if any process can import it.

    Raises InputError if the class or function refers to something that cannot be pickled.
    """
    with _pickling:
        if (pickled := _pickles_by_definition.get(one)) is None:
            own = is_user_module(sys.modules.get(one.__module__))
            if own:
                discard_outdated_pickles()
            pickled = _pickles_by_definition[one] = _pickle_both_ways(one) if own else b""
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


class _Parcel(NamedTuple):
    """A definition in two forms. Unpickling a parcel gives the definition.

    Each form is what `_dump_with_members` returns.

    Attributes:
        snapshots: The user's modules that the first form needs.
        by_name: The form that names those modules, and has the values of their variables.
        by_value: The form with their code, or the reason why that cannot be pickled.
    """

    sender: str
    snapshots: list[ModuleSnapshot]
    by_name: bytes
    by_value: bytes | str

    def __reduce__(self) -> tuple[Any, ...]:
        return _open_parcel, tuple(self)


def _open_parcel(
    sender: str, snapshots: list[ModuleSnapshot], by_name: bytes, by_value: bytes | str
) -> Any:
    if sender == THIS_PROCESS:  # The sender's own modules must stay as they are.
        return _load_form(by_name or by_value)[0]
    if by_name and import_same_modules(snapshots):
        definition, values, members = _load_form(by_name)
        if restore_assignments(snapshots, values):
            _imported_modules.update(snapshot.name for snapshot in snapshots)
            _publish_members(members)
            return definition
    definition, _, members = _load_form(by_value)
    _publish_members(members)
    return definition


def _load_form(form: bytes | str) -> tuple[Any, Values, Members]:
    if isinstance(form, str):
        raise InputError(form)
    stream = pickle.Unpickler(BytesIO(form))
    definition, values = stream.load()
    return definition, values, stream.load()


def _publish_members(members_by_module: Members) -> None:
    """Make the classes that have come by value the ones that an import of their module finds."""
    # A worker may look a policy up by its name, for example in a changed copy of a scenario.
    vars(sys.modules[MAIN]).update(members_by_module.pop(MAIN))
    for name, members in members_by_module.items():
        if name in _imported_modules:
            raise InputError(
                f"A worker can import {name}, but not all the code that uses it, so it would get "
                "two copies of that module's classes. Use --engine local instead."
            )
        if not isinstance(sys.modules.get(name), _StandIn):
            sys.modules[name] = _StandIn(name)
        vars(sys.modules[name]).update(members)


class _StandIn(ModuleType):
    """A module whose classes have come by value, and which must thus not be imported as well."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # Python and libraries probe every module for such names.
            raise AttributeError(name)
        raise InputError(
            f"This worker has the classes of {self.__name__} without its file, so it lacks "
            f"{self.__name__}.{name}. Import that name at the top of your file, or use --engine local."
        )


def _pickle_both_ways(definition: Any) -> bytes:
    """Pickle a definition by value, and also by name for the workers that see the driver's files."""
    by_value: bytes | str
    loaded = loaded_user_modules()
    try:
        pickler = _new_pickler(_delivery.modules, loaded)
        by_value = _dump_with_members(pickler, definition, {})
        _note_modules_sent_by_value(pickler.modules_seen & pickler.by_value.keys())
    except InputError as error:
        by_value = str(error)
    # On a cluster that has received the user's files, the workers import those instead.
    snapshots = [] if _delivery.modules else _snapshot_needed_modules(definition)
    if not snapshots:
        if isinstance(by_value, str):
            raise InputError(by_value)
        return pickle.dumps(_Parcel(THIS_PROCESS, [], b"", by_value))
    importable = {snapshot.name for snapshot in snapshots}
    values: Values = {}
    for snapshot in (it for it in snapshots if it.source):
        _note_version((snapshot.name,), snapshot)
        for variable, value in list_variables(snapshot.name):
            with suppress(Exception):  # A worker that needs this value takes the other form.
                probe = _new_pickler(importable, loaded)
                probe.dump(value)
                if probe.written.tell() <= MOST_VALUE_BYTES:
                    values[variable] = value
    by_name = _dump_with_members(_new_pickler(importable, loaded), definition, values)
    return pickle.dumps(_Parcel(THIS_PROCESS, snapshots, by_name, by_value))


def _snapshot_needed_modules(definition: Any) -> list[ModuleSnapshot]:
    """Describe the user's modules that a definition, or the script's code behind it, refers to."""
    loaded = loaded_user_modules()
    pickler = _new_pickler(loaded, loaded)
    _dump_definition(pickler, definition, {})
    return take_snapshots(pickler.modules_seen & loaded.keys())


def _dump_with_members(pickler: Any, definition: Any, values: Values) -> bytes:
    """Pickle a definition with `values`, and then the names of the parts that went by value."""
    _dump_definition(pickler, definition, values)

    def list_pickled(module: str) -> dict[str, Any]:
        return {
            name: it for name, it in vars(sys.modules[module]).items() if id(it) in pickler.seen
        }

    members = {MAIN: {name: it for name, it in list_pickled(MAIN).items() if isinstance(it, type)}}
    for module in pickler.modules_seen & pickler.by_value.keys():
        seen = list_pickled(module)
        has_class = any(isinstance(it, type) and it.__module__ == module for it in seen.values())
        # A worker may load a built-in script itself, whose private name no import uses.
        if has_class and not module.startswith("_capray"):
            members[module] = seen
    pickler.dump(members)
    return bytes(pickler.written.getvalue())


def _dump_definition(pickler: Any, definition: Any, values: Values) -> None:
    try:
        pickler.dump((definition, values))
    except (pickle.PicklingError, TypeError, AttributeError) as error:
        name = f"{definition.__module__}:{definition.__qualname__}"
        raise InputError(
            f"{name!r} cannot go to another process ({error}). Use --engine local instead."
        ) from None


def _new_pickler(importable: Collection[str], loaded: Mapping[str, ModuleType]) -> Any:
    """Return a pickler that sends `__main__` and the modules `loaded` by value, except `importable`."""
    return _pickler_class()(importable, loaded)


def _note_modules_sent_by_value(modules: set[str]) -> None:
    if modules and _delivery.obstacle and _delivery.obstacle not in _noted_obstacles:
        _noted_obstacles.add(_delivery.obstacle)
        print_note(
            f"The workers get the classes and functions of {min(modules)} without its files, because "
            f"{_delivery.obstacle}"
        )


def _can_workers_import(kind: Any, name: str, importable: Collection[str]) -> bool:
    """Return whether a worker finds a class, a function or a type alias in its module under the dotted `name`."""
    found = sys.modules.get(kind.__module__)
    if kind.__module__ not in importable:
        return not is_user_module(found)
    for part in name.split("."):
        found = getattr(found, part, None)
    return found is kind


@cache
def _pickler_class() -> Any:
    """Return a subclass of Ray's pickler that also handles msgspec structs and cached functions."""
    from ray import cloudpickle

    class Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]
        def __init__(self, importable: Collection[str], loaded: Mapping[str, ModuleType]) -> None:
            self.written = BytesIO()
            super().__init__(self.written)
            self.importable = importable
            self.by_value = {name: loaded[name] for name in loaded if name not in importable}
            self.seen: set[int] = set()  # The ids of the pickled classes and functions.
            self.modules_seen: set[str] = set()

        def dump(self, obj: Any) -> None:
            # The registration is global, so it must not outlast this call and change the user's own
            # pickles.
            for module in self.by_value.values():
                cloudpickle.register_pickle_by_value(module)
            try:
                super().dump(obj)
            finally:
                for module in self.by_value.values():
                    cloudpickle.unregister_pickle_by_value(module)

        def must_copy(self, obj: Any, name: str) -> bool:
            return not _can_workers_import(obj, name, self.importable)

        def reducer_override(self, obj: Any) -> Any:
            if isinstance(obj, (type, FunctionType, CACHED_FUNCTION)):
                self.seen.add(id(obj))
                self.modules_seen.add(obj.__module__)
            if isinstance(obj, Scenario):  # Its policy may be the definition that is being pickled.
                return obj.__reduce__()
            if isinstance(obj, ModuleType):
                self.modules_seen.add(obj.__name__)
            if isinstance(obj, CACHED_FUNCTION) and self.must_copy(obj, obj.__qualname__):
                return _restore_cached_function, (obj.__wrapped__, obj.cache_parameters())
            if isinstance(obj, STRUCT) and self.must_copy(obj, obj.__qualname__):
                return _reduce_struct_class(obj)
            if isinstance(obj, TypeAliasType) and self.must_copy(obj, obj.__name__):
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


def _restore_cached_function(function: Any, parameters: dict[str, Any]) -> Any:
    return lru_cache(**parameters)(function)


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
    identity = _struct_ids.setdefault(struct, secrets.token_hex(8))
    _structs[identity] = struct
    made = (identity, struct.__name__, fields, struct.__bases__, struct.__module__, first, options)
    return _restore_struct_class, made, rest, None, None, _set_class_attributes


def _restore_struct_class(
    identity: str,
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
    struct = msgspec.defstruct(
        name, definitions, bases=bases, module=module, namespace=namespace, **options
    )
    return _structs.setdefault(identity, struct)


def _set_class_attributes(struct: type, rest: dict[str, Any]) -> None:
    for name, value in rest.items():
        setattr(struct, name, value)
