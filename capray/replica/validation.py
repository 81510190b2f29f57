"""Check a policy's class for common mistakes before a trial runs.

`check` inspects the declared messages, the defaults of the settings, and the source of a user's
class. Each error is one line that names the policy, the place and the value. A message that is
missing from `MESSAGES` can only be detected when it is sent, so the sending node calls
`require_declared_message` on every engine.
"""

import ast
from collections.abc import Callable, Iterator
from difflib import get_close_matches
from functools import cache
from inspect import getattr_static, getsource, isfunction
from textwrap import dedent
from typing import Annotated, Any, Literal, Union, get_args, get_origin

import msgspec

from capray.common.deferred_annotations import expanded_fields, parameters_of
from capray.errors import NOT_ACCEPTED, InputError, extract_violated_bound, warn_input
from capray.replica.messages import Message, Notice, Settings
from capray.replica.replica import Replica

# These methods are called on the class, before any replica exists.
OF_SETTINGS = (
    "placement",
    "placement_after",
    "needs",
    "user_timeout_us",
    "deletes",
    "keeps_logs",
    "answers",
    "levels",
    "write_only_levels",
)
# These expressions never produce a callable value.
DATA = (ast.Constant, ast.Dict, ast.List, ast.Set, ast.Tuple, ast.DictComp, ast.ListComp)
CHANGEABLE: dict[type, str] = {
    msgspec.inspect.ListType: "list",
    msgspec.inspect.DictType: "dict",
    msgspec.inspect.TypedDictType: "dict",
    msgspec.inspect.SetType: "set",
    msgspec.inspect.ByteArrayType: "bytearray",
}


def describe_accepted_values(kind: Any) -> str:
    """Describe the values that a setting of type `kind` accepts, for an error message."""
    choices = get_args(kind)
    if get_origin(kind) is tuple:
        return "whole numbers such as 1,2,3, or none"
    if get_origin(kind) is Literal:
        return "one of " + ", ".join(map(str, choices))
    if type(None) in choices:
        return describe_accepted_values(choices[0]) + ", or none"
    if any(get_origin(choice) is tuple for choice in choices):
        return "a list such as 3,2 or a whole number"
    return {int: "a whole number", float: "a number", bool: "true or false"}.get(kind, "text")


def require_declared_message(policy: str, messages: tuple[type[Message], ...], what: type) -> None:
    """Raise InputError if the message class `what` is missing from a policy's `MESSAGES`."""
    if what not in messages:
        known = ", ".join(each.__name__ for each in messages) or "nothing"
        raise InputError(
            f"policy: {policy} sends {what.__qualname__}, which {NOT_ACCEPTED}; add the class to "
            f"MESSAGES, which now lists {known}"
        )


@cache
def takes_connection_name(policy: Any, handler: str) -> bool:
    """Return whether a policy's `on_connected` or `on_disconnected` has a `name` parameter."""
    return len(parameters_of(getattr(policy, handler))) > 2


def call_connection_handler(handler: Callable[..., None], peer: int, name: str) -> None:
    """Call a replica's `on_connected` or `on_disconnected` handler for `peer`.

    The connection's `name` is passed only if the handler has a parameter for it.
    """
    replica: Any = getattr(handler, "__self__", None)
    policy: Any = type(replica)
    if name and takes_connection_name(policy, handler.__name__):
        handler(peer, name)
    else:
        handler(peer)


def find_policy_problem(policy: Any) -> str:
    """Describe the first reason why a policy's class is invalid, or return "" if it is valid."""
    return (
        _message_problem(policy.MESSAGES)
        or _settings_problem(policy.Settings)
        or _timeout_errors_problem(policy.timeout_errors)
        or _instance_method(policy)
        or _hidden_method(policy)
    )


def check(name: str, policy: Any) -> None:
    """Raise InputError if a policy's class is invalid, and warn about likely mistakes in it."""
    if problem := find_policy_problem(policy):
        raise InputError(f"policy: {name!r} {NOT_ACCEPTED}; {problem}")
    if note := _misspelt_handler(policy):
        warn_input(f"policy {name}: {note}")
    if field := _changeable_field(policy.MESSAGES):
        warn_input(
            f"policy {name}: {field} can be changed after it is sent, which would make engines"
            " give different results. Send a copy that is never modified, or use a tuple"
        )


def _changeable_field(messages: tuple[type[Message], ...]) -> str:
    """Describe the first mutable field in a user's message classes, or return "".

    A mutable field makes engines disagree, because a receiver in the same process gets the sender's
    object, whereas a Ray actor gets a copy.
    """
    for message in messages:
        if not message.__module__.startswith("capray."):
            for field in msgspec.structs.fields(message):
                if what := _changeable(msgspec.inspect.type_info(field.type), set()):
                    return f"the {what} in {message.__name__}.{field.name}"
    return ""


def _changeable(kind: Any, seen: set[int]) -> str:
    """Return the name of a mutable type within the msgspec type description `kind`, or ""."""
    if id(kind) in seen:
        return ""
    seen.add(id(kind))
    if type(kind) in CHANGEABLE:
        return CHANGEABLE[type(kind)]
    if isinstance(kind, msgspec.inspect.StructType) and not kind.cls.__struct_config__.frozen:
        return kind.cls.__name__
    if isinstance(kind, msgspec.inspect.DataclassType):
        of_dataclass = getattr(kind.cls, "__dataclass_params__", None)
        if of_dataclass is not None and not of_dataclass.frozen:
            return kind.cls.__name__
    parts = [getattr(kind, name, None) for name in ("type", "item_type")]
    for name in ("types", "item_types", "fields"):
        parts += getattr(kind, name, ())
    return next(filter(None, (_changeable(part, seen) for part in parts if part)), "")


