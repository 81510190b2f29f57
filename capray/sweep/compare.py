"""Statistical comparison of two result tables, point by point.

`compare_results` is the entry point, which `capray compare` also uses. A point is a combination of a label, a cluster size and a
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
- A mean leaves out the trials without a value, which are often the worst trials. If the results
  differ in how many trials never converged or never recovered, that difference decides which result
  is worse. If the second result lacks more values for another reason, it is never called equal or
  better, and `told_apart` is None unless the remaining trials already show a regression.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from capray.errors import UNITS_US, InputError, duration_us, invalid_value
from capray.measures.conditions import value_in_condition
from capray.measures.measure import find_column
from capray.plain_data import Row
from capray.real.stored_records import is_real
from capray.sweep.adaptive_seeds import standard_metric_names
from capray.sweep.comparable_spec import describe_spec_differences
from capray.sweep.results import Results, require_coordinate_columns, resolve_metric_column
from capray.sweep.stats import (
    Difference,
    MetricSummary,
    describe_censoring,
    difference,
    independent_difference,
    is_censored,
    summarize,
    uncensored_value,
    verdict_to_bool,
)
from capray.sweep.storage.rows import LazyRows, results_directory
from capray.sweep.user_measures import AXIS_PREFIX, NON_METRIC_COLUMNS, is_user_measure_column
from capray.vocabulary import metric_name

if TYPE_CHECKING:
    import polars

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
DURATION_TOLERANCE = 0.05
SIDES = ("first", "second")
Line = dict[str, Any]
Place = tuple[str, int, str]  # label, nodes, duration


class PointValues(NamedTuple):
    """The trials of one point.

    Attributes:
        duration_us: The mean partition duration.
        values: Each metric's non-null values by seed.
        censored: For each metric and every seed, whether the measured event never happened.
    """

    duration_us: float
    values: dict[str, dict[int, Any]]
    censored: Mapping[str, Mapping[int, bool]] = {}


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
    default, by_metric = 0.0, {}
    for text in texts:
        name, equals, value = text.rpartition("=")
        number = _parse_threshold(value, name)
        if number < 0 or (equals and not name):
            accepts = (
                "NUMBER or MEASURE=NUMBER, 0 or more; durations with a unit: convergence_us=500ms"
            )
            raise invalid_value("threshold", text, accepts)
        if equals:
            by_metric[name] = number
        else:
            default = number
    return Thresholds(default, by_metric)


def _parse_threshold(text: str, measure: str) -> float:
    is_duration = measure.endswith("_us") or find_column(measure, standard_metric_names()).endswith(
        "_us"
    )
    try:
        if is_duration and text.strip().endswith(tuple(UNITS_US)):
            return float(duration_us(text, "threshold"))
        number = float(text)
    except (InputError, ValueError):
        return -1.0
    return number if number < float("inf") else -1.0


def group_by_point(rows: Iterable[Row], measures: Sequence[str]) -> dict[Place, PointValues]:
    """Group result rows by point, in the order of their keys, and collect the values of
    `measures`.
    """
    durations_us: dict[Place, list[float]] = {}
    values: dict[Place, dict[str, dict[int, Any]]] = {}
    censored: dict[Place, dict[str, dict[int, bool]]] = {}
    for row in sorted(rows, key=lambda row: str(row["key"])):
        place = (str(row["label"]), int(row["nodes"]), str(row["duration"]))
        durations_us.setdefault(place, []).append(row.get("duration_us") or 0)
        known, censored_flags = values.setdefault(place, {}), censored.setdefault(place, {})
        for measure in measures:
            censored_flags.setdefault(measure, {})[row["seed"]] = is_censored(row, measure)
            if (value := _uncensored_metric_value(row, measure)) is not None:
                known.setdefault(measure, {})[row["seed"]] = value
    return {
        place: PointValues(sum(us) / len(us), values[place], censored[place])
        for place, us in durations_us.items()
    }


def _uncensored_metric_value(row: Row, measure: str) -> Any:
    """Return a trial's value of a metric, or None if the value is unknown or censored.

    A maximum over no anomalies, such as the age of stale reads if no read was stale, counts as 0.
    """
    value = uncensored_value(row, measure)
    if value is None and not is_censored(row, measure) and value_in_condition(row, measure) == 0:
        return 0
    return None if verdict_to_bool(value) is None else value


def match_points(
    a: Mapping[Place, PointValues], b: Mapping[Place, PointValues], pairs: Mapping[str, str]
) -> Iterator[tuple[Place, Place]]:
    """Yield the matching points of two tables as pairs.

    Raises InputError if `pairs` names a label that its table does not have.
    """
    first_names, second_names = ({label for label, _, _ in places} for places in (a, b))
    for first_label, other in pairs.items():
        if first_label not in first_names or other not in second_names:
            accepts = f"a label of the first results ({_format_labels(first_names)}) and one of the second ({_format_labels(second_names)})"
            raise invalid_value("pair", f"{first_label}={other}", accepts)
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


def find_unmatched_points(
    a: Iterable[Row], b: Iterable[Row], pairs: Mapping[str, str]
) -> list[Place]:
    """Return the points of the first table that have no match in the second table."""
    first, second = group_by_point(a, ()), group_by_point(b, ())
    common = {first_key for first_key, _ in match_points(first, second, pairs)}
    return [place for place in first if place not in common]


def find_metrics_missing_from_second_table(
    a: Iterable[Row], b: Iterable[Row], measures: Sequence[str], pairs: Mapping[str, str]
) -> list[tuple[Place, str]]:
    """Return each matched point and metric that has values only in the first table.

    This happens, for example, if no request succeeded and so no latency is known. The metrics in NULL_IS_BEST are left
    out, because they have no value if no read was stale.
    """
    first, second = group_by_point(a, measures), group_by_point(b, measures)
    return [
        (first_place, measure)
        for first_place, second_place in match_points(first, second, pairs)
        for measure in measures
        if measure in first[first_place].values
        and measure not in second[second_place].values
        and not measure.startswith(NULL_IS_BEST)
    ]


def _format_labels(labels: Iterable[str]) -> str:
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

    A metric is skipped at a point unless both tables have a value for it there, or one table has a
    value and the other has only censored trials.

    The keys are `label`, `nodes`, `duration`, `measure`, `first`, `second`, `difference`, `low`,
    `high`, `trials`, `paired`, `told_apart` and `worse`. The difference is second minus first.
    `worse` says whether the second table is worse, and is None if there is no difference or the
    metric has no preferred direction. For each table, `first_total` or `second_total` counts the
    trials, and the keys that end in `_censored` and `_omitted` count those that its mean leaves
    out, as in `MetricSummary`. The mean of a table without any value is None.

    `same_requests` says whether trials with the same seed received the same requests and can be
    paired. Raises InputError if the tables have no point in common.
    """
    limits = threshold if isinstance(threshold, Thresholds) else Thresholds(threshold)
    first, second = group_by_point(a, measures), group_by_point(b, measures)
    common = list(match_points(first, second, pairs or {}))
    if not common:
        labels = [_format_labels({label for label, _, _ in points}) for points in (first, second)]
        raise InputError(
            f"compare: no point (label, nodes, partition duration) is in both results: the first has {labels[0]}, the second {labels[1]}; "
            "use --pair FIRST=SECOND to match different labels"
        )
    out = []
    for (first_key, second_key), measure in product(common, measures):
        line = _compare_point(
            first[first_key], second[second_key], measure, limits.of(measure), same_requests
        )
        if line is not None:
            out.append(
                {**_point_coordinate_columns(first_key, second_key), "measure": measure, **line}
            )
    return out


