"""Test the differences between two result tables, for each matched point and metric.

- If two points share at least two seeds, the trials with those seeds are paired, because they
  received the same requests, and the remaining trials are left out. Other points, including all
  imported runs, are compared as independent samples (Welch).
- A difference is significant (`told_apart`) if its whole 95% confidence interval lies beyond the
  threshold, and it survives the correction for the number of tests (`multiple_testing.py`).
- Paired points are also tested together, by configuration. If that test is significant, the points
  that moved in its direction have `configuration_told_apart`.
- An anomaly, such as a lost write, needs no test if the baseline has the same seed and
  no such trial at that point (`new_anomaly`). Trials are deterministic, so the change caused it.
- A large difference in each of at least three pairs (`in_every_pair`) needs no test either. Any
  other large difference that is not significant is `undecided`, because more seeds may confirm it.
- A single trial has no interval. If each point has only one trial and their seeds are equal, any
  difference beyond the threshold counts, because trials are deterministic. Otherwise `told_apart`
  is None, also if only one pair out of several has values and these differ.
- A mean leaves out the trials without a value, which are often the worst trials. If the results
  differ in how many trials never converged or never recovered, that difference decides which result
  is worse. If the second result lacks more values for another reason, it is never called equal or
  better, and `told_apart` is None unless the remaining trials already show a regression.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import product
from typing import Any, NamedTuple

from capray.errors import InputError
from capray.measures.definition import Direction
from capray.measures.directions import flawless_value, worse_direction
from capray.measures.measure import definition_of
from capray.plain_data import Row
from capray.sweep.comparison.configuration_tests import pool_points
from capray.sweep.comparison.multiple_testing import Hypothesis, reject_hypotheses
from capray.sweep.comparison.point_matching import (
    Place,
    PointValues,
    format_labels,
    group_by_point,
    match_points,
)
from capray.sweep.stats import (
    Difference,
    MetricSummary,
    difference,
    independent_difference,
    mean_of,
    round_significant,
    verdict_to_bool,
    wilson_interval,
)
from capray.sweep.user_measures import AXIS_PREFIX

SIDES = ("first", "second")
# A fraction changes much if it moves by 10 percentage points, and another metric by a factor of 1.5.
LARGE_FRACTION_CHANGE = 0.1
LARGE_FACTOR = 1.5
# A lost write violates any of these guarantees now and then, so none of them is a new anomaly at a
# point whose baseline already loses writes.
SESSION_VIOLATIONS = tuple(
    f"{name}_violations"
    for name in ("read_your_writes", "monotonic_reads", "monotonic_writes", "writes_follow_reads")
)
LEAST_PAIRS = 3  # Fewer pairs decide nothing by changing alike.
Line = dict[str, Any]  # One metric at one point, with the keys that `compare_rows` describes.


class Thresholds(NamedTuple):
    """The largest differences in metrics that a comparison of two sweeps tolerates.

    `own` maps a metric's name to its threshold, and `every` applies to all other metrics.
    """

    every: float = 0.0
    own: Mapping[str, float] = {}

    def of(self, measure: str) -> float:
        """Return the largest tolerated difference of a metric."""
        return self.own.get(measure, self.every)


class _MetricTests(NamedTuple):
    """The two significance tests that compare one metric between two sweeps at one grid point.

    `mean` compares the means. `censoring` compares the fractions of trials that ended before the
    measured event, for example before the replicas converged.
    """

    coordinates: Line
    measure: str
    mean: Hypothesis
    censoring: Hypothesis
    configuration: str
    direction: Direction
    can_be_new: bool


def compare_rows(
    a: Iterable[Row],
    b: Iterable[Row],
    measures: Sequence[str],
    threshold: float | Thresholds = 0.0,
    pairs: Mapping[str, str] | None = None,
    same_requests: bool = True,
) -> list[Line]:
    """Compare two result tables, and return one dictionary for each common point and metric.

    A metric is skipped at a point unless both tables have a value for it there, or one table has a
    value and the other has only censored trials.

    The keys are `label`, `nodes`, `duration`, `measure`, `first`, `second`, `difference`, `low`,
    `high`, `trials`, `paired`, `told_apart` and `worse`. The difference is second minus first.
    `worse` says whether the second table is worse, and is None if there is no difference or the
    metric has no preferred direction. For each table, `first_total` or `second_total` counts the
    trials, and the keys that end in `_censored` and `_omitted` count those that its mean leaves
    out, as in `MetricSummary`. The mean of a table without any value is None. The module's
    docstring explains `new_anomaly` and `undecided`. `always_much_worse` says whether every trial is
    much worse than the baseline's trial with its seed, or than all of them if the seeds differ.
    `worse_if` is the metric's declared direction, without which any change may be for the worse.
    `configuration` is the label without the values of further axes.

    `same_requests` says whether trials with the same seed received the same requests and can be
    paired. Raises InputError if the tables have no point in common.
    """
    limits = threshold if isinstance(threshold, Thresholds) else Thresholds(threshold)
    first = group_by_point(a, [*measures, "lost_writes"])
    second = group_by_point(b, measures)
    common = list(match_points(first, second, pairs or {}))
    if not common:
        labels = [format_labels({label for label, _, _ in points}) for points in (first, second)]
        raise InputError(
            f"compare: no point (label, nodes, partition duration) is in both results: the first has {labels[0]}, the second {labels[1]}; "
            "use --pair FIRST=SECOND to match different labels"
        )
    compared = []
    for (first_key, second_key), measure in product(common, measures):
        old = first[first_key]
        new = second[second_key]
        if not _is_comparable(old, new, measure):
            continue
        values = [it for point in (old, new) for it in point.values.get(measure, {}).values()]
        mean = _build_hypothesis(
            _values_by_seed(old, measure),
            _values_by_seed(new, measure),
            limits.of(measure),
            same_requests,
            is_yes_or_no=all(isinstance(value, bool | str) for value in values),
        )
        if all(isinstance(value, int) for value in values):
            mean = replace(mean, resolution=1)
        censoring = _build_hypothesis(
            old.censored[measure], new.censored[measure], 0, same_requests, is_yes_or_no=True
        )
        is_same = first_key[0] == second_key[0] or (old.axes and old.axes == new.axes)
        coordinates = point_coordinate_columns(first_key, first_key if is_same else second_key)
        configuration = is_same and old.example.get(f"{AXIS_PREFIX}label") or coordinates["label"]
        direction = worse_direction(measure, new.example) or worse_direction(measure, old.example)
        loses_writes = any(old.values.get("lost_writes", {}).values())
        can_be_new = same_requests and not (loses_writes and measure in SESSION_VIOLATIONS)
        compared.append(
            _MetricTests(
                coordinates, measure, mean, censoring, configuration, direction, can_be_new
            )
        )
    pooled = _pool_by_configuration(compared)
    family = [test for tests in compared for test in (tests.mean, tests.censoring)]
    rejected = reject_hypotheses([*family, *dict.fromkeys(pooled.values())])
    return [_judge_metric(tests, pooled.get(tests.mean), rejected) for tests in compared]


def _pool_by_configuration(compared: Sequence[_MetricTests]) -> dict[Hypothesis, Hypothesis]:
    """Map the test of each paired point whose trials all have values to its configuration's test."""
    groups: dict[tuple[str, str], list[Hypothesis]] = {}
    for tests in compared:
        values = [*tests.mean.first.values(), *tests.mean.second.values()]
        if tests.mean.change.paired and not any(map(math.isnan, values)):
            groups.setdefault((tests.configuration, tests.measure), []).append(tests.mean)
    return {
        point: test
        for points in groups.values()
        if (test := pool_points(points))
        for point in points
    }


