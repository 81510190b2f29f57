"""The rows of a results directory as table.csv and table.parquet.

Decides: the order and the types of their columns.
May not know: what a column means.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

BATCH = 500  # rows held at once
TABLES = ("table.csv", "table.parquet")
Row = dict[str, Any]


def write_tables(rows: Sequence[Row], directory: Path, wanted: Sequence[str] = TABLES) -> None:
    """table.parquet and table.csv, a batch of rows at a time; both whole, or as they were."""
    import polars

    schema = schema_of(rows)
    parts = directory / ".parts"
    shutil.rmtree(parts, ignore_errors=True)
    try:
        parts.mkdir()
        for number, start in enumerate(range(0, len(rows), BATCH)):
            frame = polars.DataFrame(
                [{name: row.get(name) for name in schema} for row in rows[start : start + BATCH]],
                schema=schema,
                strict=False,
            )
            frame.write_parquet(parts / f"{number:06d}.parquet")
        if not len(rows):
            polars.DataFrame(schema=schema).write_parquet(parts / "000000.parquet")
        # glob=False: a `[` in the directory's name is one
        table = polars.scan_parquet(sorted(parts.glob("*.parquet")), glob=False)
        table.sink_csv(parts / "table.csv")
        table.sink_parquet(parts / "table.parquet")
        for name in wanted:
            os.replace(parts / name, directory / name)
    except polars.exceptions.PolarsError as error:  # a full disk, in its own words
        raise OSError(errno.EIO, str(error).splitlines()[0]) from None
    finally:
        shutil.rmtree(parts, ignore_errors=True)


def schema_of(rows: Sequence[Row]) -> dict[str, Any]:
    """The columns in the order in which they first appear, each with the one type that holds all
    its values."""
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
        name: next((kind for held, kind in types if found - {type(None)} <= held), polars.String)
        for name, found in kinds.items()
    }
