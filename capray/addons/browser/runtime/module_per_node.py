"""Give each simulated machine its own copy of a policy's module.

All replicas of a trial run in one Python process. Without this module they would share the
policy's global variables and class attributes, so one `dict` at the top of a student's file would
keep every machine up to date across any network partition. `user_policy.py` therefore runs the
module again whenever a replica is created, which also happens when a crashed process restarts.

Classes that describe data, such as messages and enums, stay the same in all copies, because a
receiver must recognize the sender's message with `isinstance`. The isolation prevents accidents.
It is no sandbox, and code that stores its state in an imported module still shares that state.
"""

import ast
from collections import Counter
from collections.abc import Mapping
from copy import deepcopy
from enum import Enum
from types import CodeType
from typing import Any

import msgspec

from capray.replica import Message, Replica

SHARE = "__share__"  # the decorator that `mark_classes` puts on every class


def mark_classes(module: ast.Module) -> ast.Module:
    """Add the decorator `SHARE` to every class of `module`, and return the module."""
    for part in ast.walk(module):
        if isinstance(part, ast.ClassDef):
            first = part.decorator_list[0] if part.decorator_list else part
            part.decorator_list.insert(0, ast.copy_location(ast.Name(SHARE, ast.Load()), first))
    return module


class ModuleCopies:
    """Runs the compiled `code` of a module that `mark_classes` has prepared, as often as needed.

    Each run starts with the global variables in `preset`.
    """

    def __init__(self, code: CodeType, preset: Mapping[str, Any]) -> None:
        self.code, self.preset = code, dict(preset)
        self.data_classes: dict[tuple[str, int], type] = {}

    def run(self, namespace: dict[str, Any]) -> dict[str, Any]:
        """Run the module in `namespace`, and return that namespace."""
        defined: Counter[str] = Counter()  # a factory defines several classes of one name

        def share(new: Any) -> Any:
            if not _is_data_class(new):
                return new
            defined[new.__qualname__] += 1
            return self.data_classes.setdefault((new.__qualname__, defined[new.__qualname__]), new)

        namespace.update({**self.preset, SHARE: share})
        exec(self.code, namespace)  # noqa: S102
        for name, value in namespace.items():
            if _is_data_class(value):  # a call such as `Enum(...)` passes no decorator
                namespace[name] = self.data_classes.setdefault((name, 0), value)
        return namespace

    def isolate(self, policy: type[Replica], name: str) -> None:
        """Patch the class `policy` so that each new replica comes from a fresh run of the module
        and so has its own global variables. `name` is the name of that class in the module.
        """

        def create(_: type, *arguments: Any) -> Any:
            own = self.run({})[name]
            _copy_outgoing_data(own)
            return own(*arguments)

        policy.__new__ = staticmethod(create)  # type: ignore[assignment]


def _is_data_class(value: object) -> bool:
    return isinstance(value, type) and (
        issubclass(value, (msgspec.Struct, Enum, tuple)) or hasattr(value, "__dataclass_fields__")
    )


def _copy_outgoing_data(policy: Any) -> None:
    """Make `policy` copy the lists and dicts that it sends or persists, as a real network or disk
    does. Otherwise the receiver would see every later change that the sender makes to them."""
    send, send_all, persist = policy.send, policy.send_all, policy.persist

    def send_copy(self: Replica, dst: int, message: Message) -> None:
        send(self, dst, _snapshot(message))

    def send_copies(self: Replica, dsts: tuple[int, ...], message: Message) -> None:
        if _is_immutable(message):
            send_all(self, dsts, message)
        else:
            for dst in dsts:
                send_all(self, (dst,), deepcopy(message))

    def persist_copy(self: Replica, record: Any, sync: bool = True) -> None:
        persist(self, _snapshot(record), sync)

    policy.send, policy.send_all, policy.persist = send_copy, send_copies, persist_copy


def _snapshot[T](value: T) -> T:
    return value if _is_immutable(value) else deepcopy(value)


def _is_immutable(value: object) -> bool:
    try:
        hash(value)
    except TypeError:
        return False
    return True