def is_significant(line: Mapping[str, Any]) -> bool:
    """Return whether a change is significant at its own point or over its whole configuration."""
    return bool(line["told_apart"] or line.get("configuration_told_apart"))


def may_be_regression(line: Mapping[str, Any]) -> bool:
    """Return whether a change is for the worse, or concerns a metric that declares no direction."""
    return bool(line["worse"] or (line.get("worse_if") == "" and line["difference"]))


def _is_comparable(first: PointValues, second: PointValues, measure: str) -> bool:
    """Return whether two sets of trials have enough data to compare the metric `measure`.

    One set must have a value. The other set needs a value too, or a trial that ended before the
    measured event happened (a censored trial).
    """
    if measure not in first.values and measure not in second.values:
        return False
    return all(
        measure in point.values or any(point.censored[measure].values())
        for point in (first, second)
    )


def _values_by_seed(point: PointValues, measure: str) -> dict[int, float]:
    """Return a metric's value for every seed of a point, with NaN for a trial without a value."""
    values = point.values.get(measure, {})
    return {
        seed: float(verdict_to_bool(values.get(seed, math.nan))) for seed in point.censored[measure]
    }


def _without_nan(values: Mapping[int, float]) -> dict[int, float]:
    return {seed: value for seed, value in values.items() if not math.isnan(value)}


