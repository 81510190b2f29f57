"""Locate the first difference between two records of the same trial.

Two runs of a trial must give equal records on every engine and machine. If they do not, two hashes
say nothing about the cause, whereas the first operation that differs says when and where to look.
"""

from collections.abc import Sequence
from itertools import zip_longest
from typing import Any

import msgspec

from capray.record.record import Operation, Record

MOST_VALUE_CHARACTERS = 100
# An operation's outcome comes before its times, because the outcome says more about the cause.
OUTCOME_FIELDS = ("f", "key", "value", "type", "result", "error")
OPERATION_FIELDS = tuple(dict.fromkeys((*OUTCOME_FIELDS, *Operation.__struct_fields__)))


def describe_first_record_difference(
    left: Record, right: Record, left_place: str, right_place: str
) -> str:
    """Describe the first difference between two records in one clause, or return "" if none exists.

    The clause names the earliest operation that differs. If the histories are equal, it names the
    first other field that differs, apart from the trace, which is only displayed. The places say
    where each record comes from, such as "on node actors" and "in a task".
    """

    def contrast(one: Any, other: Any) -> str:
        return f"{_shorten(one)} {left_place}, but {_shorten(other)} {right_place}"

    histories = [sorted(record.history, key=lambda op: op.invoke) for record in (left, right)]
    if differing := _find_first_unequal_items(*histories):
        _, one, other = differing
        start = f"the first operation that differs is {_name_operation(one or other)}"
        if one is None or other is None:
            return f"{start}, which exists only {left_place if one else right_place}"
        field = _find_first_unequal_field(one, other, OPERATION_FIELDS)
        return f"{start}, whose `{field}` is {contrast(getattr(one, field), getattr(other, field))}"
    fields = [field for field in Record.__struct_fields__ if field not in ("history", "trace")]
    if not (field := _find_first_unequal_field(left, right, fields)):
        return ""
    path, one, other = _narrow_down(field, getattr(left, field), getattr(right, field))
    return f"all operations are equal, and the record's `{path}` is {contrast(one, other)}"


def _are_equal(left: Any, right: Any) -> bool:
    """Compare two values as a record's hash does, so that a tuple equals a list and NaN itself."""
    encode = msgspec.msgpack.Encoder(order="deterministic").encode
    return encode(left) == encode(right)


def _find_first_unequal_items(
    left: Sequence[Any], right: Sequence[Any]
) -> tuple[int, Any, Any] | None:
    """Return the first index at which two lists differ, and their items there (None if missing)."""
    for index, (one, other) in enumerate(zip_longest(left, right)):
        if not _are_equal(one, other):
            return index, one, other
    return None


def _find_first_unequal_field(left: object, right: object, fields: Sequence[str]) -> str:
    unequal = (name for name in fields if not _are_equal(getattr(left, name), getattr(right, name)))
    return next(unequal, "")


def _narrow_down(path: str, left: Any, right: Any) -> tuple[str, Any, Any]:
    """Return the path and both values of the first entry in which two unequal values differ."""
    if isinstance(left, msgspec.Struct) and type(left) is type(right):
        field = _find_first_unequal_field(left, right, left.__struct_fields__)
        return _narrow_down(f"{path}.{field}", getattr(left, field), getattr(right, field))
    if isinstance(left, dict) and isinstance(right, dict):
        for key in left | right:
            if not _are_equal(left.get(key), right.get(key)):
                return _narrow_down(f"{path}[{key!r}]", left.get(key), right.get(key))
    are_lists = isinstance(left, list) and isinstance(right, list)
    if are_lists and (differing := _find_first_unequal_items(left, right)):
        index, one, other = differing
        return _narrow_down(f"{path}[{index}]", one, other)
    return path, left, right


def _name_operation(operation: Operation) -> str:
    key = "" if operation.key is None else f" of {operation.key!r}"
    node = "" if operation.node is None else f" on node {operation.node}"
    return f"the {operation.f}{key}{node} at {operation.invoke / 1e6:.6f} s"


def _shorten(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= MOST_VALUE_CHARACTERS else f"{text[:MOST_VALUE_CHARACTERS]}..."
