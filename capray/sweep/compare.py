"""Statistical comparison of two result tables, point by point.

`capray compare` uses this module. A point is a combination of a label, a cluster size and a
partition duration. docs/measures.md explains the statistics to users.

- Two labels match if they are equal, if the user pairs them, or if each table has only one label.
- Two durations match if they are written identically. Otherwise the nearest duration matches if it
  differs by more than 0 and at most 5%, because a real partition never lasts exactly as long as
  planned.
- If two points share at least two seeds, the trials with those seeds are paired, because they
  received the same requests, and the remaining trials are left out. Other points, including all
  imported runs, are compared as independent samples (Welch).
- A difference is significant (`told_apart`) if its whole 95% confidence interval lies beyond the
  threshold, in either direction.
- A single trial has no interval. If both trials have the same seed, any difference beyond the
  threshold is significant, because trials are deterministic. Otherwise `told_apart` is None.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import product
from typing import Any, NamedTuple

from capray.errors import UNITS_US, InputError, duration_us, invalid_value
from capray.sweep.results import Row
from capray.sweep.stats import Difference, difference, independent_difference, summarize
from capray.sweep.user_measures import GRID, PLACES, is_user_measure

DEFAULT_MEASURES = (
    *("availability", "availability_during"),
    *("availability_during_minority", "availability_during_majority"),
    *("availability_worst_node", "linearizable"),
    *("stale_share_ordered", "staleness_max_ordered_us", "stale_share", "staleness_max_us"),
    *("lost_writes", "conflicts", "divergence_area", "convergence_us", "convergence_censored"),
    *("failover_write_us", "failover_write_censored"),
    *("recovery_first_write_us", "recovery_first_write_censored", "latency_p99_us"),
    *("p_fresh_0", "read_p99_us", "write_p99_us", "p_within_2"),
)
HIGHER_IS_BETTER = (
    *("availability", "allowed_", "cap_available", "linearizable"),
    *("p_fresh", "p_within"),
)
LOWER_IS_BETTER = (
    *("stale", "versions_behind", "gamma"),
    *("read_your_writes", "monotonic", "writes_follow_reads"),
    *("lost_writes", "never_visible", "conflicts", "divergence", "convergence"),
    *("latency", "unanswered", "boot", "failover", "gap", "recovery", "read_p", "write_p"),
    *("messages_per_op", "bytes_per_op"),
    *("money_", "overdrawn", "transfers_lost", "paid_twice", "nobody_on_call", "harmful"),
    *("aborted", "deadlocks", "unknown_outcomes", "waited_for_locks", "anomalies"),
)
NULL_IS_BEST = ("staleness_max", "versions_behind_max")  # these are null if no read was stale
NEAR = 0.05
Line = dict[str, Any]
Place = tuple[str, int, str]  # label, nodes, duration


class PointValues(NamedTuple):
    """The mean partition duration of one point, and each metric's non-null values by seed."""

    duration_us: float
    values: dict[str, dict[int, Any]]


class Thresholds(NamedTuple):
    """The tolerated differences: a default for all metrics (`every`) and overrides (`own`)."""

    every: float = 0.0
    own: Mapping[str, float] = {}

    def of(self, measure: str) -> float:
        """Return the largest tolerated difference of a metric."""
        return self.own.get(measure, self.every)


def parse_thresholds(texts: Sequence[str]) -> Thresholds:
    """Parse `--threshold` values such as `0.01`, `availability=0.01` or `convergence_us=500ms`.

    Raises InputError for an invalid value.
    """
    every, by_metric = 0.0, {}
    for text in texts:
        name, equals, value = text.rpartition("=")
        number = _number(value, name)
        if number < 0 or (equals and not name):
            accepts = (
                "NUMBER or MEASURE=NUMBER, 0 or more; durations with a unit: convergence_us=500ms"
            )
            raise invalid_value("threshold", text, accepts)
        if equals:
            by_metric[name] = number
        else:
            every = number
    return Thresholds(every, by_metric)


def _number(text: str, measure: str) -> float:
    try:
        if measure.endswith("_us") and text.strip().endswith(tuple(UNITS_US)):
            return float(duration_us(text, "threshold"))
        number = float(text)
    except (InputError, ValueError):
        return -1.0
    return number if number < float("inf") else -1.0


def points_of(rows: Iterable[Row], measures: Sequence[str]) -> dict[Place, PointValues]:
    """Group result rows by point, in the order of their keys, and collect the values of
    `measures`.
    """
    lengths: dict[Place, list[float]] = {}
    values: dict[Place, dict[str, dict[int, Any]]] = {}
    for row in sorted(rows, key=lambda row: str(row["key"])):
        place = (str(row["label"]), int(row["nodes"]), str(row["duration"]))
        lengths.setdefault(place, []).append(row.get("duration_us") or 0)
        known = values.setdefault(place, {})
        for measure in measures:
            if row.get(measure) is not None:
                known.setdefault(measure, {})[row["seed"]] = row[measure]
    return {place: PointValues(sum(us) / len(us), values[place]) for place, us in lengths.items()}


def match_points(
    a: Mapping[Place, PointValues], b: Mapping[Place, PointValues], pairs: Mapping[str, str]
) -> Iterator[tuple[Place, Place]]:
    """Yield the matching points of two tables as pairs.

    Raises InputError if `pairs` names a label that its table does not have.
    """
    ours, theirs = ({label for label, _, _ in places} for places in (a, b))
    for first_label, other in pairs.items():
        if first_label not in ours or other not in theirs:
            accepts = f"a label of the first results ({_some(ours)}) and one of the second ({_some(theirs)})"
            raise invalid_value("pair", f"{first_label}={other}", accepts)
    if not pairs and not ours & theirs and len(ours) == len(theirs) == 1:
        pairs = {min(ours): min(theirs)}
    for place in a:
        label = pairs.get(place[0], place[0])
        same = {other[2]: other for other in b if other[:2] == (label, place[1])}
        if place[2] in same:
            yield place, same[place[2]]
            continue
        if same:
            us = a[place].duration_us
            near = min(same.values(), key=lambda other: abs(b[other].duration_us - us))
            apart = abs(b[near].duration_us - us)
            if us > 0 and apart <= NEAR * min(b[near].duration_us, us):
                yield place, near


