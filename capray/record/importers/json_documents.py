"""A history that is one JSON document: an array, an array within an object, or a table of pandas.

Decides: where in a document its rows are.
May not know: what an operation is.
Source: pandas' `DataFrame.to_json`, in each of its `orient`s.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec

from capray.errors import InputError
from capray.record.importers.columnar_buffer import Row
from capray.record.importers.field_aliases import USUAL
from capray.text_files import bare_column_name

_LISTS = ("history", "operations", "ops", "events", "data")  # of several, the likeliest first
_ASKED = frozenset(("f", "type", "input", *USUAL["f"].split()))


def rows_of_array(text: str, array: bytes = b"") -> list[Row]:
    """The objects of `text`, or of an array within it, each with the line on which it begins.
    Raises MsgspecError."""
    data, rows, line, counted = text.encode(), [], 1, 0
    position = data.index(array)
    for item in msgspec.json.decode(array or data, type=list[msgspec.Raw]):
        position = data.index(bytes(item), position)
        line += data.count(b"\n", counted, position)
        counted = position
        rows.append((line, msgspec.json.decode(item, type=dict[str, Any])))
    return rows


def rows_of_object(text: str, path: str | Path) -> list[Row] | None:
    """The rows within a file that is one object; None where it is none, or one operation itself.
    Those of a table by columns are counted in place of lines. Raises InputError."""
    try:
        parts = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
    except msgspec.MsgspecError:
        return None
    whole = {name: msgspec.json.decode(part) for name, part in parts.items()}
    if any(bare_column_name(name) in _ASKED and isinstance(whole[name], str) for name in whole):
        return [(1, whole)]
    lists = [name for name, part in whole.items() if _is_list_of(part, dict)]
    known = [name for word in _LISTS for name in lists if bare_column_name(name) == word]
    if known or len(lists) == 1:
        return rows_of_array(text, bytes(parts[(known or lists)[0]]))
    if lists:
        raise InputError(
            f"{path}: the file has several lists ({', '.join(lists)}). Keep only the list of "
            "operations, or name that list history."
        )
    return list(enumerate(_of_pandas(whole) or [whole], 1))


def _of_pandas(whole: dict[str, Any]) -> list[dict[str, Any]]:
    """The rows of a table by columns, by its index, or with its names apart; none of another."""
    parts = list(whole.values())
    if _is_list_of(whole.get("columns"), str) and _is_list_of(whole.get("data"), list):
        return [dict(zip(whole["columns"], row)) for row in whole["data"]]
    if _is_list_of(parts, list) and len(set(map(len, parts))) == 1:
        return [dict(zip(whole, row)) for row in zip(*parts)]
    if not _is_list_of(parts, dict):
        return []
    if not any(bare_column_name(name) in _ASKED for name in whole):
        return parts
    if any(part.keys() != parts[0].keys() for part in parts):
        return []
    return [{name: whole[name][index] for name in whole} for index in parts[0]]


def _is_list_of(value: Any, inner: type) -> bool:
    return isinstance(value, list) and bool(value) and all(type(one) is inner for one in value)
