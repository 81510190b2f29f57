"""What programs for earlier versions import from `engine.py`.

Decides: nothing that today's commands do.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from inspect import Parameter, Signature, signature
from typing import Any, TypeVar

import msgspec

from capray.engines.engine import EngineConfig

T = TypeVar("T")


def parts_too(*places: str) -> Callable[[Callable[..., T]], Callable[..., T]]:
    """Decorate a function that has an argument `where`: it also takes the fields of a EngineConfig
    one by one, by name or (as in earlier versions) at these `places` from `where` on."""

    def decorated(function: Callable[..., T]) -> Callable[..., T]:
        arguments = signature(function).parameters
        first, usual = list(arguments).index("where"), arguments["where"].default
        by_parts = Signature([Parameter(name, Parameter.POSITIONAL_OR_KEYWORD) for name in places])

        @wraps(function)
        def called(*given: Any, **named: Any) -> T:
            if "where" in named or isinstance(next(iter(given[first:]), None), EngineConfig):
                return function(*given, **named)
            others = {name: named.pop(name) for name in [*arguments][:first] if name in named}
            named = dict(by_parts.bind_partial(*given[first:], **named).arguments)
            parts = {
                name: named.pop(name) for name in EngineConfig.__struct_fields__ if name in named
            }
            where = msgspec.structs.replace(usual, **parts)
            return function(*given[:first], **others, where=where, **named)

        return called

    return decorated
