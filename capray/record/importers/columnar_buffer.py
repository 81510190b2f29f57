"""What stands in a history's file: a column for each name, and the line of each row.

Decides: nothing. A million events are gone through quickest column by column, and whole numbers
quickest as an array.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
from msgspec import UNSET, UnsetType

Row = tuple[int, dict[str, Any]]  # its line in the file, and its cells by their names
Numbers = npt.NDArray[np.int64]
Column = list[Any] | Numbers


class ColumnTable(NamedTuple):
    """`columns` have a cell for each row: UNSET where it has none."""

    lines: Sequence[int]
    columns: Mapping[str, Column]

    @staticmethod
    def of(rows: Sequence[Row]) -> ColumnTable:
        """The same rows as columns."""
        names = dict.fromkeys(chain.from_iterable([row for _, row in rows]))
        columns = {name: [row.get(name, UNSET) for _, row in rows] for name in names}
        return ColumnTable([line for line, _ in rows], columns)

    @staticmethod
    def join(parts: Sequence[ColumnTable]) -> ColumnTable:
        """The rows of several, one after the other."""
        columns: dict[str, Column] = {}
        for name in dict.fromkeys(chain.from_iterable([part.columns for part in parts])):
            arrays = [
                one for part in parts if isinstance(one := part.columns.get(name), np.ndarray)
            ]
            if len(arrays) == len(parts):
                columns[name] = np.concatenate(arrays)
            else:
                columns[name] = list(chain.from_iterable([part.given(name) for part in parts]))
        return ColumnTable(list(chain.from_iterable([part.lines for part in parts])), columns)

    def given(self, name: str) -> list[Any]:
        """A column; UNSET where a row has no such cell."""
        column = self.columns.get(name)
        if column is None:
            return [UNSET] * len(self.lines)
        return column.tolist() if isinstance(column, np.ndarray) else column

    def cells(self, name: str) -> list[Any]:
        """A column; null where a row has no such cell."""
        column = self.given(name)
        if isinstance(self.columns.get(name), np.ndarray) or UnsetType not in set(
            map(type, column)
        ):
            return column
        return [None if cell is UNSET else cell for cell in column]

    def numbers(self, name: str) -> Numbers | None:
        """A column of whole numbers; None where it is another one."""
        column = self.columns.get(name, [])
        if isinstance(column, np.ndarray):
            return column
        try:
            return np.array(column, np.int64) if set(map(type, column)) == {int} else None
        except OverflowError:
            return None

    def take(self, places: Sequence[int]) -> ColumnTable:
        """Some of the rows, in this order."""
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
        """The same by other names, without some of the columns."""
        columns = {
            names.get(name, name): column
            for name, column in self.columns.items()
            if name not in left_out
        }
        return ColumnTable(self.lines, columns)

    def rows(self) -> list[Row]:
        """Each row as a map."""
        columns = map(self.given, self.columns)
        cells = zip(*columns) if self.columns else [()] * len(self.lines)
        return [
            (line, {name: cell for name, cell in zip(self.columns, row) if cell is not UNSET})
            for line, row in zip(self.lines, cells)
        ]
