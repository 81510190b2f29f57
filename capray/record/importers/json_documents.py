"""Find the rows of a history that is stored as a single JSON document.

The document can be an array, an object that contains an array, or a table that pandas'
`DataFrame.to_json` wrote with any `orient`.
"""

from pathlib import Path
from typing import Any

import msgspec

from capray.common.text_files import bare_column_name
from capray.errors import InputError
from capray.record.importers.field_aliases import USUAL
from capray.record.importers.history_columns import Row

_LISTS = ("history", "operations", "ops", "events", "data")  # names of the array, most likely first
_OPERATION_FIELDS = frozenset(("f", "type", "input", *USUAL["f"]))


def rows_of_array(text: str, array: bytes = b"") -> list[Row]:
    """Return the objects of a JSON array with their line numbers, or raise MsgspecError.

    The array is the whole `text`, or its substring `array` if that is given.
    """
    data, rows, line, counted = text.encode(), [], 1, 0
    position = data.index(array)
    for item in msgspec.json.decode(array or data, type=list[msgspec.Raw]):
        position = data.index(bytes(item), position)
        line += data.count(b"\n", counted, position)
        counted = position
        rows.append((line, msgspec.json.decode(item, type=dict[str, Any])))
    return rows


def rows_of_object(text: str, path: str | Path) -> list[Row] | None:
    """Return the rows inside a JSON object, or None if `text` is not a single JSON object.

    The rows of a pandas table get row numbers instead of line numbers. Raise InputError if several
    arrays could be the history and none has a usual name, such as `history`.
    """
    try:
        parts = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
    except msgspec.MsgspecError:
        return None
    whole = {name: msgspec.json.decode(part) for name, part in parts.items()}
    if any(
        bare_column_name(name) in _OPERATION_FIELDS and isinstance(whole[name], str)
        for name in whole
    ):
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
    """Return the rows of a pandas table in columns, index or split layout, or [] for other
    objects.
    """
    parts = list(whole.values())
    if _is_list_of(whole.get("columns"), str) and _is_list_of(whole.get("data"), list):
        return [dict(zip(whole["columns"], row)) for row in whole["data"]]
    if _is_list_of(parts, list) and len(set(map(len, parts))) == 1:
        return [dict(zip(whole, row)) for row in zip(*parts)]
    if not _is_list_of(parts, dict):
        return []
    if not any(bare_column_name(name) in _OPERATION_FIELDS for name in whole):
        return parts
    if any(part.keys() != parts[0].keys() for part in parts):
        return []
    return [{name: whole[name][index] for name in whole} for index in parts[0]]


def _is_list_of(value: Any, inner: type) -> bool:
    return isinstance(value, list) and bool(value) and all(type(item) is inner for item in value)
