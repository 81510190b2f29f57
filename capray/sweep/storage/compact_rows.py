"""Store result rows in a form that needs little memory (`CompactRow`).

A row has about 400 columns, so its dictionary takes 13 kB even without the values. A `CompactRow`
has only a tuple of values, and shares the column names with all rows that have the same columns.

A row can also keep only some of its values in memory, while the others stay in trials.jsonl. It
still lists every column, and reads its line again if such a value is requested. Choosing too few
columns therefore costs time and memory, but never makes a value look missing.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import chain
from pathlib import Path
from typing import Any, cast

from capray.common.plain_data import Row
from capray.measures.findings import RemembersFindings
from capray.sweep.storage.current_rows import read_rows_at_offsets
from capray.sweep.storage.trial_lines import changed_file_error

Names = tuple[str, ...]
ColumnChoice = Callable[[Names], Iterable[str]]  # chooses the columns to load among those of a row
ELSEWHERE = -1  # the position of a value that was added to a row, or is still in the file


class _Layout:
    """The column names of a row, and the position of each column among the loaded values."""

    def __init__(self, names: Names, loaded: Names) -> None:
        self.names = names
        self.loaded = loaded
        self.positions = dict.fromkeys(names, ELSEWHERE)
        self.positions.update((name, at) for at, name in enumerate(loaded))


@lru_cache(maxsize=1024)
def _shared_layout(names: Names, choose: ColumnChoice | None) -> _Layout:
    chosen = {"key", *(choose(names) if choose else names)}
    return _Layout(names, tuple(name for name in names if name in chosen))


@lru_cache(maxsize=1024)
def _extend_layout(layout: _Layout, added: Names) -> _Layout:
    extended = _Layout(tuple(dict.fromkeys(layout.names + added)), layout.loaded)
    extended.positions.update(dict.fromkeys(added, ELSEWHERE))
    return extended


class CompactRow(RemembersFindings, Mapping[str, Any]):
    """A read-only result row. `row | {...}` returns a compact copy with further or other values.

    The class does not inherit from `dict`, because code written in C reads a dictionary's entries
    directly, and would silently skip the columns that are not loaded.
    """

    __slots__ = ("_added", "_layout", "_line", "_values")

    def __init__(
        self, layout: _Layout, values: tuple[Any, ...], line: tuple[Path, int] | None = None
    ) -> None:
        """Create a row from the `values` of its loaded columns, whose names `layout` holds.

        `line` is the (file, byte offset) from which any other column can be read later.
        """
        super().__init__()
        self._layout = layout
        self._values = values
        self._line = line
        self._added: Row = {}

    def __getitem__(self, name: str) -> Any:
        at = self._layout.positions[name]
        if at == ELSEWHERE:
            if name in self._added:
                return self._added[name]
            self._load_all_columns()
            at = self._layout.positions[name]
        return self._values[at]

    def get(self, name: str, default: Any = None) -> Any:
        """Return the value of a column, or `default` if the trial has no such column."""
        at = self._layout.positions.get(name)
        if at is None:
            return default
        return self[name] if at == ELSEWHERE else self._values[at]

    def __contains__(self, name: object) -> bool:
        return name in self._layout.positions

    def __iter__(self) -> Iterator[str]:
        return iter(self._layout.names)

    def __len__(self) -> int:
        return len(self._layout.names)

    def __or__(self, more: Row) -> CompactRow:
        added = self._added | more
        row = CompactRow(_extend_layout(self._layout, tuple(added)), self._values, self._line)
        row._added = added
        return row

    def peek(self, name: str) -> Any:
        """Return a column's value. If it must be read from disk, it is not kept in memory."""
        is_in_file = self._layout.positions[name] == ELSEWHERE and name not in self._added
        return self._read_line()[name] if is_in_file else self[name]

    def _read_line(self) -> Row:
        """Read the row's line again. Raises InputError if the line is no longer in the file."""
        assert self._line is not None
        path, offset = self._line
        key = str(self._values[self._layout.loaded.index("key")])
        try:
            [stored] = read_rows_at_offsets(path, [offset], keys=[key])
        except OSError:
            raise changed_file_error(path) from None
        return stored

    def _load_all_columns(self) -> None:
        stored = self._read_line() | self._added
        self._values = tuple(stored[name] for name in self._layout.names)
        self._layout = _shared_layout(self._layout.names, None)


def compact_row(row: Row) -> Row:
    """Return a read-only copy of a row, with all its columns in memory."""
    return cast(Row, CompactRow(_shared_layout(tuple(row), None), tuple(row.values())))


def read_compact_rows(
    path: Path, offsets: list[int], choose: ColumnChoice | None, keys: Sequence[str] = ()
) -> list[Row]:
    """Read the rows at the byte `offsets` of the file `path`, as read-only `CompactRow` objects.

    The function `choose` selects the columns to keep in memory, and None keeps all. `keys` are the
    rows' expected keys, by which they are found if a sweep has since moved them in the file.
    """
    rows = []
    for offset, row in zip(
        offsets, read_rows_at_offsets(path, offsets, share_floats=True, keys=keys)
    ):
        layout = _shared_layout(tuple(row), choose)
        values = map(row.__getitem__, layout.loaded) if choose else row.values()
        rows.append(cast(Row, CompactRow(layout, tuple(values), (path, offset))))
    return rows


def _names_of(row: Mapping[str, Any]) -> Names:
    return row._layout.names if type(row) is CompactRow else tuple(row)


def column_names(rows: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return the names of the columns that any row has, in order of first appearance."""
    return list(dict.fromkeys(chain.from_iterable(dict.fromkeys(map(_names_of, rows)))))