def _build_hypothesis(
    first: Mapping[int, float],
    second: Mapping[int, float],
    threshold: float,
    same_requests: bool,
    is_yes_or_no: bool,
) -> Hypothesis:
    """Build the null hypothesis that the means of two samples differ by at most `threshold`.

    Each sample maps seeds to values. The values can be paired by seed only if `same_requests` says
    that trials with equal seeds received identical client requests.
    """
    old = _without_nan(first)
    new = _without_nan(second)
    if not same_requests:
        change = independent_difference(list(old.values()), list(new.values()))
    elif len(old) == 1 and old.keys() == new.keys():
        change = difference(old, new)._replace(paired=True)
    else:
        change = difference(old, new)
    if is_yes_or_no and change.low is not None:
        change = _with_score_interval(change, old, new)
    return Hypothesis(first, second, change, threshold, is_yes_or_no)


def _with_score_interval(
    change: Difference, old: Mapping[int, float], new: Mapping[int, float]
) -> Difference:
    """Give a difference of two proportions Newcombe's interval, which combines their Wilson intervals.

    A t interval would have no width if all trials of each result had the same outcome.
    """
    margins = []
    for own, other in ((old, new), (new, old)):
        outcomes = [value for seed, value in own.items() if not change.paired or seed in other]
        low, high = wilson_interval(round(sum(outcomes)), len(outcomes))
        margins.append((mean_of(outcomes) - low, high - mean_of(outcomes)))
    (old_below, old_above), (new_below, new_above) = margins
    low = round_significant((change.mean or 0) - math.hypot(new_below, old_above))
    high = round_significant((change.mean or 0) + math.hypot(new_above, old_below))
    return change._replace(low=low, high=high, apart=low > 0 or high < 0)


def _judge_metric(
    tests: _MetricTests, pooled: Hypothesis | None, rejected: set[Hypothesis]
) -> Line:
    """Build the row that compares one metric between two sweeps at one grid point.

    The row has both means, the numbers of trials, and whether the difference is significant and a
    regression. `rejected` holds the null hypotheses that the significance tests have rejected,
    and `pooled` is the test of the point's whole configuration.
    """
    coordinates, measure, mean, censoring, configuration, direction, can_be_new = tests
    old = _without_nan(mean.first)
    new = _without_nan(mean.second)
    line = {
        **coordinates,
        "measure": measure,
        "first": _mean_over_compared_seeds(old, new, mean.change.paired),
        "second": _mean_over_compared_seeds(new, old, mean.change.paired),
        "difference": mean.change.mean,
        "low": mean.change.low,
        "high": mean.change.high,
        "trials": mean.change.trials,
        "paired": mean.change.paired,
        "told_apart": _test_verdict(mean, rejected),
        "worse": _is_worse(direction, mean.change.mean or 0),
    }
    for side, values, flags in zip(SIDES, (old, new), (censoring.first, censoring.second)):
        censored = sum(flags.values())
        line[f"{side}_total"] = len(flags)
        line[f"{side}_censored"] = censored
        line[f"{side}_omitted"] = len(flags) - censored - len(values)
    _account_for_left_out_trials(line, _test_verdict(censoring, rejected))
    line["new_anomaly"] = can_be_new and _has_new_anomaly(measure, mean)
    if line["new_anomaly"]:
        line.update(told_apart=True, worse=True)
    is_large = _is_large_change(measure, line["first"], line["second"], mean.threshold)
    shift = mean.change.mean or 0
    line["configuration"] = configuration
    line["worse_if"] = direction
    line["configuration_told_apart"] = bool(
        pooled
        and pooled in rejected
        and shift * (pooled.change.mean or 0) > 0
        and abs(shift) > mean.threshold
    )
    is_always_large = is_large and _is_always_large(measure, mean)
    if increase_in_left_out_fraction(line, "censored"):
        is_uniform = abs(censoring.change.mean or 0) == 1
    else:
        is_uniform = is_always_large and mean.change.trials == censoring.change.trials
    has_pairs = censoring.change.paired and censoring.change.trials >= LEAST_PAIRS
    line["in_every_pair"] = is_uniform and has_pairs
    line["undecided"] = not (is_significant(line) or line["in_every_pair"]) and (
        is_large or is_inconclusive_from_left_out_trials(line)
    )
    line["always_much_worse"] = is_always_large and bool(
        _is_worse(direction, shift) or not direction
    )
    return line


