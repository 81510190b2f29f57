"""Define when the checkers consider two JSON values equal.

1 and 1.0 are the same value, whereas true and "1" are different values. Lists and maps are compared
by their content.
"""

from collections.abc import Hashable
from typing import Any

# Values of these types are already canonical. Booleans and floats must be converted, because 1 ==
# 1.0 == True in Python.
PLAIN = frozenset((int, str, type(None)))
_TRUE, _FALSE = ("bool", "True"), ("bool", "False")


def canonical(value: Any) -> Hashable:
    """Return a hashable form of a JSON value. Two forms are equal exactly if the values are
    equal.
    """
    kind = value.__class__
    if kind in PLAIN:
        return value  # type: ignore[no-any-return]
    if kind is list or kind is tuple:
        return tuple([item if item.__class__ in PLAIN else canonical(item) for item in value])
    if kind is bool:
        return _TRUE if value else _FALSE
    if kind is float:
        return int(value) if value.is_integer() else ("float", repr(value))
    return ("map", tuple([(name, canonical(value[name])) for name in sorted(value)]))
