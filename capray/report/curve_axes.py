"""Find the axes that a sweep varies, and the trials that lie on each axis.

An axis is the partition duration, the cluster size or a setting from `Grid.over`. Along one axis
all other axes are held at a fixed value, which the axis names so that a caption can state it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple, TypeVar

from capray.plain_data import Row
from capray.report.figures.interactive.measure_vs_setting import swept_settings
from capray.report.plot_series import pick_size_and_duration
from capray.sweep.user_measures import AXIS_PREFIX

# A setting, a cluster size or a duration gets a log scale if its values span this factor.
LOG_FROM, SIZE_LOG_FROM, DURATION_LOG_FROM = 20, 8, 200
DURATION, NODES = "duration", "nodes"
Value = TypeVar("Value")


class Tick(NamedTuple):
    """A value that a sweep tried, with its position on the axis and its text."""

    position: float
    text: str


class CurveAxis(NamedTuple):
    """A horizontal axis. `trials` holds the rows of each line at each tick."""

    name: str
    title: str
    fixed: tuple[str, ...]
    is_log: bool
    trials: Mapping[str, Mapping[Tick, list[Row]]]
    is_numeric: bool = True  # Otherwise the positions only put the values in order.

    @property
    def ticks(self) -> list[Tick]:
        """The values that any line has, in ascending order."""
        return sorted({tick for points in self.trials.values() for tick in points})

    @property
    def full_title(self) -> str:
        """The axis title with the first of the fixed values, for example `Nodes, 60 s
        partition`.
        """
        scale = ["log scale"] if self.is_log else []
        return ", ".join([self.title, *self.fixed[:1], *scale])

    def restricted_to(self, labels: Collection[str]) -> CurveAxis:
        """Return the axis with the trials of these lines only."""
        return self._replace(trials={key: own for key, own in self.trials.items() if key in labels})

    def followed_seed(self, label: str) -> int | None:
        """Return the seed that most ticks of a line have as their only seed, if all ticks have it."""
        seeds = [{row["seed"] for row in rows} for rows in self.trials[label].values()]
        common = set.intersection(*seeds)
        is_usual = len(common) == 1 and 2 * seeds.count(common) > len(seeds)
        return common.pop() if is_usual else None


def line_label(row: Row) -> str:
    """Return the label of the row's configuration, without the values of swept settings."""
    return str(row.get(f"{AXIS_PREFIX}label") or row["label"])


def find_curve_axes(rows: Sequence[Row], featured: tuple[int, str]) -> list[CurveAxis]:
    """Return the axes with at least two values, or the duration axis alone if there is none.

    `featured` is the cluster size and the partition duration to hold fixed where possible.
    """
    settings = swept_settings(rows)
    unswept, fixed = _hold_settings(rows, settings)
    axes = [
        _duration_axis(unswept, featured[0], fixed),
        _size_axis(unswept, featured[1], fixed),
        *(_setting_axis(rows, name, settings, featured) for name in settings),
    ]
    return [axis for axis in axes if len(axis.ticks) > 1] or axes[:1]


def _hold_settings(rows: Sequence[Row], settings: Sequence[str]) -> tuple[list[Row], list[str]]:
    """Keep the rows at the lowest value of each setting, and describe these values.

    A configuration that also ran without a swept value keeps those rows instead.
    """
    kept, fixed = list(rows), []
    for name in settings:
        column = AXIS_PREFIX + name
        unswept = {line_label(row) for row in kept if row.get(column) is None}
        swept = [row for row in kept if line_label(row) not in unswept]
        kept = [row for row in kept if row.get(column) is None]
        if swept:
            value = min(swept, key=lambda row: _setting_order(row, name))[column]
            kept += [row for row in swept if row[column] == value]
            fixed.append(f"{name} = {value}")
    return kept, fixed


def _setting_order(row: Row, name: str) -> tuple[bool, float, str]:
    number = _setting_number(row, name)
    return number is None, number or 0.0, str(row[AXIS_PREFIX + name])


def _setting_number(row: Row, name: str) -> float | None:
    """Return a setting as a number (a time in seconds), or None if the setting is not numeric."""
    if (time_us := row.get(f"{AXIS_PREFIX}{name.removesuffix('_us')}_us")) is not None:
        return float(time_us) / 1e6
    value = row[AXIS_PREFIX + name]
    return float(value) if isinstance(value, int | float) and not isinstance(value, bool) else None


