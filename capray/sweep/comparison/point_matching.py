"""Group two result tables by point, and match their points for a comparison.

A point is a combination of a label, a cluster size and a partition duration.

- Two labels match if they are equal, if the user pairs them, or if each table has only one label.
  The order in which a label lists the values of its axes does not matter, and neither does an axis
  with a single value, such as that of `--partition`.
- Two durations match if they are equal, in whatever unit. A real partition never lasts exactly as
  long as planned, so a real or imported point that is left over matches the nearest free duration
  within 5%. Two simulated points never do, because one second can decide whether a timeout expires.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import product
from typing import Any, NamedTuple

from capray.common.plain_data import Row
from capray.errors import invalid_value
from capray.measures.reading_types import Kind, Reading
from capray.measures.readings import read
from capray.sweep.comparison.trial_lengths import TrialLength, read_trial_length
from capray.sweep.user_measures import AXIS_PREFIX

DURATION_TOLERANCE = 0.05
Place = tuple[str, int, str]  # label, nodes, duration


class PointValues(NamedTuple):
    """The metrics of all trials with one configuration, cluster size and partition duration.

    Attributes:
        duration_us: The mean partition duration.
        values: Each metric's non-null values by seed, which include bounds.
        censored: For each metric and every seed, whether the measured event never happened.
        example: The row of one trial, which has the values of the point's axes.
        inexact: For each metric, the reading of each seed that gives only a bound or is in doubt.
        lengths: The length of each seed's trial.
    """

    duration_us: float
    values: dict[str, dict[int, Any]]
    censored: Mapping[str, Mapping[int, bool]] = {}
    example: Mapping[str, Any] = {}
    inexact: Mapping[str, Mapping[int, Reading]] = {}
    lengths: Mapping[int, TrialLength] = {}

    @property
    def configuration(self) -> str:
        """The point's label without the values of further axes."""
        return str(self.example.get(f"{AXIS_PREFIX}label") or self.example.get("label"))

    @property
    def axes(self) -> frozenset[tuple[str, Any]]:
        """The (column, value) pairs of the point's additional axes, such as `("grid_rate", 10)`.

        The set also has the column `grid_label`, which is the label without the axis values. It is
        empty if the sweep has no axes besides cluster size and partition duration.
        """
        return frozenset(item for item in self.example.items() if item[0].startswith(AXIS_PREFIX))

    @property
    def is_simulated(self) -> bool:
        """Whether the trials were simulated, as opposed to run on real servers or imported."""
        return "scenario" in self.example and "real_server" not in self.example

    def has_all_values(self, measure: str) -> bool:
        """Return whether every trial has a value for a metric."""
        return len(self.values.get(measure, {})) == len(self.censored[measure])


def place_of(row: Mapping[str, Any]) -> Place:
    """Return the (label, cluster size, duration) of a result row or of a line of a comparison."""
    return str(row["label"]), int(row["nodes"]), str(row["duration"])


def group_by_point(rows: Iterable[Row], measures: Sequence[str]) -> dict[Place, PointValues]:
    """Group result rows by configuration, cluster size and partition duration.

    Each group holds the values of the metrics `measures` by seed. The groups are sorted by the text
    of their rows' column `key`, which starts with the label.
    """
    durations_us: dict[Place, list[float]] = {}
    values: dict[Place, dict[str, dict[int, Any]]] = {}
    censored: dict[Place, dict[str, dict[int, bool]]] = {}
    examples: dict[Place, Row] = {}
    inexact: dict[Place, dict[str, dict[int, Reading]]] = {}
    lengths: dict[Place, dict[int, TrialLength]] = {}
    for row in sorted(rows, key=lambda row: str(row.get("key"))):
        place = place_of(row)
        durations_us.setdefault(place, []).append(row.get("duration_us") or 0)
        examples.setdefault(place, row)
        known = values.setdefault(place, {})
        censored_flags = censored.setdefault(place, {})
        doubted = inexact.setdefault(place, {})
        if measures:
            lengths.setdefault(place, {})[row["seed"]] = read_trial_length(row)
        for measure in measures:
            reading = read(row, measure)
            censored_flags.setdefault(measure, {})[row["seed"]] = reading.never_ended
            if reading.position is not None:
                known.setdefault(measure, {})[row["seed"]] = reading.position
            if reading.doubts and reading.kind is not Kind.EXACT:
                doubted.setdefault(measure, {})[row["seed"]] = reading
    return {
        place: PointValues(
            sum(us) / len(us),
            values[place],
            censored[place],
            examples[place],
            inexact[place],
            lengths.get(place, {}),
        )
        for place, us in durations_us.items()
    }


