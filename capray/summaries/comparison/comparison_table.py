"""Choose the rows of the table in which `capray compare` shows two results side by side.

The main metrics (`MAIN_METRICS`) are each side's availability, the write outage, stale reads, lost
writes, overwritten writes, linearizability and the time to converge, in this order. `--measure`
replaces them.

If a main metric differs for a configuration, it is listed at all of that configuration's points.
Any other metric gets a row for its largest regression, and one for its largest improvement. The
metrics with a significant difference come first, because the headline counts those differences.

A `Line` is the statistical test of one metric at one point.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.measures.findings import anomaly_kind_of
from capray.measures.readings import Reading, history_only_column, timed_metric_of, times_an_event
from capray.summaries.comparison.change_size import change_sizer, is_decided
from capray.summaries.comparison.compared_values import average_both, judge_difference, rounds_away
from capray.sweep.comparison.point_differences import (
    Line,
    is_confirmed_regression,
    is_significant,
    point_coordinate_columns,
)
from capray.sweep.comparison.point_matching import Place, group_by_point, match_points, place_of

# The main metrics in the table's order. Each has the metrics for which it only stands in, at a point
# without two sides, without a partition, or whose trials do not record the order of the writes.
MAIN_METRICS: Mapping[str, Sequence[str]] = {
    "availability_during_minority": (),
    "availability_during_majority": (),
    "availability_during": ("availability_during_minority",),
    "availability": ("availability_during_minority", "availability_during"),
    "write_outage_us": (),
    "stale_read_fraction_during": (),
    "stale_read_fraction": ("stale_read_fraction_during",),
    "provably_stale_read_fraction": ("stale_read_fraction_during", "stale_read_fraction"),
    "lost_writes": (),
    "lost_writes_provable": ("lost_writes",),
    "discarded_writes": (),
    "linearizable": (),
    "convergence_us": (),
}
MOST_ROWS = 40
VERDICT_FIELDS = ("told_apart", "configuration_told_apart", "in_every_pair", "worse", "verdict")


class ComparedPoint(NamedTuple):
    """A point that two results share, with the trials of each and the test of each metric."""

    trials: Sequence[Sequence[Row]]
    lines: Mapping[str, Line]

    @property
    def place(self) -> Place:
        """The point's label, cluster size and duration in the first result."""
        return place_of(self.trials[0][0])

    @property
    def examples(self) -> list[Row]:
        """One trial of each result."""
        return [trials[0] for trials in self.trials]


class ComparedValue(NamedTuple):
    """One row of the table. `line` is None if a result has no value that could be tested."""

    point: ComparedPoint
    metric: str
    line: Line | None
    means: Sequence[Reading]
    verdict: tuple[str, ...]
    is_main: bool

    @property
    def group(self) -> tuple[str, str]:
        """The label and the metric under which the table lists the row."""
        return self.point.place[0], self.metric

    @property
    def is_counted(self) -> bool:
        """Whether the difference is significant, so that the headline counts it."""
        return self.line is not None and is_significant(self.line)

    @property
    def quota(self) -> tuple[object, ...]:
        """A key that is equal for rows that compete for room when a long table is shortened.

        Rows compete if they show the same metric of the same configuration. For a metric outside
        the table's main metrics, they must also both be regressions or both be improvements.
        """
        return self.group, self.is_main, not self.is_main and self.line and self.line["worse"]


def pair_points(
    rows: Sequence[Sequence[Row]], table: Sequence[Line], pairs: Mapping[str, str]
) -> list[ComparedPoint]:
    """Return the grid points that two results share, each with its trials and statistical tests.

    `rows` has the trials of each result, and `table` has the tests of all points. `pairs` says
    which configuration label of one result corresponds to which label of the other. The points are
    in the order of the first result.
    """
    trials: list[dict[Place, list[Row]]] = [{}, {}]
    for by_place, own in zip(trials, rows):
        for row in own:
            by_place.setdefault(place_of(row), []).append(row)
    lines: dict[Place, dict[str, Line]] = {}
    for line in table:
        lines.setdefault(place_of(line), {})[line["measure"]] = line
    matches = dict(match_points(group_by_point(rows[0], ()), group_by_point(rows[1], ()), pairs))
    points = []
    for first in filter(matches.__contains__, trials[0]):
        second = matches[first]
        tests = lines.get(first) or lines.get(place_of(point_coordinate_columns(first, second)), {})
        points.append(ComparedPoint((trials[0][first], trials[1][second]), _merge_flags(tests)))
    return points


def _merge_flags(lines: Mapping[str, Line]) -> dict[str, Line]:
    """Return the statistical tests by metric, with only one test for each measured time.

    A time such as the time to converge is tested twice. One test compares its length
    (`convergence_us`), and the other how often it never ended (`convergence_censored`). The result
    keeps one test under the name `convergence_us`, with the more certain of the two verdicts.
    """

    def firmness(line: Line) -> tuple[bool, ...]:
        return is_confirmed_regression(line), is_significant(line), is_decided(line)

    merged = dict(lines)
    for metric, flag in lines.items():
        timed = timed_metric_of(metric)
        if timed != metric and timed in lines:
            del merged[metric]
            if firmness(flag) > firmness(lines[timed]):
                merged[timed] = lines[timed] | {name: flag[name] for name in VERDICT_FIELDS}
        elif timed != metric and times_an_event(timed) and (flag["first"] or flag["second"]):
            merged[timed] = merged.pop(metric)  # The event never happened in one of the results.
    return merged