def _test_verdict(test: Hypothesis, rejected: set[Hypothesis]) -> bool | None:
    """Return whether a difference is significant, or None if there are too few trials for a test."""
    if test.change.low is not None:
        return test in rejected
    if test.change.paired and test.change.mean is not None:
        return abs(test.change.mean) > test.threshold
    return None


def _account_for_left_out_trials(line: Line, censoring_differs: bool | None) -> None:
    """Revise whether the comparison row `line` shows a regression, if some trials have no value.

    A mean omits such trials, although they are often the worst, as when replicas never converge
    (censored trials). The sweep with the larger fraction of censored trials counts as worse.
    `censoring_differs` says whether those fractions differ significantly.
    """
    if line["told_apart"] and rests_on_one_pair(line):
        line["told_apart"] = None
    if increase := increase_in_left_out_fraction(line, "censored"):
        # A censored trial is worse than any trial with a value, whatever the means say.
        means_agree = line["told_apart"] and line["worse"] is (increase > 0)
        line["told_apart"] = means_agree or censoring_differs or None
        line["worse"] = increase > 0
    shows_regression = line["told_apart"] and line["worse"] is not False
    if increase_in_left_out_fraction(line, "omitted") > 0 and not shows_regression:
        line["told_apart"] = None
        line["worse"] = line["worse"] or None


def _has_new_anomaly(measure: str, test: Hypothesis) -> bool:
    """Return whether a sweep has an anomaly, such as a lost write, that its baseline lacks.

    Only trials whose seed the baseline also ran count, and their mean must be further than
    `test.threshold` from a flawless result.
    """
    flawless = flawless_value(measure)
    if flawless is None:
        return False
    if any(value != flawless for value in _without_nan(test.first).values()):
        return False
    new = _without_nan(test.second)
    anomalies = [abs(new[seed] - flawless) for seed in new if seed in test.first]
    return sum(anomalies) > test.threshold * len(anomalies)


def _is_large_change(measure: str, old: float | None, new: float | None, threshold: float) -> bool:
    """Return whether a metric's change from `old` to `new` is large, significant or not.

    A change is large if it exceeds `threshold` and amounts to at least 10 percentage points for a
    fraction, or to a factor of 1.5 for any other metric.
    """
    if old is None or new is None:
        return False
    distance = round_significant(abs(new - old))
    if distance <= threshold:
        return False
    if is_fraction(measure):
        return distance >= LARGE_FRACTION_CHANGE
    return distance >= (LARGE_FACTOR - 1) * min(abs(old), abs(new))


