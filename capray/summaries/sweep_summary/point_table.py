"""Build the table that summarizes a sweep, with one row for each point.

A point is one configuration at one cluster size and one partition duration. The values of further
axes are part of a configuration's name. The terminal and the report both show this table.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.common.theme import format_duration, percent
from capray.measures.definition import Anomaly
from capray.measures.findings import anomaly_kind_of, unit_of
from capray.measures.measure import definition_of
from capray.measures.promises import NOT_PROMISED, Promise, lacks_promise
from capray.measures.reading_types import Kind, Reading
from capray.measures.readings import RPO, WRITE_OUTAGE, combine, is_of_some_keys, read
from capray.measures.wording import NO_VALUE, word
from capray.summaries.captions.conditions import SOME_KEYS
from capray.summaries.captions.mean_text import format_custom_number, format_mean_count
from capray.summaries.headline.spread import format_range, format_share_range
from capray.summaries.headline.summary_by_database import STALE_COLUMNS
from capray.summaries.points.applicability import (
    has_few_requests,
    has_remote_clients,
    overwrites_conflicting_writes,
    read_loss,
    stale_reads_apply,
)
from capray.summaries.points.metric_titles import title_of
from capray.summaries.points.partition_sides import (
    AVAILABILITY_OF,
    SIDES,
    measured_sides,
    name_measured_sides,
    split_of,
)
from capray.summaries.points.plot_series import names_by_label, read_point

Trials = Sequence[Row]  # The result rows of one point.
LOSS_COLUMNS = ("lost_writes", RPO, "discarded_writes")
HEADINGS = {  # The usual metrics after the availability, with the two lines of their headings.
    WRITE_OUTAGE: ("Write", "outage"),
    STALE_COLUMNS[0]: ("Stale", "reads"),
    "lost_writes": ("Lost", "writes"),
    RPO: ("", "RPO"),
    "discarded_writes": ("Over-", "written"),
    "linearizable": ("Linear-", "izable"),
    "convergence_us": ("Time to", "converge"),
}


class PointCell(NamedTuple):
    """One value in the table."""

    text: str
    is_bad: bool = False  # Whether it shows an anomaly, or replicas that did not converge.
    spread: str = ""  # The range of the single trials, if they differ.
    scope: str = ""  # The trials or the keys for which `text` holds, if it does not hold for all.
    reading: Reading = Reading("", Kind.NOT_APPLICABLE)


class PointColumn(NamedTuple):
    """A column with a heading of two lines, and with a cell for each point.

    Adjacent columns with the same `above` share that line of their headings.
    """

    above: str
    below: str
    cells: Sequence[PointCell]
    is_optional: bool = False  # Whether a terminal without room for the column leaves it out.
    is_text: bool = False  # Whether the cells are words, which are aligned on the left.
    metric: str = ""  # The result column that the cells show, unless they show an availability.


class PointTable(NamedTuple):
    """The points of a sweep, with the columns that identify them and those of their results."""

    points: Sequence[Trials]
    headings: Mapping[str, str]  # The name above the points of each label.
    axes: Sequence[PointColumn]
    results: Sequence[PointColumn]
    labels: Sequence[str] = ()  # Each row's key in `headings`, unless it is its trials' label.
    zero_metrics: Sequence[str] = ()  # The metrics without a column, because they are always 0.

    @property
    def columns(self) -> list[PointColumn]:
        """The columns in the order in which they are shown."""
        return [*self.axes, *self.results]

    def sections(self) -> Iterator[tuple[str, list[int]]]:
        """Yield the heading of each configuration with the indexes of its points."""
        labels = self.labels or [trials[0]["label"] for trials in self.points]
        for label, own in groupby(range(len(labels)), labels.__getitem__):
            yield self.headings[label], list(own)


def group_trials_by_point(rows: Sequence[Row]) -> list[Trials]:
    """Return a list of trials for each point (configuration, cluster size and partition duration).

    The points of one configuration are adjacent, and otherwise keep the order of `rows`. The caller
    must have sorted the rows and given equal durations the same spelling.
    """
    by_label: dict[str, dict[tuple[int, str], list[Row]]] = {}
    for row in rows:
        own = by_label.setdefault(row["label"], {})
        own.setdefault((row["nodes"], row["duration"]), []).append(row)
    return [trials for own in by_label.values() for trials in own.values()]


def build_point_table(
    points: Sequence[Trials], splits: Mapping[str, str], named: Sequence[str] = ()
) -> PointTable:
    """Return the table with one row for each point, given the trials of each point.

    `splits` maps a configuration's label to a text for its heading, such as `split 1|4`. `named`
    has the result columns that the user asked for, which follow the usual ones.
    """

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
    metrics = list(_metric_columns(points, named))
    zero = [it.metric for it in metrics if _is_always_zero(it) and it.metric not in named]
    results = [*_availability_columns(points), *(it for it in metrics if it.metric not in zero)]
    headings = {
        label: f"{name}, {splits[label]}" if splits.get(label) else name
        for label, name in names_by_label(trials[0] for trials in points).items()
    }
    varying = [it for it in axes if len({cell.text for cell in it.cells}) > 1]
    return PointTable(points, headings, varying, results, zero_metrics=zero)


def _metric_columns(points: Sequence[Trials], named: Sequence[str]) -> Iterator[PointColumn]:
    """Yield the columns after the availability: the usual metrics, and then those in `named`."""
    for metric in dict.fromkeys([*HEADINGS, *named]):
        if metric == "discarded_writes":
            cells = list(map(_overwritten_cell, points))
        else:
            cells = [metric_cell(trials, metric) for trials in points]
        is_optional = metric == RPO and metric not in named
        if is_optional and not any(cell.is_bad for cell in cells):
            continue
        has_no_fault = all(cell.reading.kind is Kind.NOT_APPLICABLE for cell in cells)
        if metric == WRITE_OUTAGE and metric not in named and has_no_fault:
            continue
        above, below = HEADINGS.get(metric) or _split_heading(
            title_of(metric, [row for trials in points for row in trials])
        )
        yield PointColumn(above, below, cells, is_optional, metric=metric)


def _split_heading(title: str) -> tuple[str, str]:
    """Break a title into the two lines that make its column narrowest.

    >>> _split_heading("Bad seconds"), _split_heading("Retries")
    (('Bad', 'seconds'), ('', 'Retries'))
    """
    words = title.split(" ")
    breaks = ((" ".join(words[:at]), " ".join(words[at:])) for at in range(len(words)))
    return min(breaks, key=lambda lines: max(map(len, lines)))


def _is_always_zero(column: PointColumn) -> bool:
    """Return whether every cell is exactly 0. A bound, or a cell that omits trials, is not."""
    # The cells count the linearizable trials, whose 0 is the worst result, or say "none".
    if column.metric in ("linearizable", WRITE_OUTAGE):
        return False
    return all(cell.reading.exact == 0 and not cell.is_bad for cell in column.cells)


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


def _mean_cell(readings: Sequence[Reading], show: Callable[[float], str]) -> PointCell:
    """Return a table cell with the mean and the range of the readings, formatted by `show`."""
    mean = combine(readings)
    text = word(mean, show)
    if mean.never_ended:  # The number of such trials gets a line of its own.
        text, bracket, scope = text.partition(" (")
        return PointCell(text, True, scope=bracket.strip() + scope, reading=mean)
    known = [it.position for it in readings if it.position is not None]
    spread = format_share_range(known) if show is percent else format_range(known, show)
    return PointCell(text, spread=spread, reading=mean)


def shown_sides(trials: Trials) -> list[tuple[str, ...]]:
    """Return, for each trial, the names of the two sides whose availability the table shows.

    The names are those in the result columns: `("minority", "majority")`, or `("n0n1", "n2n3")` for
    an even split. In an even split, the half with node 0 comes first, and the halves can differ
    between trials.

    The list is empty if the table shows only an overall availability for these trials.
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
    split = [row for trials, own in zip(points, sides) if own for row in trials]
    names = name_measured_sides(split) or SIDES
    return [PointColumn("Availability", name, own) for name, own in zip(names, (first, second))]


