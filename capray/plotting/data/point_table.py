"""Build the table that summarizes a sweep, with one row for each point.

A point is one configuration at one cluster size and one partition duration. The values of further
axes are part of a configuration's name. The terminal and the report both show this table.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import groupby
from statistics import fmean
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.common.theme import format_duration, percent
from capray.measures.conditions import never_ended
from capray.measures.findings import has_reads_and_writes
from capray.plotting.data.applicability import (
    has_few_requests,
    has_remote_clients,
    is_loss_measurable,
    overwrites_conflicting_writes,
    stale_reads_apply,
)
from capray.plotting.data.partition_sides import AVAILABILITY_OF, SIDES, measured_sides
from capray.plotting.data.plot_series import measure_value, names_by_label
from capray.plotting.data.summary_by_database import STALE_COLUMNS, list_linearizability_verdicts
from capray.plotting.prose.conditions import convergence_window_us, split_of
from capray.plotting.prose.mean_text import NO_VALUE, format_mean_count
from capray.plotting.prose.spread import format_range, format_share_range
from capray.plotting.prose.unsettled_trials import can_grow, mark_growth

Trials = Sequence[Row]  # The result rows of one point.
OMISSION_MARK = "*"


class PointCell(NamedTuple):
    """One value in the table."""

    text: str
    is_bad: bool = False  # Whether it shows an anomaly, or replicas that did not converge.
    spread: str = ""  # The range of the single trials, if they differ.
    scope: str = ""  # The trials for which `text` holds, if it does not hold for all.
    omitted: int = 0  # The number of trials that a mean leaves out, because they have no value.
    is_lower_bound: bool = False


class PointColumn(NamedTuple):
    """A column with a heading of two lines, and with a cell for each point.

    Adjacent columns with the same `above` share that line of their headings.
    """

    above: str
    below: str
    cells: Sequence[PointCell]
    is_optional: bool = False  # Whether a terminal without room for the column leaves it out.


class PointTable(NamedTuple):
    """The points of a sweep, with the columns that identify them and those of their results."""

    points: Sequence[Trials]
    headings: Mapping[str, str]  # The name above the points of each label.
    axes: Sequence[PointColumn]
    results: Sequence[PointColumn]

    def sections(self) -> Iterator[tuple[str, list[int]]]:
        """Yield the heading of each configuration with the indexes of its points."""
        for label, own in groupby(range(len(self.points)), lambda it: self.points[it][0]["label"]):
            yield self.headings[label], list(own)


def group_by_point(rows: Sequence[Row]) -> list[Trials]:
    """Group sorted and normalized rows by point, and keep each configuration's points together."""
    by_label: dict[str, dict[tuple[int, str], list[Row]]] = {}
    for row in rows:
        own = by_label.setdefault(row["label"], {})
        own.setdefault((row["nodes"], row["duration"]), []).append(row)
    return [trials for own in by_label.values() for trials in own.values()]


def build_point_table(points: Sequence[Trials], splits: Mapping[str, str]) -> PointTable:
    """Return the table of some points. `splits` has the text that follows a label's name."""

    def column(above: str, below: str, cell: Callable[[Trials], PointCell]) -> PointColumn:
        return PointColumn(above, below, list(map(cell, points)))

    has_partition = any(trials[0]["duration_us"] for trials in points)
    axes = (
        column("", "Nodes", lambda trials: PointCell(str(trials[0]["nodes"]))),
        column(
            "",
            "Partition" if has_partition else "Duration",
            lambda trials: PointCell(_format_length(trials[0], has_partition)),
        ),
    )
    rpo = column("", "RPO", lambda trials: _loss_cell(trials, "lost_write_time_us", _format_time))
    results = [
        *_availability_columns(points),
        column("Stale", "reads", stale_reads_cell),
        column("Lost", "writes", lost_writes_cell),
        *([rpo._replace(is_optional=True)] if any(it.is_bad for it in rpo.cells) else []),
        column("Over-", "written", _overwritten_cell),
        column("Linear-", "izable", _linearizable_cell),
        column("Time to", "converge", _convergence_cell),
    ]
    headings = {
        label: f"{name}, {splits[label]}" if splits.get(label) else name
        for label, name in names_by_label(trials[0] for trials in points).items()
    }
    return PointTable(points, headings, [it for it in axes if len(set(it.cells)) > 1], results)


def _format_length(row: Row, has_partition: bool) -> str:
    """Return a point's duration without rounding, so that no two points look the same."""
    length: str = row["duration"]
    fixed = re.fullmatch(r"([\d.]+) ?([a-z]+)", length)  # Anything else names a distribution.
    text = " ".join(fixed.groups()) if fixed else length
    if has_partition and not row["duration_us"]:
        return "none" if fixed and not float(fixed[1]) else f"none, {text}"
    return text


def _format_time(time_us: float) -> str:
    if 0 < time_us < 1000:
        return "<1 ms"
    return format_duration(time_us) if time_us else "0 s"


