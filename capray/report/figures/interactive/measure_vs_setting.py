"""Plot any metric against a setting that a sweep varies.

There is one line for each combination of a configuration and the values of the other swept
settings. The `grid_` columns of a result row hold these: `grid_label` is the configuration, and
`grid_rate` is the value of the setting `rate`. A duration also has a column in microseconds.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import partial
from typing import Any

from capray.plain_data import Row
from capray.report.figures.interactive.measure_vs_axis import Axis, Plain, plot_measures_vs_axis
from capray.report.pages.labels_and_captions import select_measure_columns
from capray.sweep.user_measures import AXIS_PREFIX


def plot_measures_vs_settings(rows: Sequence[Row]) -> dict[str, Plain]:
    """Return a figure for each swept setting that has metrics to plot.

    The key is the setting's name, with spaces instead of underscores. All `rows` must have the same
    cluster size and partition duration.
    """
    names = swept_settings(rows)
    drawn = {}
    for name in names:
        others = [other for other in names if other != name]
        line_rows = [
            _assign_to_line(row, others) for row in rows if row.get(AXIS_PREFIX + name) is not None
        ]
        sort_keys = {_value(row, name): _sort_key(row, name) for row in line_rows}
        values = sorted(sort_keys, key=sort_keys.__getitem__)
        numbers = [sort_keys[value][0] for value in values]
        positions = numbers if all(map(math.isfinite, numbers)) else ()
        axis = Axis(name.replace("_", " "), values, partial(_value, name=name), positions)
        figure = plot_measures_vs_axis(line_rows, axis, select_measure_columns(rows))
        if figure is not None:
            drawn[axis.title] = figure
    return drawn


def swept_settings(rows: Sequence[Row]) -> list[str]:
    """Return the names of the settings that a sweep varies, taken from its `grid_` columns."""
    columns = dict.fromkeys(name for row in rows for name in row if name.startswith(AXIS_PREFIX))
    columns.pop(f"{AXIS_PREFIX}label", None)
    times = {name for name in columns if name.endswith("_us") and name[:-3] in columns}
    return [name.removeprefix(AXIS_PREFIX) for name in columns if name not in times]


def _assign_to_line(row: Row, others: Sequence[str]) -> Row:
    """Relabel a row with its configuration and the values of the settings `others`.

    The original label moves to `variant`, because a click looks for that label in the table of
    trials.
    """
    settings = [
        f"{name.replace('_', ' ')} {row[AXIS_PREFIX + name]}"
        for name in others
        if AXIS_PREFIX + name in row
    ]
    line = ", ".join([str(row.get(f"{AXIS_PREFIX}label") or row["label"]), *settings])
    return {**row, "label": line, "name": line, "variant": row["label"]}


def _value(row: Row, name: str) -> str:
    return str(row[AXIS_PREFIX + name])


def _sort_key(row: Row, name: str) -> tuple[float, Any]:
    """Return the sort key of a setting's value: durations and numbers first, then text."""
    value = row.get(f"{AXIS_PREFIX}{name}_us", row[AXIS_PREFIX + name])
    return (float(value), "") if isinstance(value, int | float) else (float("inf"), str(value))
