"""Export the rows of a results directory as table.csv and table.parquet.

A sweep writes the tables when it is complete. The rows are converted in batches, so that memory
does not grow with the number of trials. The tables and `Results.frame` have the same layout. Their
first columns identify a trial, and the most common metrics follow.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain, groupby, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any

from capray.common.atomic_write import temporary_folder
from capray.common.plain_data import Row
from capray.common.text_files import FORMULA_START, escape_formula
from capray.common.written_files import install_draft
from capray.measures.descriptions import declared_type
from capray.measures.unknown_values import clear_unknown_values
from capray.replica import majority
from capray.sweep.stats import summarize_metric
from capray.sweep.storage.manifest import NO_MANIFEST, Manifest
from capray.sweep.user_measures import AXIS_PREFIX

if TYPE_CHECKING:
    import polars

BATCH = 500  # the number of rows held in memory at a time
ROW_GROUP = 2_000  # the number of rows that are compressed together in table.parquet
TABLES = ("table.csv", "table.parquet")
PARQUET_MARK = b"PAR1"  # A Parquet file begins and ends with these bytes.
# The first columns of a table are a trial's coordinates, followed by the most common metrics.
COORDINATE_COLUMNS = ("label", "nodes", "duration", "duration_us", "seed")
CONFIGURATION_COLUMNS = ("policy", "shape")
PLOTTED_METRICS = (
    "availability_during",
    "availability_during_minority",
    "availability_during_majority",
    "stale_read_fraction_during",
    "lost_writes",
    "lost_write_time_us",
    "write_outage_us",
)
# An outage that never ended has its length so far, so its flag must stand beside it.
COMMON_METRICS = (
    *PLOTTED_METRICS,
    "write_outage_censored",
    "stale_read_fraction",
    "linearizable",
    "latency_p50_us",
    "latency_p99_us",
    "convergence_us",
)
DISPLAY_NAME = "display_name"  # the name of a trial's configuration in figures and reports
DisplayNameOf = Callable[[Row], str | None]


def fill_display_name_placeholders(name: str, nodes: int) -> str:
    """Replace `{nodes}` and `{majority}` in a configuration's name for a cluster size."""
    return name.replace("{nodes}", str(nodes)).replace("{majority}", str(majority(nodes)))


def make_display_name_lookup(manifest: Manifest) -> DisplayNameOf:
    """Return a function that maps a result row to the name of its configuration in reports.

    The names come from the sweep's `manifest`. A configuration without a name keeps its label.
    """
    variants = manifest["spec"].get("variants", ()) if manifest.get("kind") == "sweep" else ()
    names = {variant["label"]: variant.get("name") for variant in variants}

    def display_name_of_row(row: Row) -> str | None:
        label = row.get("label")
        label_without_axes = row.get(f"{AXIS_PREFIX}label") or label
        name = names.get(label_without_axes)
        if not name:
            return label
        axis_values = str(label).removeprefix(str(label_without_axes))
        return fill_display_name_placeholders(name, row["nodes"]) + axis_values

    return display_name_of_row


def row_positions_in_table_order(rows: Iterable[Row]) -> list[int]:
    """Return the indices of `rows` in the order in which a results table lists them.

    That order is by configuration, cluster size, additional axes, duration and seed. For example,
    rows with 25, 3 and 5 nodes give `[1, 2, 0]`. Sorting by the column `key` would not do, because
    it is text, and so would put 25 nodes before 3.
    """
    keys = []
    # A duration that is sampled from a distribution differs between the seeds of a point.
    shortest: dict[tuple[Any, ...], float] = {}
    for row in rows:
        label = str(row.get("label"))
        nodes = row.get("nodes") or 0
        duration = str(row.get("duration"))
        values = (row[name] for name in _axis_columns(tuple(row)))
        axes = [value for value in values if isinstance(value, int | float)]
        point = (str(row.get(f"{AXIS_PREFIX}label") or label), nodes, tuple(axes), label)
        us = row.get("duration_us") or 0
        shortest[point, duration] = min(us, shortest.get((point, duration), us))
        keys.append((point, duration, row.get("seed") or 0))
    return sorted(range(len(keys)), key=lambda i: (keys[i][0], shortest[keys[i][:2]], *keys[i][1:]))


@lru_cache(maxsize=256)
def _axis_columns(names: tuple[str, ...]) -> list[str]:
    return [name for name in names if name.startswith(AXIS_PREFIX)]


def is_cut_table(path: Path, trials: int) -> bool:
    """Return whether an existing table.csv or table.parquet lacks its end or some of its `trials`."""
    if not path.is_file() or path.is_symlink():
        return False
    with path.open("rb") as file:
        if path.suffix == ".csv":
            return sum(line.endswith(b"\n") for line in file) <= trials  # One line is the header.
        file.seek(max(len(PARQUET_MARK), path.stat().st_size - len(PARQUET_MARK)))
        return file.read() != PARQUET_MARK


def write_tables(
    rows: Sequence[Row],
    directory: Path,
    wanted: Sequence[str] = TABLES,
    manifest: Manifest = NO_MANIFEST,
) -> None:
    """Write result rows to table.csv or table.parquet, whichever `wanted` lists.

    Each file is replaced atomically. Raises OSError if that fails.

    `manifest` supplies the display names of the configurations.
    """
    stream_tables(iter(rows), infer_table_schema(rows, has_names=True), directory, wanted, manifest)


