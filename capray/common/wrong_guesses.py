"""Build the errors that lead from a guessed Python name to the right call.

A guess always fails, so each thing keeps one name. Only the message of the usual error changes.
"""

from collections.abc import Callable, Mapping
from functools import wraps
from typing import Any, cast


def missing_attribute(owner: object, name: str, instead: Mapping[str, str]) -> AttributeError:
    """Return the error for an attribute that `owner` lacks, with the advice in `instead` if any.

    >>> print(missing_attribute([], "push", {"push": "append"}))
    'list' object has no attribute 'push'. Use append
    """
    advice = f". Use {instead[name]}" if name in instead else ""
    return AttributeError(f"{type(owner).__name__!r} object has no attribute {name!r}{advice}")


def explains_keywords[Function: Callable[..., Any]](
    instead: Mapping[str, str],
) -> Callable[[Function], Function]:
    """Return a decorator that adds the advice in `instead` to the error for a guessed keyword."""

    def decorate(function: Function) -> Function:
        @wraps(function)
        def checked(*args: Any, **given: Any) -> Any:
            for name in filter(instead.__contains__, given):
                problem = f"{function.__name__}() got an unexpected keyword argument {name!r}"
                raise TypeError(f"{problem}. Use {instead[name]}")
            return function(*args, **given)

        return cast(Function, checked)

    return decorate
