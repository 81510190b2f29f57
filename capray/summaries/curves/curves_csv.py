"""Write the numbers of the curves figure as CSV."""

from collections.abc import Iterator, Sequence
from typing import Any

from capray.common.plain_data import Row
from capray.common.text_files import format_csv
from capray.summaries.curves.axes import (
    GROUP,
    name_own_configurations,
    own_line_label,
    point_of,
)
from capray.summaries.curves.panels import CurveLine, Curves, Panel
from capray.summaries.points.curve_dimensions import RESULT, result_name
from capray.summaries.points.curve_points import summarize_for_table
from capray.summaries.points.plot_series import Estimate

CSV_HEADER = (
    *("axis", "value", "fixed", "configuration", "label", "metric", *Estimate._fields),
    *("censored", "omitted", "median", "min", "max", "plotted", "line", "point", "nodes"),
    *("duration", "reading"),
)


def curves_as_csv(curves: Curves) -> str:
    """Return the figure's numbers as CSV, with one line for each point and metric.

    Values are in the metric's stored unit. The column `trials` counts the trials in the mean.
    `censored` counts those whose timed event never ended, and `omitted` those without a value for
    another reason. `plotted` says what the figure shows: `mean`, `median`, `never`, `trial` for a
    single trial, or `nothing`. `reading` says whether the mean is exact or a bound, or why there is
    none.
    """
    table: list[Sequence[object]] = [CSV_HEADER]
    metrics: dict[str, None] = {}
    for whole in (panel for row in curves.printed_panels for panel in row):
        for panel in {own.metric: own for own in (*whole.sides, whole)}.values():
            metrics[panel.metric.column] = None
            sides = [side for side in whole.drawn if side.metric == panel.metric]
            for line in curves.lines_on(panel.axis):
                if panel is whole or panel.has(line.label):
                    is_drawn = any(side.has(line.label) for side in sides)
                    table += _csv_lines(curves, panel, line, is_drawn)
    omitted: dict[tuple[str, str, int, str], list[Row]] = {}
    for row in curves.omitted:
        omitted.setdefault((result_name(row), *point_of(row)), []).append(row)
    for (result, *place), trials in omitted.items():
        label = own_line_label(trials[0])
        name = _csv_name(curves, label, trials[0]) or trials[0].get("name") or label
        for column in metrics:
            numbers = _csv_numbers(trials, column, None)
            kind = summarize_for_table(trials, column).reading.kind.value
            table.append(("", "", "", name, label, column, *numbers, result, *place, kind))
    return format_csv(table)


def _csv_lines(
    curves: Curves, panel: Panel, line: CurveLine, is_drawn: bool
) -> Iterator[Sequence[object]]:
    axis, column = panel.axis, panel.metric.column
    statistic = curves.statistic if is_drawn and not line.is_real else None
    entries = [
        (tick, "", trials, _csv_numbers(trials, column, statistic))
        for tick, trials in sorted(axis.trials[line.label].items())
    ]
    for group in (panel.singles, panel.real_points):
        for tick, estimate, [trial], *_ in group.get(line.label, ()):
            suffix = f", seed {trial['seed']}" if group is panel.singles else ", real"
            numbers = (*estimate, 0, 0, None, None, None, "trial" if is_drawn else "nothing")
            entries.append((tick, suffix, [trial], numbers))
    for tick, suffix, trials, numbers in entries:
        trial, kind = trials[0], summarize_for_table(trials, column).reading.kind.value
        label = (
            own_line_label(trial)
            if RESULT in trial or GROUP in trial
            else axis.configuration or line.label
        )
        name = _csv_name(curves, label, trial)
        place = axis.title, tick.text, "; ".join(axis.fixed), name + suffix
        yield *place, label, column, *numbers, line.name, *point_of(trial), kind


def _csv_name(curves: Curves, label: str, trial: Row) -> str:
    """Return the configuration name to write into the CSV for a trial.

    In a figure of several results, different configurations can share one heading. The CSV still
    gives each its own name.
    """
    is_shared = RESULT in trial or GROUP in trial
    return name_own_configurations([trial])[label] if is_shared else curves.name_of(label)


def _csv_numbers(trials: Sequence[Row], column: str, statistic: str | None) -> tuple[Any, ...]:
    """Return the CSV cells of one point, from the column `mean` to the column `plotted`.

    `statistic` is None if the figure does not draw the point.
    """
    summary = summarize_for_table(trials, column)
    counts = summary.censored, len(trials) - summary.censored - len(summary.values)
    if summary.mean is None:
        plotted = "never" if statistic and summary.censored else "nothing"
        return None, None, None, 0, *counts, None, None, None, plotted
    return *summary.mean, *counts, *summary.spread[:3], statistic or "nothing"
