"""Detect an unrecognized column that is probably the key, such as `seat`, `account` or `doc`.

Ignoring such a column would merge different objects and produce false violations. A column looks
like a key if some value occurs with several kinds of operation, and if reads mostly return what was
written under the same value.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from capray.record.importers.field_aliases import LOG_LEVELS
from capray.record.importers.history_columns import ColumnTable
from capray.record.importers.operation_aliases import ASK_NOTHING

# Columns that describe the client, the server or the log entry, and are never keys.
_NO_OBJECTS = LOG_LEVELS | frozenset(
    ("region", "zone", "dc", "datacenter", "site", "ip", "addr", "address", "endpoint", "logger")
    + ("msg", "message", "phase", "attempt", "retries", "term", "leader", "consistency")
)
_MOST_STRAY = 0.1  # the tolerated fraction of reads that return another key's value


def find_second_key_row(
    word: str, cells: Sequence[Any], table: ColumnTable, fields: Mapping[str, str]
) -> int:
    """Return -1 unless a column looks like the key, and else the row of its second distinct value.

    `word` is the column's normalized name, and `fields` maps capray's fields to the file's columns.
    """
    if word in _NO_OBJECTS or "f" not in fields or not set(map(type, cells)) <= _NAMES:
        return -1
    functions, functions_by_key = table.cells(fields["f"]), defaultdict(set)
    for cell, f in zip(cells, functions):
        if cell is not None:
            functions_by_key[cell].add(str(f))
    if len(functions_by_key) < 2:
        return -1
    matching, stray = _sources(cells, functions, table, fields)
    if stray > _MOST_STRAY * (matching + stray) or max(map(len, functions_by_key.values())) < 2:
        return -1
    clients = list(map(str, table.cells(fields.get("process", ""))))
    if not matching and len(set(zip(clients, cells))) == len(
        set(clients)
    ):  # a property of the client
        return -1
    return cells.index(list(functions_by_key)[1])


_NAMES = frozenset((int, str, type(None)))


def _sources(
    cells: Sequence[Any], functions: Sequence[Any], table: ColumnTable, fields: Mapping[str, str]
) -> tuple[int, int]:
    """Count the reads that support and that contradict a column as the key.

    A read supports the column if its result was written with the same cell in that column. It
    contradicts the column if its result was written only with other cells.
    """
    values, results = (table.cells(fields.get(name, "")) for name in ("value", "result"))
    written, reads = defaultdict(set), []
    for cell, f, value, result in zip(cells, functions, values, results):
        if str(f).lstrip(":") in ASK_NOTHING:
            reads.append((cell, str(value if result is None else result)))
        elif value is not None:
            written[str(value)].add(cell)
    matches = [cell in written[value] for cell, value in reads if value in written]
    return sum(matches), len(matches) - sum(matches)