def stream_tables(
    rows: Iterator[Row],
    schema: dict[str, Any],
    directory: Path,
    wanted: Sequence[str],
    manifest: Manifest,
) -> None:
    """Write rows to table.csv or table.parquet in one pass, given the column types in `schema`."""
    import polars

    try:
        with temporary_folder(directory) as parts:
            _write_csv_and_parquet(rows, schema, parts, make_display_name_lookup(manifest))
            for name in wanted:
                install_draft(parts / name, directory / name)
    except polars.exceptions.PolarsError as error:  # This is how polars reports a full disk.
        raise OSError(errno.EIO, str(error).splitlines()[0]) from None


def _write_csv_and_parquet(
    rows: Iterator[Row], schema: dict[str, Any], folder: Path, name_of: DisplayNameOf
) -> None:
    import polars

    cells = (clear_unknown_values(row) | {DISPLAY_NAME: name_of(row)} for row in rows)
    escaped = polars.col(polars.String).str.replace(f"^({FORMULA_START})", "'$1")
    parts: list[Path] = []
    with (folder / "table.csv").open("wb") as csv:
        while (batch := list(islice(cells, BATCH))) or not parts:
            frame = polars.DataFrame(batch, schema=schema, strict=False)
            batch.clear()
            for_spreadsheets = frame.with_columns(escaped).rename(escape_formula)
            csv.write(for_spreadsheets.write_csv(include_header=not parts).encode())
            parts.append(folder / f"{len(parts)}.parquet")
            frame.write_parquet(parts[-1], compression="uncompressed", statistics=False)
    # Without glob=False, a `[` in the directory's name would start a pattern.
    table = polars.scan_parquet(parts, glob=False)
    table.sink_parquet(folder / "table.parquet", row_group_size=ROW_GROUP)


def select_row_cells(row: Row, columns: Iterable[str], name_of: DisplayNameOf) -> Row:
    """Return a row's values in the given `columns` of an exported table, or None where missing.

    The column `display_name` is computed by calling `name_of` with the row.
    """
    cells = {name: row.get(name) for name in columns}
    if DISPLAY_NAME in cells:
        cells[DISPLAY_NAME] = name_of(row)
    return cells


def summarize_points(rows: Iterable[Row]) -> polars.DataFrame:
    """Return a data frame with the means of the main metrics, such as availability and lost writes.

    The frame has one row for each combination of configuration, cluster size and partition
    duration. The trials of one combination must be adjacent in `rows`.
    """
    import polars

    coordinates = ("label", "nodes", "duration")
    table = []
    for point, group in groupby(rows, key=lambda row: [row.get(name) for name in coordinates]):
        trials = list(group)
        cells: Row = dict(zip(coordinates, point), trials=len(trials))
        for column in (column for column in PLOTTED_METRICS if column in trials[0]):
            summary = summarize_metric(trials, column)
            cells[column] = summary.mean
            if left_out := summary.total - summary.trials:
                cells[f"trials without {column}"] = left_out
        table.append(cells)
    return polars.DataFrame(table, infer_schema_length=None)


def infer_table_schema(rows: Sequence[Row], has_names: bool = False) -> dict[str, Any]:
    """Map each column of the result rows to a Polars type, in the column order of table.csv.

    Lists and dictionaries are ignored, so a column that has no other values is omitted. `has_names`
    adds the column `display_name` if the rows have a label.
    """
    types = ColumnTypes()
    for row in rows:
        types.add(row)
    return types.schema(range(len(rows)), has_names)


class ColumnTypes:
    """Collects the types of the values in each column, from rows in any order."""

    def __init__(self) -> None:
        self.types: dict[str, set[type]] = {}
        self.layouts: dict[tuple[str, ...], int] = {}  # A number for each distinct list of columns.
        self.layout_of_row: list[int] = []
        # Most rows have the same names and types as an earlier row, and need no further work.
        self._add_types_once = lru_cache(maxsize=64)(self._add_types)

    def add(self, row: Row) -> None:
        """Record which columns a result row has, and the Python type of each value."""
        self.layout_of_row.append(self._add_types_once(tuple(row), tuple(map(type, row.values()))))

    def _add_types(self, names: tuple[str, ...], types: tuple[type, ...]) -> int:
        plain = {
            name: kind for name, kind in zip(names, types) if not issubclass(kind, (dict, list))
        }
        for name, kind in plain.items():
            self.types.setdefault(name, set()).add(kind)
        return self.layouts.setdefault(tuple(plain), len(self.layouts))

    def schema(self, order: Iterable[int], has_names: bool) -> dict[str, Any]:
        """Return the Polars type of each column that `add` has seen, in the order of table.csv.

        `order` lists the indices of the rows in the order in which the table will show them. It is
        needed because the less common columns appear in the order of their first use. If
        `has_names` is true, the schema also has `display_name`.
        """
        layouts = list(self.layouts)
        numbers = dict.fromkeys(self.layout_of_row[at] for at in order)
        names = chain.from_iterable(layouts[number] for number in numbers)
        return _arrange_schema({name: self.types[name] for name in names}, has_names)


def _arrange_schema(types_by_column: dict[str, set[type]], has_names: bool) -> dict[str, Any]:
    if has_names and "label" in types_by_column:
        types_by_column[DISPLAY_NAME] = {str}
    axes = [name for name in types_by_column if name.startswith(AXIS_PREFIX)]
    leading = (*COORDINATE_COLUMNS, *axes, DISPLAY_NAME, *CONFIGURATION_COLUMNS, *COMMON_METRICS)
    return {
        name: _column_type(name, types_by_column[name])
        for name in (*leading, *types_by_column)
        if name in types_by_column
    }


def _column_type(column: str, value_types: set[type]) -> Any:
    """Return the narrowest Polars type for values of these types, or else the column's declared one."""
    import polars

    types = value_types - {type(None)} or {declared_type(column)}
    if types == {bool}:
        return polars.Boolean
    if types == {int}:
        return polars.Int64
    return polars.Float64 if types <= {int, float} else polars.String