def _is_always_large(measure: str, test: Hypothesis) -> bool:
    """Return whether a metric differs much from the baseline in every trial, in one direction.

    If the trials are paired, each is compared with the baseline's trial of the same seed, and
    otherwise with all the baseline's trials. `_is_large_change` defines a large difference.
    """
    old = _without_nan(test.first)
    new = _without_nan(test.second)
    if test.change.paired:
        pairs = [(old[seed], new[seed]) for seed in old.keys() & new.keys()]
    else:
        pairs = [(min(old.values()), max(new.values())), (max(old.values()), min(new.values()))]
    return all(
        (after - before) * (test.change.mean or 0) > 0
        and _is_large_change(measure, before, after, test.threshold)
        for before, after in pairs
    )


def is_fraction(measure: str) -> bool:
    """Return whether a metric's values are fractions, which are shown as percentages."""
    definition = definition_of(measure)
    is_named_so = (
        "share" in measure
        or measure.startswith(("p_fresh", "p_within"))
        or measure.endswith("_censored")
        or (definition is not None and definition.how == "share")
    )
    return is_named_so and not measure.endswith("_us")


def increase_in_left_out_fraction(line: Mapping[str, Any], kind: str) -> float:
    """Return how much the fraction of trials without a value grew from one sweep to the other.

    `line` compares one metric between the two sweeps. `kind` is "censored" for trials that ended
    before the measured event, or "omitted" for trials that lack a value for another reason.
    """
    first, second = (line.get(f"{side}_{kind}", 0) / line.get(f"{side}_total", 1) for side in SIDES)
    return float(second - first)


def rests_on_one_pair(line: Mapping[str, Any]) -> bool:
    """Return whether a comparison of two sweeps rests on a single seed, although more seeds ran.

    This happens if the trials of the other seeds have no value for the metric in `line`.
    """
    has_more = max(line.get(f"{side}_total", 1) for side in SIDES) > 1
    return has_more and bool(line.get("paired")) and line["low"] is None


def is_inconclusive_from_left_out_trials(line: Mapping[str, Any]) -> bool:
    """Return whether missing values leave it open if a metric differs between two sweeps.

    For example, equal mean convergence times prove nothing if one sweep has more trials that never
    converged. `line` is a row from `compare_rows`.
    """
    return line["told_apart"] is None and (
        bool(increase_in_left_out_fraction(line, "censored"))
        or increase_in_left_out_fraction(line, "omitted") > 0
        or rests_on_one_pair(line)
    )


def describe_left_out_trials(line: Mapping[str, Any], names: Sequence[str] = SIDES) -> str:
    """Say how many trials of two compared sweeps have no value for a metric, or return "" if none.

    An example is "second: 2 of 8 trials never converged". `line` is a row from `compare_rows`, and
    `names` are the names of the two sweeps.
    """
    notes = []
    for side, name in zip(SIDES, names):
        total, censored, omitted = (
            line.get(f"{side}_{n}", 0) for n in ("total", "censored", "omitted")
        )
        counts = MetricSummary(None, None, None, total - censored - omitted, censored, omitted)
        if note := counts.note(line["measure"]):
            notes.append(f"{name}: {note}")
    return "; ".join(notes)


def _mean_over_compared_seeds(
    values: Mapping[int, Any], others: Mapping[int, Any], paired: bool
) -> float | None:
    """Return the mean of `values`. In a paired comparison, only seeds in `others` count."""
    compared = [value for seed, value in values.items() if not paired or seed in others]
    return round_significant(mean_of(compared)) if compared else None


def point_coordinate_columns(first: Place, second: Place) -> Line:
    """Return the columns that identify a row in the comparison of two sweeps.

    They hold the configuration's label, the cluster size and the partition duration of the grid
    point `first`. If `second` has another label, both are shown, as in "etcd -> redis".
    """
    (label, nodes, duration) = first
    (second_label, _, _) = second
    return {
        "label": label if label == second_label else f"{label} -> {second_label}",
        "nodes": nodes,
        "duration": duration,
    }


def is_regression(measure: str, change: float) -> bool | None:
    """Return whether a change makes a metric worse, or None if the change is 0 or the metric has no
    preferred direction.
    """
    return _is_worse(worse_direction(measure), change)


def _is_worse(direction: Direction, change: float) -> bool | None:
    if not change or direction not in ("higher", "lower"):
        return None
    return (change > 0) == (direction == "higher")
