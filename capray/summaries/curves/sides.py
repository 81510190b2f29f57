"""Handle partitions that have no minority and majority side, such as an even split.

By default, a figure shows the availability of the minority and the majority. If a partition has no
such sides, the figure shows the availability of all clients instead. If the user's `metrics` name
those sides, the availability of all clients is added to them.
"""

from collections.abc import Iterable, Sequence

from capray.common.plain_data import Row
from capray.summaries.curves.axes import CurveAxis, line_label
from capray.summaries.points.partition_sides import SIDES, measured_sides


def lacks_majority(row: Row) -> bool:
    """Return whether a trial has a partition that does not split into a minority and a majority.

    An example is a 2:2 split. The result is False for a trial without a partition.
    """
    return measured_sides(row) not in ((), SIDES)


def mixes_even_and_uneven_splits(axes: Sequence[CurveAxis]) -> bool:
    """Return whether a configuration has a minority and a majority at only some of its points."""
    rows = [row for axis in axes for row in axis.rows if row["duration_us"]]
    with_minority = {
        line_label(row) for row in rows if row.get("availability_during_minority") is not None
    }
    return any(line_label(row) in with_minority and lacks_majority(row) for row in rows)


def explain_missing_sides(rows: Iterable[Row]) -> str:
    """Return a clause that says why some trials have no minority or majority availability.

    An example is `an even split has no minority`.
    """
    if any(len(measured_sides(row)) > 2 for row in rows):
        return "some partitions have no majority side"
    return "an even split has no minority"


def column_of_all_clients(column: str) -> str:
    """Map the column of one side's availability to the matching column for all clients.

    Any other column is returned unchanged.

    >>> column_of_all_clients("availability_during_minority_write")
    'availability_during_write'
    """
    if not column.startswith("availability_during_"):
        return column
    return "_".join(part for part in column.split("_") if part not in SIDES)


def cover_all_clients(columns: Sequence[str], rows: Sequence[Row]) -> list[str]:
    """Return the metric `columns`, adding the availability of all clients if some trial needs it.

    A trial needs it if its partition has no minority and majority side, as in a 2:2 split. If
    `rows` has no such trial, the columns are returned unchanged.

    Otherwise, a column such as `availability_during_minority_write` is preceded by its counterpart
    for all clients, `availability_during_write`. The minority's or majority's own column is kept
    only if some trial has a value for it.
    """
    if not any(map(lacks_majority, rows)):
        return list(columns)
    covering = []
    for column in columns:
        covering.append(column_of_all_clients(column))
        if any(row.get(column) is not None for row in rows):
            covering.append(column)
    return list(dict.fromkeys(covering))
