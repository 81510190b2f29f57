"""Render a figure's values as a folded table, for readers who cannot point at a marker."""

from collections.abc import Iterator

from capray.common.display_table import DisplayTable, TableCell, TableRow
from capray.common.theme import percent
from capray.plotting.curves.layout.plot_frame import describe_censored, format_point
from capray.plotting.curves.plotly_parts import name_trial
from capray.plotting.over_time.time_svg import LINE_NAMES, SOURCE_NAMES
from capray.replica import SECOND
from capray.summaries.curves.panels import Curves, Panel
from capray.summaries.over_time.time_curves import TIME_TITLE, TimeColumn, TimeCurves, TimeLine
from capray.summaries.points.estimate_text import format_trial_coverage

FOLDED = "<details class=values><summary>Table of the plotted values</summary>{}</details>"


def fold_curve_values(curves: Curves) -> str:
    """Return a table for each panel of the curves, with the points of each line."""
    tables = []
    for panel in (side for row in curves.printed_panels for it in row for side in it.drawn):
        axis = panel.axis
        rows: list[TableRow] = []
        for line in curves.lines_on(axis):
            if points := list(_list_points(panel, line.label)):
                rows += [[_spanning(line.name, 3)], *points]
        name = curves.name_of(axis.configuration) if axis.configuration else ""
        title = ", ".join(filter(None, (panel.metric.title, name, *axis.fixed)))
        head: list[TableRow] = [[_spanning(title, 3)], [axis.title, "Value [95% CI]", "Trials"]]
        tables.append(DisplayTable(rows, head).html() if rows else "")
    return FOLDED.format("".join(tables)) if any(tables) else ""


def _list_points(panel: Panel, label: str) -> Iterator[TableRow]:
    for point in panel.points.get(label, ()):
        trials = format_trial_coverage(point.estimate, point.trials) if point.trials else ""
        yield point.tick.text, format_point(point, panel.metric), trials
    for censored in panel.censored.get(label, ()):
        yield censored.tick.text, describe_censored(censored, panel.metric), ""
    for point in (*panel.singles.get(label, ()), *panel.real_points.get(label, ())):
        yield point.tick.text, format_point(point, panel.metric), name_trial(point.trials[0])


def fold_time_values(curves: TimeCurves) -> str:
    """Return a table for each configuration of the figure over time, with a row for each interval."""
    return FOLDED.format("".join(map(_render_column, curves.columns)))


def _render_column(column: TimeColumn) -> str:
    cells = [
        {
            (it.since_us, it.until_us): percent(it.fraction) + "+" * line.is_lower_bound
            for it in line.values
        }
        for line in column.lines
    ]
    rows = [
        [
            " to ".join(f"{us / SECOND:.10g}" for us in window),
            *(own.get(window, percent(None)) for own in cells),
        ]
        for window in sorted({window for own in cells for window in own})
    ]
    title = f"{TIME_TITLE}: {column.name}"
    names = ["Time (s)", *map(_name_line, column.lines)]
    return DisplayTable(rows, [[_spanning(title, len(names))], names], "<>").html()


def _name_line(line: TimeLine) -> str:
    name = LINE_NAMES[line.kind]
    if line.source != "simulated":
        name = SOURCE_NAMES[line.source].format(name.lower())
    return name if line.kind == "stale" else f"{name}, {line.side}"


def _spanning(text: str, columns: int) -> TableCell:
    return TableCell(text, tag="th", attributes={"class": "", "colspan": str(columns)})