def _compare_point(
    first: PointValues, second: PointValues, measure: str, limit: float, same_requests: bool
) -> Line | None:
    """Compare one metric at one point, or return None if there is nothing to compare."""
    old, new = (point.values.get(measure, {}) for point in (first, second))
    censored_flags = first.censored[measure], second.censored[measure]
    if not (old or new) or not all(
        known or any(n.values()) for known, n in zip((old, new), censored_flags)
    ):
        return None
    change = _paired_or_independent_difference(old, new, same_requests)
    line = {
        "first": _mean_over_compared_seeds(old, new, change.paired),
        "second": _mean_over_compared_seeds(new, old, change.paired),
    }
    line |= _difference_and_significance_columns(measure, change, limit)
    for side, known, flags in zip(SIDES, (old, new), censored_flags):
        total, censored = len(flags), sum(flags.values())
        line |= {f"{side}_total": total, f"{side}_censored": censored}
        line[f"{side}_omitted"] = total - censored - len(known)
    if more := _increase_in_left_out_fraction(line, "censored"):
        # A censored trial is worse than any trial with a value, whatever the means say.
        agrees = line["told_apart"] and line["worse"] is (more > 0)
        rate = _difference_and_significance_columns(
            "", _paired_or_independent_difference(*censored_flags, same_requests), 0
        )
        line |= {"told_apart": agrees or rate["told_apart"] or None, "worse": more > 0}
    if _increase_in_left_out_fraction(line, "omitted") > 0 and not (
        line["told_apart"] and line["worse"] is not False
    ):
        line |= {"told_apart": None, "worse": line["worse"] or None}
    return line


