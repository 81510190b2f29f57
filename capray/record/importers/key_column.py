"""A column that names the object, whatever it is called: `seat`, `account`, `doc`.

Decides: whether a column may be the key of a history that has none.
May not know: how a history is judged.

An object is asked for in more than one way, and what is read of it was written to it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from capray.record.importers.columnar_buffer import ColumnTable
from capray.record.importers.field_aliases import LOG_LEVELS
from capray.record.importers.jepsen_events import ASK_NOTHING

# what logs note of who asked, and from where
_NO_OBJECTS = LOG_LEVELS | frozenset(
    ("region", "zone", "dc", "datacenter", "site", "ip", "addr", "address", "endpoint", "logger")
    + ("msg", "message", "phase", "attempt", "retries", "term", "leader", "consistency")
)
_MOST_STRAY = 0.1  # the share of reads that may have found another object's value


def find_second_key_row(
    word: str, cells: Sequence[Any], table: ColumnTable, fields: Mapping[str, str]
) -> int:
    """The first row in which a column names another object than before; -1 where it names none.
    `word`: its name; `fields`: ours -> the columns that were taken for them."""
    if word in _NO_OBJECTS or "f" not in fields or not set(map(type, cells)) <= _NAMES:
        return -1
    functions, asked = table.cells(fields["f"]), defaultdict(set)
    for cell, f in zip(cells, functions):
        if cell is not None:
            asked[cell].add(str(f))
    if len(asked) < 2:
        return -1
    own, stray = _sources(cells, functions, table, fields)
    if stray > _MOST_STRAY * (own + stray) or max(map(len, asked.values())) < 2:
        return -1
    clients = list(map(str, table.cells(fields.get("process", ""))))
    if not own and len(set(zip(clients, cells))) == len(set(clients)):  # it tells of the client
        return -1
    return cells.index(list(asked)[1])


_NAMES = frozenset((int, str, type(None)))


def _sources(
    cells: Sequence[Any], functions: Sequence[Any], table: ColumnTable, fields: Mapping[str, str]
) -> tuple[int, int]:
    """How many reads found what was written under their own cell, and how many what was written
    under others alone."""
    values, results = (table.cells(fields.get(name, "")) for name in ("value", "result"))
    written, found = defaultdict(set), []
    for cell, f, value, result in zip(cells, functions, values, results):
        if str(f).lstrip(":") in ASK_NOTHING:
            found.append((cell, str(value if result is None else result)))
        elif value is not None:
            written[str(value)].add(cell)
    own = [cell in written[value] for cell, value in found if value in written]
    return sum(own), len(own) - sum(own)