def _mean_cell(values: Sequence[float | None], show: Callable[[float], str]) -> PointCell:
    """Return the mean of the trials' values, with a mark if some trials have none."""
    known = [value for value in values if value is not None]
    if not known:
        return PointCell(NO_VALUE)
    omitted = len(values) - len(known)
    return PointCell(
        show(fmean(known)) + (OMISSION_MARK if omitted else ""),
        spread=format_share_range(known) if show is percent else format_range(known, show),
        omitted=omitted,
    )


def shown_sides(trials: Trials) -> list[tuple[str, ...]]:
    """Return each trial's two sides, or nothing if the point gets only an overall availability.

    The halves of an even split are named after their nodes, which can differ between trials. The
    half with node 0 comes first.
    """
    if has_remote_clients(trials[0]) or any(len(split_of(row)) > 2 for row in trials):
        return []
    sides = list(map(measured_sides, trials))
    if set(sides) - {()} == {SIDES}:
        return [SIDES] * len(trials)
    return sides if all(len(own) == 2 and own != SIDES for own in sides) else []


def _availability_columns(points: Sequence[Trials]) -> list[PointColumn]:
    """Return a column for each side of the partition, or one column if no point has two sides."""
    sides = list(map(shown_sides, points))
    pairs = list(map(_availability_cells, points, sides))
    first, second = zip(*pairs)
    if not any(sides):
        return [PointColumn("", "Availability", second)]
    is_even = not any(SIDES in own for own in sides)
    names = ("1st half", "2nd half") if is_even else ("minority", "majority")
    return [PointColumn("Availability", name, own) for name, own in zip(names, (first, second))]


def _availability_cells(trials: Trials, sides: Sequence[tuple[str, ...]]) -> list[PointCell]:
    if has_few_requests(trials):
        return [PointCell("too few")] * 2
    if not sides:
        values = [measure_value(row, "availability_during") for row in trials]
        return [PointCell("overall"), _mean_cell(values, percent)]
    return [
        _mean_cell([row.get(AVAILABILITY_OF + name) for row, name in zip(trials, names)], percent)
        for names in zip(*sides)
    ]


def stale_reads_cell(trials: Trials) -> PointCell:
    """Return the fraction of the successful reads during the faults that were stale."""
    values = list(map(_stale_fraction, trials))
    if not (any(values) or stale_reads_apply(trials)):
        return PointCell(NO_VALUE)
    cell = _mark_bound(_mean_cell(values, percent), trials, STALE_COLUMNS[0])
    return cell._replace(is_bad=any(values))


def _stale_fraction(row: Row) -> float | None:
    by_write_order, by_history = (measure_value(row, column) for column in STALE_COLUMNS)
    fraction = by_history if by_write_order is None else by_write_order
    return fraction if fraction or has_reads_and_writes(row) else None


def lost_writes_cell(trials: Trials) -> PointCell:
    """Return the number of acknowledged writes that a whole trial lost."""
    return _loss_cell(trials, "lost_writes", format_mean_count)


def _loss_cell(trials: Trials, column: str, show: Callable[[float], str]) -> PointCell:
    values = [
        row.get(column) if is_loss_measurable(row) and row.get("operations_write") != 0 else None
        for row in trials
    ]
    return _mark_bound(_mean_cell(values, show), trials, column)._replace(is_bad=any(values))


def _mark_bound(cell: PointCell, trials: Trials, column: str) -> PointCell:
    is_bound = cell.text != NO_VALUE and can_grow(trials, column)
    return cell._replace(text=mark_growth(cell.text, is_bound), is_lower_bound=is_bound)


def _overwritten_cell(trials: Trials) -> PointCell:
    cell = _loss_cell(trials, "discarded_writes", format_mean_count)
    if not any(map(overwrites_conflicting_writes, trials)):
        return cell._replace(is_bad=False)
    return cell if cell.is_bad else PointCell("some", True)  # Older results lack the count.


def _linearizable_cell(trials: Trials) -> PointCell:
    verdicts = list_linearizability_verdicts(trials)
    valid = verdicts.count("valid")
    checked = valid + verdicts.count("invalid")
    if not checked:
        return PointCell(NO_VALUE)
    omitted = len(trials) - checked
    text = f"{valid} of {checked}{OMISSION_MARK if omitted else ''}"
    return PointCell(text, valid < checked, omitted=omitted)


def _convergence_cell(trials: Trials) -> PointCell:
    """Return the time to converge, or else how long the trials that did not converge waited.

    The mean of the other trials is not shown then, because it would be too low.
    """
    diverged = sum(never_ended(row, "convergence_us") for row in trials)
    if not diverged:
        return _mean_cell([row.get("convergence_us") for row in trials], _format_time)
    window_us = convergence_window_us(trials)
    text = f">{format_duration(window_us)}" if window_us else "never"
    scope = f"({diverged} of {len(trials)})" if diverged < len(trials) else ""
    return PointCell(text, True, scope=scope)
