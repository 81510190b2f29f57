"""Hold the contents of a history file column by column, with the line number of each row.

The importers work on this table, except for the importer of Plume's and dbcop's formats. A history
can have millions of events, which are processed fastest by column. A column is a list, or a numpy
array if a fast parser found only integers in it.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
from msgspec import UNSET, UnsetType

Row = tuple[int, dict[str, Any]]  # a row's line number, and its cells by column name
Numbers = npt.NDArray[np.int64]
Column = list[Any] | Numbers


class ColumnTable(NamedTuple):
    """The rows of a history file, stored by column. A cell that a row lacks is `UNSET`."""

    lines: Sequence[int]
    columns: Mapping[str, Column]

    @staticmethod
    def of(rows: Sequence[Row]) -> ColumnTable:
        """Build a table from rows, each of which is a line number and a dictionary of cells."""
        names = dict.fromkeys(chain.from_iterable([row for _, row in rows]))
        columns = {name: [row.get(name, UNSET) for _, row in rows] for name in names}
        return ColumnTable([line for line, _ in rows], columns)

    @staticmethod
    def join(parts: Sequence[ColumnTable]) -> ColumnTable:
        """Concatenate the rows of several tables."""
        columns: dict[str, Column] = {}
        for name in dict.fromkeys(chain.from_iterable([part.columns for part in parts])):
            arrays = [
                column for part in parts if isinstance(column := part.columns.get(name), np.ndarray)
            ]
            if len(arrays) == len(parts):
                columns[name] = np.concatenate(arrays)
            else:
                columns[name] = list(chain.from_iterable([part.given(name) for part in parts]))
        return ColumnTable(list(chain.from_iterable([part.lines for part in parts])), columns)

    def given(self, name: str) -> list[Any]:
        """Return a column as a list, with `UNSET` for missing cells."""
        column = self.columns.get(name)
        if column is None:
            return [UNSET] * len(self.lines)
        return column.tolist() if isinstance(column, np.ndarray) else column

    def cells(self, name: str) -> list[Any]:
        """Return a column as a list, with None for missing cells."""
        column = self.given(name)
        if isinstance(self.columns.get(name), np.ndarray) or UnsetType not in set(
            map(type, column)
        ):
            return column
        return [None if cell is UNSET else cell for cell in column]

    def numbers(self, name: str) -> Numbers | None:
        """Return a column as an array of 64-bit integers, or None if any cell is something else."""
        column = self.columns.get(name, [])
        if isinstance(column, np.ndarray):
            return column
        try:
            return np.array(column, np.int64) if set(map(type, column)) == {int} else None
        except OverflowError:
            return None

    def take(self, places: Sequence[int]) -> ColumnTable:
        """Return a table of the rows at the indices `places`, in that order."""
        return ColumnTable(
            [self.lines[i] for i in places],
            {
                name: column[places]
                if isinstance(column, np.ndarray)
                else [column[i] for i in places]
                for name, column in self.columns.items()
            },
        )

    def renamed(self, names: Mapping[str, str], left_out: Collection[str]) -> ColumnTable:
        """Return the table without the columns `left_out`, and with columns renamed as in
        `names`.
        """
        columns = {
            names.get(name, name): column
            for name, column in self.columns.items()
            if name not in left_out
        }
        return ColumnTable(self.lines, columns)

    def rows(self) -> list[Row]:
        """Return each row as its line number and a dictionary of the cells that it has."""
        columns = map(self.given, self.columns)
        cells = zip(*columns) if self.columns else [()] * len(self.lines)
        return [
            (line, {name: cell for name, cell in zip(self.columns, row) if cell is not UNSET})
            for line, row in zip(self.lines, cells)
        ]
