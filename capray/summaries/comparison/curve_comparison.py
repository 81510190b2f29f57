"""Choose the metrics and the configurations that the figure of `capray compare` shows."""

from collections.abc import Mapping, Sequence

from capray.common.theme import format_count, join_names
from capray.measures.findings import anomaly_kind_of
from capray.measures.readings import timed_metric_of
from capray.record.stored_records import is_real
from capray.summaries.comparison.change_size import is_decided
from capray.summaries.comparison.comparison_table import (
    ComparedPoint,
    ComparedValue,
    list_compared_values,
)
from capray.summaries.curves.axes import (
    arrange_trials,
    name_own_configurations,
    own_line_label,
    point_of,
)
from capray.summaries.curves.headings import title_for
from capray.summaries.curves.origin_notes import note_other_origin
from capray.summaries.curves.panels import (
    MOST_OVERLAID,
    Curves,
    Metric,
    build_curves,
    measured_metric,
    with_all_clients,
)
from capray.summaries.curves.several_results import PlottedResult, combine_results
from capray.summaries.points.curve_dimensions import result_name
from capray.summaries.points.default_point import default_size_and_duration
from capray.summaries.points.metric_titles import join_titles
from capray.sweep.comparison.verdicts import is_damage
from capray.sweep.storage.manifest import NO_MANIFEST
from capray.sweep.user_measures import is_user_measure_column

AXIS_LETTERS = 22  # The room for the labels below a narrow panel.


def build_comparison_curves(
    results: Sequence[PlottedResult],
    pairs: Sequence[Mapping[str, str]],
    measures: Sequence[str],
    points: Sequence[Sequence[ComparedPoint]] = (),
) -> Curves:
    """Compute the curves that compare several results, with a panel for each changed metric.

    Each later result is compared with the first, and has one entry in `pairs` and one in `points`.
    The entry in `pairs` matches the configuration labels of the two results. The entry in `points`
    has the grid points that both have.

    The figure has panels for each configuration and cluster size, with a line for each result. Two
    configurations count as the same if they have the same label, if `--pair` matches them, or if
    each is the only one of its result. Results that each have one size share their panels too.

    If every result shares points with the first, the figure omits the panels that would show only
    one result, and the unchanged configurations. A comparison of a simulation with real servers
    keeps its unchanged configurations.
    """
    values = [value for own in points for value in list_compared_values(own, measures, False)]
    are_comparable = bool(points) and all(points)
    notes: list[str] = []
    # The agreement of a simulation and real servers is a finding, so it is always drawn.
    if are_comparable and len({is_real(it.manifest) for it in results}) == 1:
        results, notes = _omit_unchanged(results, points, values)
    examples = [row for result in results for row in result.rows[:1]]
    further = [measured_metric(column, examples) for column in _list_changed_metrics(values)]

    def draw(excluded: Sequence[str] = (), x: str = "") -> Curves:
        rows = combine_results(results, pairs)
        named = dict.fromkeys(map(timed_metric_of, measures))
        metrics = with_all_clients([measured_metric(column, examples) for column in named], rows)
        return build_curves(
            rows,
            NO_MANIFEST,
            metrics,
            title_for(metrics if metrics or "availability" in rows[0] else further),
            overlay=bool(x) or None,
            x=x,
            further_metrics=further,
            excluded=excluded,
        )

    if are_comparable:
        results, omissions = _omit_lone_axes(results, pairs)
        notes += omissions
    curves = draw()
    lone = _find_lone_metrics(curves) if are_comparable and not measures else []
    x = "result" if _fits_side_by_side(curves) else ""
    if lone or x:
        curves = draw([metric.column for metric in lone], x)
    if lone:
        titles = join_titles([metric.title for metric in lone])
        notes.append(f"{titles}: only one result has values, so the figure omits these panels.")
    curves = curves._replace(caption=" ".join([*notes, curves.caption]))
    return note_other_origin(curves, [it.manifest for it in results])