def match_points(
    a: Mapping[Place, PointValues], b: Mapping[Place, PointValues], pairs: Mapping[str, str]
) -> Iterator[tuple[Place, Place]]:
    """Pair each grid point of the sweep `a` with the corresponding point of `b`, if there is one.

    Points correspond if they have the same configuration and cluster size, and their durations
    match. `pairs` maps configuration labels of `a` to those of `b`. Raises InputError if `pairs`
    names an unknown label.
    """
    first_names, second_names = ({label for label, _, _ in places} for places in (a, b))
    for first_label, other in pairs.items():
        if first_label not in first_names or other not in second_names:
            accepts = f"a label of the first results ({format_labels(first_names)}) and one of the second ({format_labels(second_names)})"
            raise invalid_value("pair", f"{first_label}={other}", accepts)
    if first_names - second_names:
        pairs = {**_pair_labels_by_axes(a, b), **pairs}
    if not pairs and not first_names & second_names and len(first_names) == len(second_names) == 1:
        pairs = {min(first_names): min(second_names)}
    candidates = _group_by_label_and_size(b)
    matches: dict[Place, Place] = {}
    for (label, nodes), own in _group_by_label_and_size(a).items():
        matches |= _match_durations(own, candidates.get((pairs.get(label, label), nodes), {}))
    yield from ((place, matches[place]) for place in a if place in matches)


def _group_by_label_and_size(
    points: Mapping[Place, PointValues],
) -> dict[tuple[str, int], dict[Place, PointValues]]:
    groups: dict[tuple[str, int], dict[Place, PointValues]] = {}
    for place, point in points.items():
        groups.setdefault(place[:2], {})[place] = point
    return groups


def _match_durations(
    a: Mapping[Place, PointValues], b: Mapping[Place, PointValues]
) -> dict[Place, Place]:
    """Map points of `a` to points of `b` that have the same or a similar partition duration.

    All given points share their configuration and cluster size. The closest durations are matched
    first, and each point is used at most once.
    """
    candidates = []
    for (first, old), (second, new) in product(a.items(), b.items()):
        is_spelled_differently = first[2] != second[2]
        distance_us = abs(new.duration_us - old.duration_us)
        tolerance = 0 if old.is_simulated and new.is_simulated else DURATION_TOLERANCE
        shorter_us = min(old.duration_us, new.duration_us)
        if not is_spelled_differently or (shorter_us > 0 and distance_us <= tolerance * shorter_us):
            candidates.append((is_spelled_differently, distance_us, first, second))
    matches: dict[Place, Place] = {}
    for _, _, first, second in sorted(candidates):
        if first not in matches and second not in matches.values():
            matches[first] = second
    return matches


def find_inexact_matches(
    a: Iterable[Row], b: Iterable[Row], pairs: Mapping[str, str]
) -> list[tuple[Place, Place]]:
    """Return the matched points of two result tables whose durations are only similar."""
    first = group_by_point(a, ())
    second = group_by_point(b, ())
    return [
        (old, new)
        for old, new in match_points(first, second, pairs)
        if old[2] != new[2] and first[old].duration_us != second[new].duration_us
    ]


