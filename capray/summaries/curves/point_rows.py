"""Arrange a sweep as horizontal rows, with one row for each point.

This layout replaces the curves if each configuration has a single point, or if `x` is
`configuration`. The values of `by` become headings above the rows.
"""

from collections.abc import Sequence
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.errors import invalid_value
from capray.summaries.curves.about_axes import describe_entry, list_keys, name_groups, read_abouts
from capray.summaries.curves.axes import (
    CONFIGURATION,
    DURATION,
    CurveAxis,
    line_label,
    own_line_label,
    point_of,
    require_dimension,
    split_into_axes,
    split_names,
)
from capray.summaries.points.curve_dimensions import RESULT, find_dimensions, result_name
from capray.sweep.storage.manifest import Manifest

MOST_POINTS = 100  # The rows that a figure has room for.


class PointRow(NamedTuple):
    """A row, which shows the only point of the line `label` on the axis with the index `axis`.

    The row's name is that of its line, followed by `place`, such as `5 nodes`.
    """

    heading: str
    label: str
    place: str
    axis: int


class PointRows(NamedTuple):
    """The rows of a figure, and the axes that hold their trials.

    Attributes:
        common: The values that all rows share, such as `8 s partition, 3 nodes`.
        names: The shorter names that configurations have below their headings, by label.
    """

    axes: list[CurveAxis]
    rows: list[PointRow]
    common: str
    names: dict[str, str]


def wants_rows(
    rows: Sequence[Row], manifest: Manifest, x: str, by: str, overlay: bool | None
) -> bool:
    """Return whether the figure of these trials consists of horizontal rows."""
    if x == CONFIGURATION and overlay is False:
        raise invalid_value("overlay", overlay, f"no value if x is {CONFIGURATION}")
    if x or overlay is False or RESULT in rows[0]:
        return x == CONFIGURATION
    if len(set(map(point_of, rows))) > len(set(map(line_label, rows))):
        return False
    return {*split_names(by)} <= {CONFIGURATION, *list_keys(read_abouts(rows, manifest))}


def arrange_rows(rows: Sequence[Row], manifest: Manifest, by: str) -> PointRows:
    """Return a row for each point, in the order of the sweep within each heading."""
    dimensions = find_dimensions(rows)
    abouts = read_abouts(rows, manifest)
    names = [name for name in split_names(by) if name != CONFIGURATION]
    keys = [name for name in names if name in list_keys(abouts)]
    above = [
        require_dimension("by", it, dimensions, list_keys(abouts)) for it in names if it not in keys
    ]
    is_partitioned = any(row["duration_us"] for row in rows)
    has_lengths = len({(line_label(it), it[DURATION]) for it in rows}) > len(
        {*map(line_label, rows)}
    )
    # Without a partition, a duration that is fixed for each configuration is just its trials' length.
    stated = dimensions if is_partitioned or has_lengths else dimensions[1:]

    def describe(row: Row, chosen: Sequence[object]) -> list[str]:
        return [it.phrases[tick] for it in stated if it in chosen and (tick := it.tick_of(row))]

    headings: dict[str, dict[object, list[Row]]] = {}
    for row in rows:
        entries = (describe_entry(abouts[own_line_label(row)], key) for key in keys)
        points = headings.setdefault(", ".join([*entries, *describe(row, above)]), {})
        points.setdefault((result_name(row), *point_of(row)), []).append(row)
    shown = [(it, trials) for it, own in headings.items() for trials in own.values()][:MOST_POINTS]
    by_duration: dict[str, list[Row]] = {}
    for _, trials in shown:
        by_duration.setdefault(trials[0][DURATION], []).extend(trials)
    axes = [axis for own in by_duration.values() for axis in split_into_axes(own, dimensions)]
    axis_of = {id(row): number for number, axis in enumerate(axes) for row in axis.rows}
    shared = [it for it in dimensions if len(set(map(it.tick_of, rows))) == 1]
    varied = [it for it in dimensions if it not in shared and it not in above]
    short = name_groups(abouts, keys) if keys else {}
    return PointRows(
        axes,
        [
            PointRow(heading, line_label(row), ", ".join(describe(row, varied)), axis_of[id(row)])
            for heading, (row, *_) in shown
        ],
        ", ".join(describe(rows[0], shared)),
        {label: name for label, name in short.items() if name},
    )