def _instance_method(policy: type) -> str:
    """Return an error message if a required classmethod is an instance method, or else ""."""
    for name in OF_SETTINGS:
        method = getattr_static(policy, name, None)
        if isfunction(method) and next(iter(parameters_of(method)), "") == "self":
            return f"{name} must be a @classmethod, because it is called before any replica exists"
    return ""


def _misspelt_handler(policy: type) -> str:
    """Return a note about an unused method whose name resembles a handler's name, or else ""."""
    known = [name for name in dir(Replica) if name.startswith("on_")]
    called = {
        _self_attribute_name(syntax_node)
        for syntax_node in _syntax_nodes(policy)
        if isinstance(syntax_node, ast.Attribute)
    }
    for kind in policy.__mro__:
        if kind is object or kind.__module__.startswith("capray."):
            continue
        for name in vars(kind):
            if not name.startswith("on_") or name in known or name in called:
                continue
            if near := get_close_matches(name, known, n=1, cutoff=0.85):
                return f"the method {name} is never called. Did you mean {near[0]}?"
    return ""


def _hidden_method(policy: type) -> str:
    """Return an error message if a policy shadows a `Replica` method that it calls, or else "".

    For example, a policy that assigns `self.role` can no longer call `self.role("leader")`.
    """
    contract = {name for name in dir(Replica) if not name.startswith("_")}
    hidden: dict[str, str] = {}
    called: set[str] = set()
    for statement in _syntax_nodes(policy):
        if isinstance(statement, ast.Call):
            called.add(_self_attribute_name(statement.func))
        elif isinstance(statement, (ast.Assign, ast.AnnAssign)):
            targets = statement.targets if isinstance(statement, ast.Assign) else [statement.target]
            if isinstance(statement.value, DATA):
                source = ast.unparse(statement.value)
                hidden |= {_self_attribute_name(target): source for target in targets}
    if conflicts := contract & called & hidden.keys():
        name = min(conflicts)
        return (
            f"self.{name} = {hidden[name]} hides the method `{name}` of Replica, which the"
            " policy calls. Rename the attribute"
        )
    return ""


def _syntax_nodes(policy: type) -> Iterator[ast.AST]:
    """Yield every syntax node of the user's classes in a policy, if their source is available."""
    for kind in policy.__mro__:
        if kind is not object and not kind.__module__.startswith("capray."):
            try:
                yield from ast.walk(ast.parse(dedent(getsource(kind))))
            except OSError, TypeError, SyntaxError:
                continue


def _self_attribute_name(expression: ast.expr) -> str:
    """Return `name` if the expression is `self.name`, and otherwise ""."""
    match expression:
        case ast.Attribute(value=ast.Name(id="self"), attr=name):
            return name
    return ""


def _message_problem(messages: Any) -> str:
    """Describe the first mistake in a policy's `MESSAGES`, or return "" if there is none."""
    if not isinstance(messages, tuple):
        return f"MESSAGES: {messages!r} {NOT_ACCEPTED}; it takes a tuple of Message subclasses"
    for each in messages:
        if not (isinstance(each, type) and issubclass(each, Message) and each is not Message):
            takes = "subclasses of capray.replica.Message"
            return f"MESSAGES: {each!r} {NOT_ACCEPTED}; it takes {takes}"
    names = [each.__name__ for each in messages]
    if twice := [each for each in names if names.count(each) > 1]:
        return f"MESSAGES: {twice[0]} {NOT_ACCEPTED} twice; it takes classes with unique names"
    try:
        msgspec.msgpack.Decoder(Union[(*messages, Notice, bytes)])
    except (TypeError, NameError) as error:
        return (
            f"MESSAGES: a message cannot be encoded ({error}); use types that MessagePack supports"
        )
    return ""


def _timeout_errors_problem(errors: object) -> str:
    """Describe a policy's `timeout_errors` if they are not a tuple of strings, or return ""."""
    if isinstance(errors, tuple) and all(isinstance(error, str) for error in errors):
        return ""
    return f'timeout_errors: {errors!r} {NOT_ACCEPTED}; it takes a tuple such as ("too late",)'


def _settings_problem(settings: Any) -> str:
    """Describe the first mistake in a policy's `Settings` class, or return "" if there is none."""
    if not (isinstance(settings, type) and issubclass(settings, Settings)):
        takes = "a subclass of capray.replica.Settings"
        return f"Settings: {settings!r} {NOT_ACCEPTED}; it takes {takes}"
    try:
        fields = expanded_fields(settings)
    except (TypeError, NameError) as error:
        takes = "types such as int, bool, float, str, Literal[...]"
        return f"Settings: its annotations cannot be read ({error}); it takes {takes}"
    return next(filter(None, map(_default_problem, fields)), "")


def _default_problem(field: Any) -> str:
    """Return an error message if a setting's default is missing or invalid, or else ""."""
    name = field.name
    is_annotated = get_origin(field.type) is Annotated
    kind = get_args(field.type)[0] if is_annotated else field.type
    accepted = (
        "a whole number of microseconds" if name.endswith("_us") else describe_accepted_values(kind)
    )
    if field.required:
        return f"setting {name}: it has no default; it takes {accepted}"
    factory = field.default_factory
    default = field.default if factory is msgspec.NODEFAULT else factory()
    try:
        is_valid = msgspec.convert(msgspec.to_builtins(default), field.type) == default
        bounds = ""
    except (msgspec.ValidationError, TypeError, NotImplementedError) as error:
        is_valid = False
        bounds = extract_violated_bound(error)
    if is_valid and not (isinstance(default, bool) and kind is int):
        return ""
    return f"setting {name}: its default {default!r} {NOT_ACCEPTED}; it takes {accepted}{bounds}"