def list_compared_values(
    points: Sequence[ComparedPoint], named: Collection[str], only_worse: bool
) -> list[ComparedValue]:
    """Return all rows of the table, before a long table is shortened.

    `named` has the metrics that the user asked for. If there are any, they replace `MAIN_METRICS`.
    """
    main = dict.fromkeys(map(timed_metric_of, named), ()) or MAIN_METRICS
    by_label: dict[str, list[ComparedPoint]] = {}
    for point in points:
        by_label.setdefault(point.place[0], []).append(point)
    values = [it for own in by_label.values() for it in _list_configuration(own, main, only_worse)]
    counted = {value.group for value in values if value.is_counted}
    return sorted(values, key=lambda value: value.group not in counted)


def _list_configuration(
    points: Sequence[ComparedPoint], main: Mapping[str, Sequence[str]], only_worse: bool
) -> Iterator[ComparedValue]:
    def is_main(point: ComparedPoint, metric: str) -> bool:
        if metric not in main or any(it in point.lines for it in main[metric]):
            return False
        return metric in point.lines or not main[metric]

    def compare(point: ComparedPoint, metric: str) -> ComparedValue:
        line = point.lines.get(metric)
        means = average_both(metric, point.trials, line)
        verdict = judge_difference(means, line, only_worse)
        return ComparedValue(point, metric, line, means, verdict, is_main(point, metric))

    metrics = dict.fromkeys([*MAIN_METRICS, *main, *(it for point in points for it in point.lines)])
    for metric in metrics:
        values = [compare(point, metric) for point in points if is_main(point, metric)]
        if any(value.verdict for value in values):
            yield from (it for it in values if any(mean.rank is not None for mean in it.means))
    for metric in metrics:
        for point in points:
            line = point.lines.get(metric)
            is_changed = line and is_decided(line) and not is_main(point, metric)
            if is_changed and (value := compare(point, metric)).verdict:
                yield value


def drop_rounded(points: Sequence[ComparedPoint], lines: Sequence[Line]) -> list[Line]:
    """Return `lines` without the differences whose two means look the same after rounding.

    `lines` are statistical tests of differences. A test that neither is significant nor found a
    large difference with every seed is always kept.
    """
    rounded = {
        id(line)
        for point in points
        for metric, line in point.lines.items()
        if is_decided(line) and rounds_away(average_both(metric, point.trials, line), line)
    }
    return [line for line in lines if id(line) not in rounded]


def thin_out(values: Sequence[ComparedValue], failing: Sequence[Line]) -> list[ComparedValue]:
    """Shorten the table to about `MOST_ROWS` rows, and return these in their original order.

    `failing` has the differences that make the command fail. The largest of them always stays. So
    does each configuration's largest new anomaly of each kind, and so do all significant
    differences if they fit. The remaining room goes to significant and then to large differences,
    and is shared equally among the metrics.
    """
    importance = _rank_values(values)
    ranked = sorted(values, key=importance, reverse=True)
    reasons = {(place_of(line), timed_metric_of(line["measure"])) for line in failing}
    required: dict[object, ComparedValue] = {}
    for value in sorted(ranked, key=lambda it: (not it.is_main, _repeats_exact_metric(it))):
        if value.line and value.line.get("new_anomaly"):
            required.setdefault((value.line["configuration"], anomaly_kind_of(value.metric)), value)
        if value.line and (place_of(value.line), timed_metric_of(value.metric)) in reasons:
            required.setdefault("exit code", value)
    counted = [value for value in values if value.is_counted]
    kept = [*required.values(), *(counted if len(counted) <= MOST_ROWS else ())]
    shown = set(map(id, kept))
    listed = Counter(value.quota for value in values if id(value) in shown)
    candidates = []
    for value in (value for value in ranked if id(value) not in shown):
        position = listed[value.quota]
        has_both = all(mean.rank is not None for mean in value.means)
        if (value.is_main and has_both) or not (position or _repeats_exact_metric(value)):
            listed[value.quota] += 1
            is_notable = value.line and (is_decided(value.line) or value.line["undecided"])
            priority = (
                value.is_counted,
                bool(is_notable),
                bool(value.verdict),
                value.is_main,
                has_both,
                -position,
            )
            candidates.append((priority, id(value)))
    candidates.sort(key=lambda it: it[0], reverse=True)
    shown.update(key for _, key in candidates[: max(0, MOST_ROWS - len(shown))])
    return [value for value in values if id(value) in shown]


def _rank_values(values: Sequence[ComparedValue]) -> Callable[[ComparedValue], tuple[object, ...]]:
    """Return a sort key function for the table's rows. More important rows sort higher.

    Regressions outrank other changes, and large changes outrank small ones.
    """
    size = change_sizer([value.line for value in values if value.line])

    def importance(value: ComparedValue) -> tuple[object, ...]:
        if not (line := value.line):
            return (bool(value.verdict),)
        is_worse = is_decided(line) and bool(line["worse"])
        return bool(value.verdict), is_confirmed_regression(line), is_worse, size(line)

    return importance


def _repeats_exact_metric(value: ComparedValue) -> bool:
    """Return whether a table row is redundant, because a more exact metric shows the same change.

    For example, "provably stale reads" adds nothing if "stale reads" changed in the same direction
    at the same point.
    """
    if (own := value.line) is None:
        return False
    return any(
        history_only_column(metric) == value.metric
        and is_decided(line)
        and line["worse"] == own["worse"]
        for metric, line in value.point.lines.items()
        if metric != value.metric
    )