def _duration_axis(rows: Sequence[Row], nodes: int, fixed: Sequence[str]) -> CurveAxis:
    nodes = value_with_most(rows, NODES, DURATION, nodes)
    rows = [row for row in rows if row[NODES] == nodes]
    # A trial without a partition has no "during the partition", so it only completes a short axis.
    if len({row[DURATION] for row in rows if row["duration_us"]}) > 1:
        rows = [row for row in rows if row["duration_us"]]
    durations_us: dict[str, list[float]] = {}
    for row in rows:
        durations_us.setdefault(row[DURATION], []).append(row["duration_us"])
    ticks = {}
    for text, values in durations_us.items():
        seconds = sum(values) / len(values) / 1e6
        ticks[text] = Tick(seconds, f"{seconds:.4g}" if text[:1].isdigit() else text)
    trials = _group(rows, [ticks[row[DURATION]] for row in rows])
    is_log = _needs_log(list(ticks.values()), DURATION_LOG_FROM)
    return CurveAxis(DURATION, "Partition duration (s)", (_nodes(nodes), *fixed), is_log, trials)


def _size_axis(rows: Sequence[Row], duration: str, fixed: Sequence[str]) -> CurveAxis:
    partitioned = [row for row in rows if row["duration_us"]] or rows
    duration = value_with_most(partitioned, DURATION, NODES, duration)
    rows = [row for row in rows if row[DURATION] == duration]
    ticks = [Tick(row[NODES], str(row[NODES])) for row in rows]
    held = (_partition(rows[0]), *fixed)
    return CurveAxis(NODES, "Nodes", held, _needs_log(ticks, SIZE_LOG_FROM), _group(rows, ticks))


def _setting_axis(
    rows: Sequence[Row], name: str, settings: Sequence[str], featured: tuple[int, str]
) -> CurveAxis:
    column = AXIS_PREFIX + name
    rows = [row for row in rows if row.get(column) is not None]
    places = {(row[NODES], row[DURATION], row["duration_us"]) for row in rows}
    if featured not in {place[:2] for place in places}:
        featured = pick_size_and_duration(sorted(places))
    rows = [row for row in rows if (row[NODES], row[DURATION]) == featured]
    rows, fixed = _hold_settings(rows, [other for other in settings if other != name])
    held = (_partition(rows[0]), _nodes(featured[0]), *fixed)
    numbers = [_setting_number(row, name) for row in rows]
    if None in numbers:
        texts = [text for *_, text in sorted({_setting_order(row, name) for row in rows})]
        ticks = [Tick(texts.index(str(row[column])) + 1, str(row[column])) for row in rows]
        return CurveAxis(name, name, held, False, _group(rows, ticks), is_numeric=False)
    ticks = [Tick(number, f"{number:g}") for number in numbers if number is not None]
    is_time = f"{AXIS_PREFIX}{name.removesuffix('_us')}_us" in rows[0]
    title = f"{name.removesuffix('_us')} (s)" if is_time else name
    return CurveAxis(name, title, held, _needs_log(ticks), _group(rows, ticks))


def value_with_most(rows: Sequence[Row], column: str, varied: str, preferred: Value) -> Value:
    """Return the value of `column` that has the most values of `varied`; `preferred` wins a tie."""
    seen: dict[Value, set[object]] = {}
    for row in rows:
        seen.setdefault(row[column], set()).add(row[varied])
    return max(seen, key=lambda value: (len(seen[value]), value == preferred))


def _group(rows: Sequence[Row], ticks: Sequence[Tick]) -> dict[str, dict[Tick, list[Row]]]:
    trials: dict[str, dict[Tick, list[Row]]] = {}
    for row, tick in zip(rows, ticks, strict=True):
        trials.setdefault(line_label(row), {}).setdefault(tick, []).append(row)
    return trials


def _needs_log(ticks: Sequence[Tick], factor: float = LOG_FROM) -> bool:
    lowest, highest = min(ticks).position, max(ticks).position
    return lowest > 0 and highest / lowest >= factor and len(set(ticks)) > 2


def _nodes(count: int) -> str:
    return "1 node" if count == 1 else f"{count} nodes"


def _partition(row: Row) -> str:
    if not row["duration_us"]:
        return "no partition"
    if not row[DURATION][:1].isdigit():
        return f"partition durations from {row[DURATION]}"
    return f"{row['duration_us'] / 1e6:.4g} s partition"
