"""Any measure against a setting that was swept.

Decides: what makes a line: a store, and the other settings that were swept with this one.
May not know: what a setting does. The table says where on the grid a trial stands: `grid_label` is
the store, `grid_rate` a value, and a time has a column in microseconds beside it.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import partial
from typing import Any

from capray.report.figures.interactive.measure_vs_axis import Axis, Plain, plot_measures_vs_axis
from capray.report.pages.labels_and_captions import select_measure_columns
from capray.report.plot_series import Row
from capray.sweep.user_measures import GRID


def plot_measures_vs_settings(rows: Sequence[Row]) -> dict[str, Plain]:
    """A figure for each setting that was swept, by its name. `rows`: of one size and one length of
    the cut."""
    names = swept_settings(rows)
    drawn = {}
    for name in names:
        others = [one for one in names if one != name]
        there = [_on_line(row, others) for row in rows if row.get(GRID + name) is not None]
        place = {_value(row, name): _in_order(row, name) for row in there}
        values = sorted(place, key=place.__getitem__)
        numbers = [place[value][0] for value in values]
        positions = numbers if all(map(math.isfinite, numbers)) else ()
        axis = Axis(name.replace("_", " "), values, partial(_value, name=name), positions)
        figure = plot_measures_vs_axis(there, axis, select_measure_columns(rows))
        if figure is not None:
            drawn[axis.title] = figure
    return drawn


def swept_settings(rows: Sequence[Row]) -> list[str]:
    """The settings that the trials go over, by their names."""
    columns = dict.fromkeys(name for row in rows for name in row if name.startswith(GRID))
    columns.pop(f"{GRID}label", None)
    times = {name for name in columns if name.endswith("_us") and name[:-3] in columns}
    return [name.removeprefix(GRID) for name in columns if name not in times]


def _on_line(row: Row, others: Sequence[str]) -> Row:
    """The row on the line that it belongs to; `variant` is what the table of trials calls it."""
    said = [f"{name.replace('_', ' ')} {row[GRID + name]}" for name in others if GRID + name in row]
    line = ", ".join([str(row.get(f"{GRID}label") or row["label"]), *said])
    return {**row, "label": line, "name": line, "variant": row["label"]}


def _value(row: Row, name: str) -> str:
    return str(row[GRID + name])


def _in_order(row: Row, name: str) -> tuple[float, Any]:
    """What a value is sorted by: its time, its number, or itself."""
    value = row.get(f"{GRID}{name}_us", row[GRID + name])
    return (float(value), "") if isinstance(value, int | float) else (float("inf"), str(value))
