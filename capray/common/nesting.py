"""The limit on how deeply an input file may nest its lists and tables.

Parsers and checkers are recursive, so much deeper input would exceed Python's recursion limit.
"""

from collections.abc import Iterable
from typing import Any

MAX_DEPTH = 40
TOO_DEEP = f"it is nested more than {MAX_DEPTH} levels deep"
_CONTAINERS = frozenset((list, tuple, dict))


def is_too_deep(values: Iterable[Any]) -> bool:
    """Return whether any of the parsed `values` has more than `MAX_DEPTH` levels of containers."""
    level = [value for value in values if type(value) in _CONTAINERS]
    for _ in range(MAX_DEPTH):
        contents = (it.values() if type(it) is dict else it for it in level)
        level = [item for items in contents for item in items if type(item) in _CONTAINERS]
    return bool(level)