def _availability_cells(trials: Trials, sides: Sequence[tuple[str, ...]]) -> list[PointCell]:
    if has_few_requests(trials):
        return [PointCell("too few")] * 2
    if not sides:
        values = [read_point([row], "availability_during") for row in trials]
        return [PointCell("overall"), _mean_cell(values, percent)]
    return [
        _mean_cell([read(row, AVAILABILITY_OF + name) for row, name in zip(trials, names)], percent)
        for names in zip(*sides)
    ]


def stale_reads_cell(trials: Trials) -> PointCell:
    """Return the cell with the stale fraction of the successful reads during the faults."""
    return metric_cell(trials, STALE_COLUMNS[0])


def lost_writes_cell(trials: Trials) -> PointCell:
    """Return the cell with the mean number of acknowledged writes that a whole trial lost."""
    return metric_cell(trials, "lost_writes")


def _loss_cell(trials: Trials, column: str, show: Callable[[float], str]) -> PointCell:
    cell = _mean_cell([read_loss(row, column) for row in trials], show)
    return cell._replace(is_bad=bool(cell.reading.position))


def _overwritten_cell(trials: Trials) -> PointCell:
    cell = metric_cell(trials, "discarded_writes")
    if not any(map(overwrites_conflicting_writes, trials)):
        return cell._replace(is_bad=False)
    return cell if cell.is_bad else PointCell("some", True)  # Older results lack the count.


def _linearizable_cell(trials: Trials) -> PointCell:
    mean = combine(read(row, "linearizable") for row in trials)
    if mean.exact == 1 and any(lacks_promise(row, Promise.LINEARIZABILITY) for row in trials):
        return PointCell(NOT_PROMISED, reading=mean)
    return PointCell(count_linearizable(mean), mean.position not in (None, 1), reading=mean)


def count_linearizable(mean: Reading) -> str:
    """Return how many trials were linearizable, as in `2 of 3`, given that metric's mean."""
    return word(mean, lambda fraction: f"{round(fraction * mean.counted)} of {mean.counted}")


def metric_cell(trials: Trials, column: str) -> PointCell:
    """Return the table cell that shows the metric `column` for the trials of one point.

    This works for any metric, including those that the table of points has no column for.
    """
    if column == "linearizable":
        return _linearizable_cell(trials)
    format_number = format_mean_count if definition_of(column) else format_custom_number
    show = {"us": _format_time, "share": percent}.get(unit_of(column), format_number)
    if column in LOSS_COLUMNS:
        return _loss_cell(trials, column, show)
    cell = _mean_cell([read_point([row], column) for row in trials], show)
    if any(is_of_some_keys(row, column) for row in trials):
        return cell._replace(scope=f"{cell.scope} ({SOME_KEYS})".strip())
    if anomaly_kind_of(column) is not Anomaly.STALE_READS:
        return cell
    if cell.reading.position:
        return cell._replace(is_bad=True)
    return cell if stale_reads_apply(trials) else PointCell(NO_VALUE)