def describe_lack_of_common_points(
    a: Collection[Place], b: Collection[Place], pairs: Mapping[str, str]
) -> str:
    """Return the error message for two result tables that have no point in common.

    It lists either their labels or their cluster sizes and durations, and suggests a remedy.
    """
    opening = "no point (label, nodes, partition duration) is in both results"
    first, second = ({label for label, _, _ in places} for places in (a, b))
    if pairs or first & second or len(first) == len(second) == 1:
        first, second = ({f"{it[1]} nodes, {it[2]}" for it in places} for places in (a, b))
        remedy = "run both with the same cluster sizes and durations"
    else:
        remedy = "use --pair FIRST=SECOND to match different labels"
    return (
        f"{opening}: the first has {format_labels(first)}, the second {format_labels(second)}; "
        f"{remedy}"
    )


def _pair_labels_by_axes(
    a: Mapping[Place, PointValues], b: Mapping[Place, PointValues]
) -> dict[str, str]:
    """Map labels of `a` that `b` lacks to the labels of `b` that mean the same.

    Two labels mean the same if they have the same configuration and the same value on each axis
    that varies. For example, "etcd, rate 10, keys 5" matches "etcd, keys 5, rate 10".
    """
    varied = _find_varied_axes(a) | _find_varied_axes(b)

    def identify(point: PointValues) -> tuple[str, frozenset[tuple[str, Any]]]:
        own = frozenset(it for it in point.axes if (point.configuration, it[0]) in varied)
        return point.configuration, own

    labels = {identify(point): label for (label, _, _), point in b.items()}
    known = {label for label, _, _ in b}
    return {
        label: labels[identify(point)]
        for (label, _, _), point in a.items()
        if label not in known and identify(point) in labels
    }


def _find_varied_axes(points: Mapping[Place, PointValues]) -> set[tuple[str, str]]:
    """Return the additional axes that have more than one value among a configuration's `points`.

    Each item is a pair of a configuration and an axis's column, such as `("etcd", "grid_rate")`.
    """
    examples = {point.configuration: point.axes for point in points.values()}
    return {
        (point.configuration, column)
        for point in points.values()
        for column, _ in point.axes ^ examples[point.configuration]
    }


def find_missing_seeds(
    a: Iterable[Row], b: Iterable[Row], pairs: Mapping[str, str]
) -> list[tuple[Place, list[int]]]:
    """Return (point, missing seeds) wherever the result table `b` has only some seeds of `a`.

    For example, seeds 0 to 3 in `a` and 0 to 1 in `b` give `[2, 3]`. A point is left out if `b`
    also has a seed there that `a` lacks. `pairs` maps labels of `a` to those of `b`.
    """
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


class MatchedPoint(NamedTuple):
    """A grid point of two result tables, with its place and its values in each of them."""

    old_place: Place
    new_place: Place
    old: PointValues
    new: PointValues


def match_point_values(
    a: Iterable[Row], b: Iterable[Row], measures: Sequence[str], pairs: Mapping[str, str]
) -> list[MatchedPoint]:
    """Return the grid points that the result tables `a` and `b` share, with the metrics `measures`."""
    first = group_by_point(a, measures)
    second = group_by_point(b, measures)
    matches = match_points(first, second, pairs)
    return [MatchedPoint(old, new, first[old], second[new]) for old, new in matches]


def find_metrics_missing_from_second_table(
    matched: Iterable[MatchedPoint],
) -> list[tuple[Place, str]]:
    """Return the (grid point, metric) pairs that have values only in the first result table.

    This happens, for example, if no request succeeded and so no latency is known.
    """
    return [
        (point.old_place, measure)
        for point in matched
        for measure in point.old.censored  # This has every metric that was read, in that order.
        if measure in point.old.values and measure not in point.new.values
    ]


def format_labels(labels: Iterable[str]) -> str:
    """List the first few labels for an error message."""
    known = sorted(labels)
    return ", ".join(repr(label) for label in known[:12]) + (", ..." if len(known) > 12 else "")