def find_unmatched_points(
    a: Iterable[Row], b: Iterable[Row], pairs: Mapping[str, str]
) -> list[Place]:
    """Return the points of the first table that have no match in the second table."""
    first, second = points_of(a, ()), points_of(b, ())
    both = {here for here, _ in match_points(first, second, pairs)}
    return [place for place in first if place not in both]


def find_missing_measures(
    a: Iterable[Row], b: Iterable[Row], measures: Sequence[str], pairs: Mapping[str, str]
) -> list[tuple[Place, str]]:
    """Return each matched point and metric that has values only in the first table.

    This happens, for example, if a failover never completed. The metrics in NULL_IS_BEST are left
    out, because they have no value if no read was stale.
    """
    first, second = points_of(a, measures), points_of(b, measures)
    return [
        (first_place, measure)
        for first_place, second_place in match_points(first, second, pairs)
        for measure in measures
        if measure in first[first_place].values
        and measure not in second[second_place].values
        and not measure.startswith(NULL_IS_BEST)
    ]


def _some(labels: Iterable[str]) -> str:
    known = sorted(labels)
    return ", ".join(repr(label) for label in known[:12]) + (", ..." if len(known) > 12 else "")


def compare_rows(
    a: Iterable[Row],
    b: Iterable[Row],
    measures: Sequence[str],
    threshold: float | Thresholds = 0.0,
    pairs: Mapping[str, str] | None = None,
    same_requests: bool = True,
) -> list[Line]:
    """Compare two result tables, and return one dictionary for each common point and metric.

    A metric is skipped at a point unless both tables have a value for it there.

    The keys are `label`, `nodes`, `duration`, `measure`, `first`, `second`, `difference`, `low`,
    `high`, `trials`, `paired`, `told_apart` and `worse`. The difference is second minus first.
    `worse` says whether the second table is worse, and is None if there is no difference or the
    metric has no preferred direction.

    `same_requests` says whether trials with the same seed received the same requests and can be
    paired. Raises InputError if the tables have no point in common.
    """
    limits = threshold if isinstance(threshold, Thresholds) else Thresholds(threshold)
    first, second = points_of(a, measures), points_of(b, measures)
    both = list(match_points(first, second, pairs or {}))
    if not both:
        labels = [_some({label for label, _, _ in points}) for points in (first, second)]
        raise InputError(
            f"compare: no point (label, nodes, partition duration) is in both results: the first has {labels[0]}, the second {labels[1]}; "
            "use --pair FIRST=SECOND to match different labels"
        )
    out = []
    for (first_place, second_place), measure in product(both, measures):
        old, new = first[first_place].values.get(measure), second[second_place].values.get(measure)
        if not (old and new):
            continue
        if same_requests:
            change = difference(old, new)
            if len(old) == 1 and old.keys() == new.keys():
                change = change._replace(paired=True)
        else:
            change = independent_difference(list(old.values()), list(new.values()))
        out.append(
            {
                **_place(first_place, second_place),
                "measure": measure,
                "first": _mean(old, new, change.paired),
                "second": _mean(new, old, change.paired),
                **_line_of(measure, change, limits.of(measure)),
            }
        )
    return out


def _mean(values: Mapping[int, Any], others: Mapping[int, Any], paired: bool) -> float | None:
    """Return the mean of `values`. In a paired comparison, only seeds in `others` count."""
    return summarize([value for seed, value in values.items() if not paired or seed in others]).mean


def _place(first: Place, second: Place) -> Line:
    return {
        "label": first[0] if first[0] == second[0] else f"{first[0]} -> {second[0]}",
        "nodes": first[1],
        "duration": first[2],
    }


def default_measures(a: Sequence[Row], b: Sequence[Row]) -> list[str]:
    """Choose the metrics to compare if the user names none.

    These are the `DEFAULT_MEASURES` and custom metrics that both tables have. If the tables share
    no default metric, as with some studies, all their common numeric metrics are compared.
    """
    ours, theirs = (
        {
            name
            for row in rows
            for name, value in row.items()
            if isinstance(value, (int, float)) or name == "linearizable"
        }
        for rows in (a, b)
    )
    numbers = sorted((ours & theirs) - PLACES)
    both = [name for name in numbers if not name.startswith(("wall_", GRID))]
    usual = [name for name in DEFAULT_MEASURES if name in both]
    return [*usual, *filter(is_user_measure, both)] if usual else both


def _line_of(measure: str, change: Difference, limit: float) -> Line:
    assert change.mean is not None
    apart: bool | None = None
    if change.low is not None and change.high is not None:
        apart = change.low > limit or change.high < -limit
    elif change.paired:
        apart = abs(change.mean) > limit
    return {
        "difference": change.mean,
        "low": change.low,
        "high": change.high,
        "trials": change.trials,
        "paired": change.paired,
        "told_apart": apart,
        "worse": is_regression(measure, change.mean),
    }


def is_regression(measure: str, change: float) -> bool | None:
    """Return whether a change makes a metric worse, or None if the change is 0 or the metric has no
    preferred direction.
    """
    if not change:
        return None
    if measure.startswith(HIGHER_IS_BETTER):
        return change < 0
    return change > 0 if measure.startswith(LOWER_IS_BETTER) else None
