"""Group two result tables by point, and match their points for a comparison.

A point is a combination of a label, a cluster size and a partition duration.

- Two labels match if they are equal, if the user pairs them, or if each table has only one label.
  The order in which a label lists the values of its axes does not matter.
- Two durations match if they are written identically. Otherwise the nearest duration matches if it
  differs by at most 5%, because a real partition never lasts exactly as long as
  planned.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from capray.errors import invalid_value
from capray.measures.conditions import UNAVAILABLE, value_in_condition
from capray.plain_data import Row
from capray.sweep.stats import (
    is_censored,
    uncensored_value,
    verdict_to_bool,
)
from capray.sweep.user_measures import AXIS_PREFIX

NULL_IS_BEST = ("staleness_max", "versions_behind_max")  # these are null if no read was stale
DURATION_TOLERANCE = 0.05
Place = tuple[str, int, str]  # label, nodes, duration


class PointValues(NamedTuple):
    """The metrics of all trials with one configuration, cluster size and partition duration.

    Attributes:
        duration_us: The mean partition duration.
        values: Each metric's non-null values by seed.
        censored: For each metric and every seed, whether the measured event never happened.
        example: The row of one trial, which has the values of the point's axes.
    """

    duration_us: float
    values: dict[str, dict[int, Any]]
    censored: Mapping[str, Mapping[int, bool]] = {}
    example: Mapping[str, Any] = {}

    @property
    def axes(self) -> frozenset[tuple[str, Any]]:
        """The configuration's label and the values of the axes, if the sweep has further axes."""
        return frozenset(item for item in self.example.items() if item[0].startswith(AXIS_PREFIX))


def group_by_point(rows: Iterable[Row], measures: Sequence[str]) -> dict[Place, PointValues]:
    """Group result rows by configuration, cluster size and partition duration.

    Each group holds the values of the metrics `measures` by seed. The groups are in the order of
    the rows' `key` column.
    """
    durations_us: dict[Place, list[float]] = {}
    values: dict[Place, dict[str, dict[int, Any]]] = {}
    censored: dict[Place, dict[str, dict[int, bool]]] = {}
    examples: dict[Place, Row] = {}
    for row in sorted(rows, key=lambda row: str(row.get("key"))):
        place = (str(row["label"]), int(row["nodes"]), str(row["duration"]))
        durations_us.setdefault(place, []).append(row.get("duration_us") or 0)
        examples.setdefault(place, row)
        known = values.setdefault(place, {})
        censored_flags = censored.setdefault(place, {})
        for measure in measures:
            censored_flags.setdefault(measure, {})[row["seed"]] = is_censored(row, measure)
            if (value := uncensored_metric_value(row, measure)) is not None:
                known.setdefault(measure, {})[row["seed"]] = value
    return {
        place: PointValues(sum(us) / len(us), values[place], censored[place], examples[place])
        for place, us in durations_us.items()
    }


def uncensored_metric_value(row: Row, measure: str) -> Any:
    """Return a trial's value of a metric, or None if the value is unknown or only a lower bound.

    A metric that measures the worst anomaly counts as 0 if the trial had no anomaly. An example is
    the maximum age of stale reads if no read was stale.
    """
    value = uncensored_value(row, measure)
    if value is None and measure == UNAVAILABLE and row.get("lost_writes") is not None:
        return 0
    if value is None and not is_censored(row, measure) and value_in_condition(row, measure) == 0:
        return 0
    return None if verdict_to_bool(value) is None else value


def match_points(
    a: Mapping[Place, PointValues], b: Mapping[Place, PointValues], pairs: Mapping[str, str]
) -> Iterator[tuple[Place, Place]]:
    """Pair each grid point of the sweep `a` with the corresponding point of `b`, if there is one.

    Points correspond if they have the same configuration and cluster size, and partition durations
    within 5%. `pairs` maps configuration labels of `a` to those of `b`. Raises InputError if
    `pairs` names an unknown label.
    """
    first_names, second_names = ({label for label, _, _ in places} for places in (a, b))
    for first_label, other in pairs.items():
        if first_label not in first_names or other not in second_names:
            accepts = f"a label of the first results ({format_labels(first_names)}) and one of the second ({format_labels(second_names)})"
            raise invalid_value("pair", f"{first_label}={other}", accepts)
    if first_names - second_names:
        pairs = {**pair_reordered_labels(a, b), **pairs}
    if not pairs and not first_names & second_names and len(first_names) == len(second_names) == 1:
        pairs = {min(first_names): min(second_names)}
    for place in a:
        first_label, nodes, duration = place
        label = pairs.get(first_label, first_label)
        by_duration = {d: (name, n, d) for name, n, d in b if (name, n) == (label, nodes)}
        if duration in by_duration:
            yield place, by_duration[duration]
            continue
        if by_duration:
            us = a[place].duration_us
            nearest = min(by_duration.values(), key=lambda other: abs(b[other].duration_us - us))
            distance_us = abs(b[nearest].duration_us - us)
            if us > 0 and distance_us <= DURATION_TOLERANCE * min(b[nearest].duration_us, us):
                yield place, nearest


def pair_reordered_labels(
    a: Mapping[Place, PointValues], b: Mapping[Place, PointValues]
) -> dict[str, str]:
    """Map each label that only `a` has to the label of `b` with the same axes in another order."""
    labels = {point.axes: label for (label, _, _), point in b.items()}
    known = {label for label, _, _ in b}
    return {
        label: labels[axes]
        for (label, _, _), point in a.items()
        if label not in known and (axes := point.axes) and axes in labels
    }


def find_missing_seeds(
    a: Iterable[Row], b: Iterable[Row], pairs: Mapping[str, str]
) -> list[tuple[Place, list[int]]]:
    """Return the points at which `b` has a proper subset of the seeds of `a`, with the rest."""
    first = group_by_point(a, ("seed",))
    second = group_by_point(b, ("seed",))
    seeds = (
        (old, first[old].values["seed"].keys(), second[new].values["seed"].keys())
        for old, new in match_points(first, second, pairs)
    )
    return [(place, sorted(old - new)) for place, old, new in seeds if new < old]


def find_unmatched_points(
    a: Iterable[Row], b: Iterable[Row], pairs: Mapping[str, str]
) -> list[Place]:
    """Return the grid points that the result table `a` has and the result table `b` lacks.

    A grid point consists of a configuration's label, a cluster size and a partition duration.
    """
    first = group_by_point(a, ())
    second = group_by_point(b, ())
    common = {first_key for first_key, _ in match_points(first, second, pairs)}
    return [place for place in first if place not in common]


def find_metrics_missing_from_second_table(
    a: Iterable[Row], b: Iterable[Row], measures: Sequence[str], pairs: Mapping[str, str]
) -> list[tuple[Place, str]]:
    """Return the (grid point, metric) pairs with values in the result table `a` but not in `b`.

    This happens, for example, if no request succeeded and so no latency is known. Only grid points
    of both tables count. Metrics of the maximum staleness are left out, because they have no value
    if no read was stale.
    """
    first = group_by_point(a, measures)
    second = group_by_point(b, measures)
    return [
        (first_place, measure)
        for first_place, second_place in match_points(first, second, pairs)
        for measure in measures
        if measure in first[first_place].values
        and measure not in second[second_place].values
        and not measure.startswith(NULL_IS_BEST)
    ]


def format_labels(labels: Iterable[str]) -> str:
    """List the first few labels for an error message."""
    known = sorted(labels)
    return ", ".join(repr(label) for label in known[:12]) + (", ..." if len(known) > 12 else "")