def _paired_or_independent_difference(
    old: Mapping[int, Any], new: Mapping[int, Any], same_requests: bool
) -> Difference:
    if not same_requests:
        return independent_difference(list(old.values()), list(new.values()))
    change = difference(old, new)
    return change._replace(paired=True) if len(old) == 1 and old.keys() == new.keys() else change


def _increase_in_left_out_fraction(line: Mapping[str, Any], kind: str) -> float:
    """Return how much larger the fraction of `censored` or `omitted` trials is in the second table
    than in the first.
    """
    first, second = (line.get(f"{side}_{kind}", 0) / line.get(f"{side}_total", 1) for side in SIDES)
    return float(second - first)


def is_inconclusive_from_left_out_trials(line: Mapping[str, Any]) -> bool:
    """Return whether trials without a value keep a compared metric from counting as unchanged."""
    return line["told_apart"] is None and (
        bool(_increase_in_left_out_fraction(line, "censored"))
        or _increase_in_left_out_fraction(line, "omitted") > 0
    )


def describe_left_out_trials(line: Mapping[str, Any], names: Sequence[str] = SIDES) -> str:
    """Say how many trials each mean of a compared metric leaves out, or return "" if none.

    `names` are the names of the two results.
    """
    notes = []
    for side, name in zip(SIDES, names):
        total, censored_flags, omitted = (
            line.get(f"{side}_{n}", 0) for n in ("total", "censored", "omitted")
        )
        counts = MetricSummary(
            None, None, None, total - censored_flags - omitted, censored_flags, omitted
        )
        if note := counts.note(line["measure"]):
            notes.append(f"{name}: {note}")
    return "; ".join(notes)


def _mean_over_compared_seeds(
    values: Mapping[int, Any], others: Mapping[int, Any], paired: bool
) -> float | None:
    """Return the mean of `values`. In a paired comparison, only seeds in `others` count."""
    return summarize([value for seed, value in values.items() if not paired or seed in others]).mean


def _point_coordinate_columns(first: Place, second: Place) -> Line:
    (label, nodes, duration), (second_label, _, _) = first, second
    return {
        "label": label if label == second_label else f"{label} -> {second_label}",
        "nodes": nodes,
        "duration": duration,
    }


def default_metrics_to_compare(a: Sequence[Row], b: Sequence[Row]) -> list[str]:
    """Choose the metrics to compare if the user names none.

    These are the `DEFAULT_MEASURES` and custom metrics that both tables have. If the tables share
    no default metric, as with some studies, all their common numeric metrics are compared.
    """
    first_names, second_names = (
        {
            name
            for row in rows
            for name, value in row.items()
            if isinstance(value, (int, float)) or name == "linearizable"
        }
        for rows in (a, b)
    )
    numbers = sorted((first_names & second_names) - NON_METRIC_COLUMNS)
    common = [name for name in numbers if not name.startswith(("wall_", AXIS_PREFIX))]
    usual = [name for name in DEFAULT_MEASURES if name in common]
    return [*usual, *filter(is_user_measure_column, common)] if usual else common