def _fits_side_by_side(curves: Curves) -> bool:
    """Return whether the figure can list the names of the results along its horizontal axis.

    This requires that no parameter of the sweep varies, and that the names fit.
    """
    if not curves.panels or curves.varies or any(line.is_real for line in curves.series):
        return False
    letters = len(curves.series) * max(len(line.name) for line in curves.series)
    return letters <= AXIS_LETTERS and len(curves.lines) <= MOST_OVERLAID


def _list_changed_metrics(values: Sequence[ComparedValue]) -> list[str]:
    """Return the changed metrics that get a panel in the figure.

    The figure prefers the table's main metrics, custom metrics and metrics of damage such as lost
    writes. Other metrics are returned only if none of these changed. If several metrics measure the
    same anomaly, such as stale reads, only one of them is returned.
    """
    changed = [
        it
        for it in values
        if (it.verdict and it.line and is_decided(it.line)) or "undecided" in it.verdict
    ]
    notable = [
        value
        for value in changed
        if value.is_main or is_damage(value.metric) or is_user_measure_column(value.metric)
    ]
    by_subject: dict[object, str] = {}
    for value in sorted(notable or changed, key=lambda it: not it.is_main):
        metric = timed_metric_of(value.metric)
        by_subject.setdefault(anomaly_kind_of(metric) or metric, metric)
    return list(by_subject.values())


def _omit_unchanged(
    results: Sequence[PlottedResult],
    points: Sequence[Sequence[ComparedPoint]],
    values: Sequence[ComparedValue],
) -> tuple[Sequence[PlottedResult], list[str]]:
    """Return the results without their unchanged configurations, and a sentence that names these.

    A configuration is removed only if all its points were compared. Nothing is removed if no
    configuration changed.
    """
    changed = (value for value in values if value.verdict)
    kept = {own_line_label(trials[0]) for value in changed for trials in value.point.trials}
    if not any(value.line and is_decided(value.line) for value in values):
        return results, []
    for result, own in zip(results[1:], points):
        compared = {point_of(trials[0]) for point in own for trials in point.trials}
        rows = (*results[0].rows, *result.rows)
        kept.update(own_line_label(row) for row in rows if point_of(row) not in compared)
    names = [
        name
        for label, name in name_own_configurations(results[0].rows).items()
        if label not in kept
    ]
    remaining = [
        it._replace(rows=[row for row in it.rows if own_line_label(row) in kept]) for it in results
    ]
    if not names or not all(it.rows for it in remaining):
        return results, []
    return remaining, [f"The figure omits {join_names(names)}, which did not change significantly."]


def _omit_lone_axes(
    results: Sequence[PlottedResult], pairs: Sequence[Mapping[str, str]]
) -> tuple[Sequence[PlottedResult], list[str]]:
    """Drop the points whose panel would show only one result, and so would compare nothing.

    Return the remaining results, and a list with a sentence that counts the dropped points. The
    list is empty if nothing was dropped. Nothing is dropped if a result would lose all its points.
    """
    rows = combine_results(results, pairs)
    axes, _ = arrange_trials(rows, default_size_and_duration(NO_MANIFEST, rows))
    lone: set[object] = set()
    shared: set[object] = set()
    for axis in axes:
        own = {(result_name(row), point_of(row)) for row in axis.rows}
        (shared if len({name for name, _ in own}) > 1 else lone).update(own)
    lone -= shared
    remaining = [
        result._replace(rows=[row for row in result.rows if (name, point_of(row)) not in lone])
        for result, name in zip(results, dict.fromkeys(map(result_name, rows)))
    ]
    if not lone or not all(it.rows for it in remaining):
        return results, []
    count = format_count(len(lone), "point")
    return remaining, [f"The figure omits the panels that only one result fills ({count})."]


def _find_lone_metrics(curves: Curves) -> list[Metric]:
    """Return the metrics to drop from the figure, because none of their panels shows two results.

    If that would drop every metric of the figure, return an empty list instead.
    """
    columns = list(zip(*curves.panels))
    lone = [
        panels[0].metric
        for panels in columns
        if all(sum(map(panel.has, panel.axis.trials)) < 2 for panel in panels)
    ]
    return lone if len(lone) < len(columns) else []
