"""Rows of a sweep -> lines, points and intervals: what every figure and table of the report is
drawn from.

Decides: which rows make a point, and what a column means in a trial without a cut.
May not know: how a point is drawn, how a measure is defined. A row is one trial: its coordinates
(`label`, `nodes`, `duration`, `duration_us`, `shape`, `seed`) and the measures of docs/measures.md.
Intervals are over seeds only (docs/measures.md, "Statistics"): rows of one seed are averaged first.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from typing import Any, NamedTuple

from capray.errors import duration_us, show_us
from capray.measures.measure import definition_of
from capray.sweep.stats import mean_interval, wilson_interval
from capray.sweep.user_measures import GRID, is_user_measure

Row = dict[str, Any]
OF_RESULT = "of result"  # where two results are laid over one another: the column with a row's own
WORKLOAD = "workload in words"  # The column that describes a point's workload for captions.
BROKE = "what broke"  # the column with a point's faults beside its cut, in words
MINUTE_US = 60_000_000  # the length of the cut that is shown first: by then all have a new leader
SHOWN_US = 20_000_000  # where there is no such cut, the nearest to this one
DEFAULT_DEADLINE_US = 1_000_000  # capray.scenario.workload.Workload.deadline_us
FOR_ALL_SIZES = {  # what a name says instead of the number of machines
    "all {}": "all",
    "{} machines must": "most machines must",
    " of {},": " machines,",
    "{}": "n",
}
_SERVED = "^(availability|stale_share|stale_share_ordered|operations|lost_writes)"
MEMBERS = re.compile(
    _SERVED + r"_during_(n\d+)+"
)  # who was served on sides named by their machines
_WHO_WAS_SERVED = re.compile(_SERVED + "(_worst_node)?_(before|during)")
_NARROWED = re.compile(r"_during(?=_|$)(_(majority|minority|largest))?")


class Estimate(NamedTuple):
    """A mean over seeds with its 95 % interval (None with one seed), and the number of trials
    behind it."""

    mean: float
    low: float | None
    high: float | None
    trials: int


class Point(NamedTuple):
    """One point of a line: `duration` as the sweep writes it (`10s`, or a named distribution), its
    mean length, and its trials."""

    duration: str
    duration_us: float
    rows: list[Row]


def sort_rows(rows: Iterable[Row], names: Sequence[str] = ()) -> list[Row]:
    """The rows in a fixed order, whatever order they were finished in: labels as in `names` (the
    sweep's variants), others by name; then size, duration, seed."""
    place = {name: i for i, name in enumerate(names)}
    return sorted(
        rows,
        key=lambda row: (
            place.get(str(row.get("label")), len(place)),
            str(row.get("label")),
            row.get("nodes") or 0,
            row.get("duration_us") or 0,
            str(row.get("duration")),
            row.get("seed") or 0,
        ),
    )


def normalize_rows(rows: Iterable[Row]) -> list[Row]:
    """The rows with every coordinate filled in. Where one label was cut in several shapes, the
    shape joins the label, and a trial without a cut stands for each of them."""
    rows = [_filled(row) for row in rows]
    shapes: dict[str, list[str]] = {}
    for row in rows:
        seen = shapes.setdefault(row["label"], [])
        if row["shape"] != "none" and row["shape"] not in seen:
            seen.append(row["shape"])
    out = []
    for row in rows:
        several = shapes[row["label"]]
        if len(several) < 2:
            out.append(row)
            continue
        out += [
            {**row, "label": f"{row['label']}, {shape}", "name": f"{_name(row)}, {shape}"}
            for shape in several
            if row["shape"] in (shape, "none")
        ]
    return out


def _name(row: Row) -> str:
    return str(row.get("name") or row["label"])


def _filled(row: Row) -> Row:
    us = row.get("duration_us") or 0
    filled = {
        "label": str(row.get("label") or row.get("policy") or "?"),
        "nodes": row.get("nodes") or 0,
        "duration_us": us,
        "duration": str(row.get("duration") or show_us(us)),
        "shape": str(row.get("shape") or ("none" if not us else "cut")),
        "seed": row.get("seed", 0),
    }
    whole = all(name in row and row[name] == value for name, value in filled.items())
    return row if whole else {**row, **filled}  # a sweep's rows are whole, and may be many


def labels(rows: Iterable[Row]) -> list[str]:
    """The lines, in the order of their first row."""
    return list(dict.fromkeys(row["label"] for row in rows))


def names_by_label(rows: Iterable[Row]) -> dict[str, str]:
    """What each label is called where people read: its plain name, or itself. A name that says how
    many machines there are says it for all sizes where the rows are of several."""
    names: dict[str, dict[str, None]] = {}
    for row in rows:
        names.setdefault(row["label"], {})[_name(row)] = None
    return {label: merge_names_across_sizes(list(own)) for label, own in names.items()}


def result_by_label(rows: Iterable[Row]) -> dict[str, str]:
    """The result that each label's rows are of, where two are compared; else nothing."""
    return {row["label"]: row[OF_RESULT] for row in rows if OF_RESULT in row}


def merge_names_across_sizes(names: Sequence[str]) -> str:
    """One name for a store that is called otherwise at each size.

    >>> merge_names_across_sizes(["writing to all 3 machines", "writing to all 5 machines"])
    'writing to all machines'
    """
    parts = [re.split(r"(\d+)", name) for name in names]
    if len(names) == 1 or len({len(one) for one in parts}) > 1:
        return names[-1]
    one = "".join(same[0] if len(set(same)) == 1 else "{}" for same in zip(*parts))
    for numbered, plain in FOR_ALL_SIZES.items():
        one = one.replace(numbered, plain)
    return one


def sizes(rows: Iterable[Row]) -> list[int]:
    """The numbers of nodes, ascending."""
    return sorted({row["nodes"] for row in rows})


def main_size(rows: Iterable[Row]) -> int:
    """The cluster size that figures open with; 0 without rows."""
    places = [(row["nodes"], row["duration"], row["duration_us"]) for row in rows]
    return pick_size_and_duration(places)[0] if places else 0


def pick_size_and_duration(places: Iterable[tuple[int, str, float]]) -> tuple[int, str]:
    """The cluster size and the length of the cut that a page opens with, of all that there are
    (nodes, length, microseconds): the size with most lengths, of those the nearest to five
    machines; a minute, or else the length nearest to 20 s, of two the longer one."""
    lengths: dict[int, dict[str, float]] = {}
    for nodes, text, us in places:
        lengths.setdefault(nodes, {})[text] = us
    nodes = min(lengths, key=lambda n: (-len(lengths[n]), abs(n - 5), n))
    own = lengths[nodes]
    wanted = MINUTE_US if MINUTE_US in own.values() else SHOWN_US
    return nodes, min(own, key=lambda text: (not own[text], abs(own[text] - wanted), -own[text]))


def build_series(rows: Iterable[Row], label: str, nodes: int) -> list[Point]:
    """The points of one line by duration, shortest first."""
    by_duration: dict[str, list[Row]] = {}
    for row in rows:
        if row["label"] == label and row["nodes"] == nodes:
            by_duration.setdefault(row["duration"], []).append(row)
    points = [
        Point(duration, sum(row["duration_us"] for row in group) / len(group), group)
        for duration, group in by_duration.items()
    ]
    return sorted(points, key=lambda point: (point.duration_us, point.duration))


def measure_value(row: Row, column: str) -> float | None:
    """A measure of one trial. In a trial without a cut there is no `during` and there are no sides:
    the same measure over the whole trial."""
    value = row.get(column)
    if value is None and not row["duration_us"]:
        value = row.get(_NARROWED.sub("", column))
    return None if value is None or isinstance(value, str) else float(value)


def project_columns(rows: Iterable[Row], columns: Iterable[str]) -> list[Row]:
    """The rows with these columns alone (and, for a trial without a cut, what stands for them): a
    row of all measures takes some 30 kB. Who was served, on any side, is kept too."""
    kept = list(
        dict.fromkeys(one for column in columns for one in (column, _NARROWED.sub("", column)))
    )
    named: dict[tuple[str, ...], list[str]] = {}  # by the columns that a row has: few kinds of them
    seen: dict[Any, Any] = {}  # equal values are one: most are 0, 1 or null
    out = []
    for row in rows:
        there = tuple(row)
        if there not in named:
            more = [
                name
                for name in there
                if _WHO_WAS_SERVED.match(name) or is_user_measure(name) or name.startswith(GRID)
            ]
            whole = [_NARROWED.sub("", name) for name in more]
            named[there] = [*kept, *more, *whole]
        out.append(
            {
                name: seen.setdefault((type(row[name]), row[name]), row[name])
                for name in named[there]
                if row.get(name) is not None
            }
        )
    return out


def by_seed(rows: Iterable[Row], of: Callable[[Row], float | None]) -> dict[int, list[float]]:
    """The values that are known, by seed."""
    out: dict[int, list[float]] = {}
    for row in rows:
        known = of(row)
        if known is not None:
            out.setdefault(row["seed"], []).append(known)
    return out


def estimate(rows: Iterable[Row], column: str) -> Estimate | None:
    """Mean and interval of a column over seeds; None where no trial has it. The interval ends where
    the measure does."""
    estimated = estimate_over_seeds(by_seed(rows, lambda row: measure_value(row, column)))
    return estimated if estimated is None else clamp_interval(estimated, *measure_bounds(column))


@cache
def measure_bounds(column: str) -> tuple[float, float]:
    """Between which values a measure can be: a share from 0 to 1, one of the user's own
    anywhere."""
    definition = definition_of(column)
    if definition is None:
        return -math.inf, math.inf
    return 0.0, 1.0 if definition.how == "share" else math.inf


def clamp_interval(estimate: Estimate, least: float = 0.0, most: float = 1.0) -> Estimate:
    """An estimate whose interval stays where its measure can be."""
    low, high = (None if x is None else min(max(x, least), most) for x in estimate[1:3])
    return estimate._replace(low=low, high=high)


def best_estimate(rows: Sequence[Row], column: str) -> Estimate | None:
    """The same; where nobody knows a store's order of writes, by what its history alone shows."""
    return estimate(rows, column) or estimate(rows, history_only_column(column))


def history_only_column(column: str) -> str:
    """The column that asks the same of a history alone."""
    return column.replace("_ordered", "")


def estimate_over_seeds(seeds: dict[int, list[float]]) -> Estimate | None:
    """Mean and interval over seeds, each seed's trials averaged first; None without any."""
    if not seeds:
        return None
    mean, low, high = mean_interval([sum(values) / len(values) for values in seeds.values()])
    return Estimate(mean, low, high, sum(len(values) for values in seeds.values()))


def share_linearizable(rows: Sequence[Row]) -> Estimate | None:
    """The share of trials with verdict `valid` among those with a verdict, with Wilson's interval;
    None where there is none."""
    verdicts = [
        row["linearizable"] for row in rows if row.get("linearizable") in ("valid", "invalid")
    ]
    if not verdicts:
        return None
    good = verdicts.count("valid")
    low, high = wilson_interval(good, len(verdicts)) if len(verdicts) > 1 else (None, None)
    return Estimate(good / len(verdicts), low, high, len(verdicts))


def first_measured_column(rows: Sequence[Row], *columns: str) -> str:
    """The first of the columns that any row has a value in; the last where none has."""
    return next(
        (column for column in columns if any(row.get(column) is not None for row in rows)),
        columns[-1],
    )


def healthy_rows(rows: Iterable[Row]) -> list[Row]:
    """The trials without a cut."""
    return [row for row in rows if not row["duration_us"]]


def partitioned_rows(rows: Iterable[Row], deadline_us: int) -> list[Row]:
    """The trials whose cut was longer than the clients' deadline."""
    return [row for row in rows if row["duration_us"] > deadline_us]


def deadline_of(manifest: Mapping[str, Any]) -> int:
    """The clients' deadline that the manifest's scenario sets, microseconds; the default where it
    sets none."""
    spec = manifest.get("spec") or {}
    for holder in (spec.get("base"), spec.get("scenario")):
        workload = (holder or {}).get("workload") or {}
        deadline = workload.get("deadline_us", workload.get("deadline"))
        if deadline is not None:
            return duration_us(deadline)
    return DEFAULT_DEADLINE_US


class SymlogScale(NamedTuple):
    """A log-like scale that also shows 0: straight from 0 to `unit` (one step), then one step for
    each factor of `base`."""

    unit: float
    base: float

    def __call__(self, x: float) -> float:
        if x <= self.unit:
            return max(x, 0.0) / self.unit
        return 1 + math.log(x / self.unit, self.base)

    @classmethod
    def of_durations(cls, durations_us: Iterable[float]) -> SymlogScale:
        """Doublings from the shortest cut on."""
        return cls(min((us for us in durations_us if us > 0), default=1_000_000), 2)

    @classmethod
    def of_values(cls, values: Iterable[float], decades: int = 6) -> SymlogScale:
        """Decades from the power of ten at or below the smallest value, at most so many below the
        largest."""
        known = [x for x in values if x > 0]
        if not known:
            return cls(1, 10)
        lowest = max(min(known), max(known) / 10**decades)
        return cls(10 ** math.floor(math.log10(lowest)), 10)

    def decades(self, top: float) -> list[float]:
        """0, the unit and its multiples by ten, to the first at or above `top`."""
        ticks = [0.0, self.unit]
        while ticks[-1] < top:
            ticks.append(ticks[-1] * 10)
        return ticks