def _difference_and_significance_columns(measure: str, change: Difference, limit: float) -> Line:
    is_significant: bool | None = None
    if change.low is not None and change.high is not None:
        is_significant = change.low > limit or change.high < -limit
    elif change.paired and change.mean is not None:
        is_significant = abs(change.mean) > limit
    return {
        "difference": change.mean,
        "low": change.low,
        "high": change.high,
        "trials": change.trials,
        "paired": change.paired,
        "told_apart": is_significant,
        "worse": is_regression(measure, change.mean or 0),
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


# ---- whole results -------------------------------------------------------------------------------
@dataclass(frozen=True, repr=False)
class Comparison:
    """The outcome of `compare_results`.

    Attributes:
        values: One dictionary for each common point and metric, with the fields that
            `capray compare --json` prints. `difference` is the second mean minus the first,
            `told_apart` says whether it is significant, and `worse` whether it is a regression.
        spec_differences: A phrase for each parameter in which the specifications of the two results
            differ, such as the time after the heal. Any of them can explain a difference.
        caveats: The reasons why the comparison cannot rule out a regression, such as missing trials.
        is_paired: Whether trials with the same seed received the same requests.
        never_in_both: A phrase for each metric that has no mean at some points, because the event
            that it times never happened in any trial of either result.

    >>> compare_results("results/mine", "results/mine", ["availability"]).significant
    []
    """

    values: list[Line]
    spec_differences: list[str]
    caveats: list[str]
    is_paired: bool
    never_in_both: list[str]

    @property
    def significant(self) -> list[Line]:
        """The entries of `values` whose difference is statistically significant."""
        return [line for line in self.values if line["told_apart"]]

    @property
    def passed(self) -> bool:
        """Whether no metric got significantly worse and there is no caveat, as `--worse` tests."""
        return not self.caveats and not any(line["worse"] for line in self.significant)

    def frame(self) -> polars.DataFrame:
        """Return `values` as a Polars data frame."""
        import polars

        return polars.DataFrame(self.values, infer_schema_length=None)

    def __repr__(self) -> str:
        worse = sum(line["worse"] is True for line in self.significant)
        counts = (
            f"{len(self.significant)} of {len(self.values)} values differ, {worse} for the worse"
        )
        specs = ["the specifications differ in " + "; ".join(self.spec_differences[:3])]
        return f"<Comparison: {'; '.join([counts, *specs[: len(self.spec_differences)], *self.caveats])}>"


def compare_results(
    first: str | Path | Results | LazyRows | tuple[str, LazyRows],
    second: str | Path | Results | LazyRows | tuple[str, LazyRows],
    metrics: Sequence[str] = (),
    threshold: float | Mapping[str, float] | Thresholds = 0.0,
    pairs: Mapping[str, str] | None = None,
) -> Comparison:
    """Compare two results directories at every point that they share, as `capray compare` does.

    Args:
        first: The baseline, as a directory, a `Results` object or what `run_sweep` returns.
        second: The results to compare with the baseline.
        metrics: The metrics to compare. By default, the most common metrics are compared.
        threshold: The largest difference that is tolerated, either for all metrics or by metric.
            Durations are in microseconds.
        pairs: For each label that differs between the results, its label in the second results.

    Returns:
        A `Comparison` with the differences and their 95% confidence intervals. It also lists how
        the specifications of the two results differ.

    Raises:
        InputError: A directory has no results, a metric is unknown, or the results have no point or
            no metric in common.

    Example:
        >>> same = compare_results("results/mine", "results/mine", ["availability"])
        >>> same.passed, same.spec_differences
        (True, [])
    """
    results = [Results(results_directory(*side)) for side in zip((first, second), SIDES)]
    manifests = [side.manifest() for side in results]
    a, b = (require_coordinate_columns(side.ordered(), side.path) for side in results)
    if not isinstance(threshold, Thresholds):
        threshold = (
            Thresholds(0, threshold) if isinstance(threshold, Mapping) else Thresholds(threshold)
        )
    named, limits = resolve_metric_column_names(a, b, metrics, threshold)
    wanted = list(dict.fromkeys([*(named or default_metrics_to_compare(a, b)), *limits.own]))
    # Real servers are not deterministic, so two trials with the same seed do not form a pair.
    is_paired = not any(side["kind"] == "recorded" or is_real(side) for side in manifests)
    pairs = pairs or {}
    table = compare_rows(a, b, wanted, limits, pairs, is_paired)
    if not table:
        accepts = "a metric that both results have values for, at one point or more"
        raise invalid_value("measure", " ".join(wanted[:6]), accepts)
    missing = [("trials", place) for place in find_unmatched_points(a, b, pairs)]
    missing += [
        (what, place) for place, what in find_metrics_missing_from_second_table(a, b, wanted, pairs)
    ]
    caveats = _list_caveats(table, missing, bool(manifests[1].get("digest")))
    specs = describe_spec_differences(manifests[0], manifests[1], pairs)
    return Comparison(
        table, specs, caveats, is_paired, _list_metrics_never_in_both_tables(a, b, wanted, pairs)
    )


def resolve_metric_column_names(
    a: Sequence[Row], b: Sequence[Row], metrics: Sequence[str], limits: Thresholds
) -> tuple[list[str], Thresholds]:
    """Replace the metric names that a user typed with the names of the tables' columns."""
    if not metrics and not limits.own:
        return [], limits
    columns = {name for rows in (a, b) for row in rows for name in row}
    own = {resolve_metric_column(name, columns): limit for name, limit in limits.own.items()}
    names = [metrics] if isinstance(metrics, str) else metrics
    return [resolve_metric_column(name, columns) for name in names], limits._replace(own=own)


def _list_metrics_never_in_both_tables(
    a: Sequence[Row], b: Sequence[Row], measures: Sequence[str], pairs: Mapping[str, str]
) -> list[str]:
    first, second = group_by_point(a, measures), group_by_point(b, measures)
    common = [
        (first[first_key], second[second_key])
        for first_key, second_key in match_points(first, second, pairs)
    ]
    counts = {
        measure: sum(all(all(it.censored[measure].values()) for it in pair) for pair in common)
        for measure in measures
    }
    return [
        f"at {count} of {len(common)} points, all trials of both results "
        f"{describe_censoring(measure)}, so {metric_name(measure).removesuffix('_us')} is not compared there"
        for measure, count in counts.items()
        if count
    ]


def _list_caveats(table: list[Line], missing: list[tuple[str, Place]], complete: bool) -> list[str]:
    """List the reasons why the comparison cannot rule out a regression.

    `missing` pairs each thing that the second result is missing (trials or a metric) with its
    point.
    """
    reasons = []
    if not complete:
        reasons.append(
            "the second result is incomplete, because trials failed or it was interrupted"
        )
    if missing:
        what, (label, nodes, duration) = missing[0]
        more = f" and {len(missing) - 1} more" if len(missing) > 1 else ""
        reasons.append(
            f"the second result has no {what} for {label}, {nodes} nodes, {duration}{more}, "
            "although the first result has"
        )
    unknown = [line for line in table if line["told_apart"] is None]
    if fewer := [
        it
        for it in unknown
        if max(
            _increase_in_left_out_fraction(it, "censored"),
            _increase_in_left_out_fraction(it, "omitted"),
        )
        > 0
    ]:
        line = fewer[0]
        more = f", and likewise for {len(fewer) - 1} more" if len(fewer) > 1 else ""
        reasons.append(
            f"more trials of the second result lack {line['measure']} for {line['label']}, "
            f"{line['nodes']} nodes, {line['duration']} ({describe_left_out_trials(line)}){more}"
        )
    if len(unknown) == len(table) and not any(map(is_inconclusive_from_left_out_trials, table)):
        reasons.append("single trials with different seeds cannot be compared, so run more seeds")
    return reasons
