"""Export the rows of a results directory as table.csv and table.parquet.

A sweep calls `write_tables` when it is complete. The rows are converted in batches, so that memory
does not grow with the number of trials.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from capray.atomic_write import temporary_folder
from capray.text_files import FORMULA_START, escape_formula

BATCH = 500  # the number of rows held in memory at a time
TABLES = ("table.csv", "table.parquet")
Row = dict[str, Any]


def write_tables(rows: Sequence[Row], directory: Path, wanted: Sequence[str] = TABLES) -> None:
    """Write the tables named in `wanted` atomically. Raise OSError if that fails."""
    import polars

    try:
        with temporary_folder(directory) as parts:
            _write_both_tables(rows, parts)
            for name in wanted:
                os.replace(parts / name, directory / name)
    except polars.exceptions.PolarsError as error:  # This is how polars reports a full disk.
        raise OSError(errno.EIO, str(error).splitlines()[0]) from None


def _write_both_tables(rows: Sequence[Row], folder: Path) -> None:
    import polars

    schema = schema_of(rows)
    for number, start in enumerate(range(0, len(rows), BATCH)):
        frame = polars.DataFrame(
            [{name: row.get(name) for name in schema} for row in rows[start : start + BATCH]],
            schema=schema,
            strict=False,
        )
        frame.write_parquet(folder / f"{number:06d}.parquet")
    if not len(rows):
        polars.DataFrame(schema=schema).write_parquet(folder / "000000.parquet")
    # Without glob=False, a `[` in the directory's name would start a pattern.
    table = polars.scan_parquet(sorted(folder.glob("*.parquet")), glob=False)
    escaped = polars.col(polars.String).str.replace(f"^({FORMULA_START})", "'$1")
    table.with_columns(escaped).rename(escape_formula).sink_csv(folder / "table.csv")
    table.sink_parquet(folder / "table.parquet")


def schema_of(rows: Sequence[Row]) -> dict[str, Any]:
    """Return the columns in order of first appearance, each with a type that fits its values.

    Lists and dictionaries are ignored, so a column that has no other values is omitted.
    """
    import polars

    kinds: dict[str, set[type]] = {}
    for row in rows:
        for name, value in row.items():
            if not isinstance(value, (dict, list)):
                kinds.setdefault(name, set()).add(type(value))
    types: tuple[tuple[set[type], Any], ...] = (
        (set(), polars.Null),
        ({bool}, polars.Boolean),
        ({int}, polars.Int64),
        ({int, float}, polars.Float64),
    )
    return {
        name: next(
            (kind for held, kind in types if value_types - {type(None)} <= held), polars.String
        )
        for name, value_types in kinds.items()
    }
