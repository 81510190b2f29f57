"""Render the summary table of a sweep's report, with one row for each configuration.

The table covers one cluster size and one partition duration. The main metrics are visible, and the
others are in a folded second table.
"""

from collections.abc import Sequence
from html import escape

from capray.common.display_table import DisplayTable, TableCell
from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.measures.definition import Anomaly
from capray.measures.findings import anomaly_kind_of
from capray.measures.wording import explain_bounds, mark_bound
from capray.reports.pages.html import link_to
from capray.reports.pages.report_sections.labels_and_captions import (
    MeasureColumn,
    definition_of,
    describe_column,
    select_measure_columns,
)
from capray.summaries.captions.mean_text import format_mean_count
from capray.summaries.headline.cells import (
    NOT_MEASURED,
    format_overwritten_count,
    format_stale_reads,
)
from capray.summaries.headline.sentences import describe_summarized_faults
from capray.summaries.headline.summary_by_database import (
    DatabaseSummary,
    PartitionSummary,
    list_linearizability_verdicts,
)
from capray.summaries.points.applicability import is_loss_measurable, stale_reads_apply
from capray.summaries.points.estimate_text import format_trial_coverage, show_value
from capray.summaries.points.plot_series import best_estimate, count_missing, read_point

SEEN = (  # the main metrics, which are shown if they were measured
    "availability_during",
    "timeout_fraction_during",
    "stale_read_fraction_during",
    "provably_stale_read_fraction_during",
    "lost_writes",
    "lost_write_time_us",
    "discarded_writes",
    "convergence_us",
)
OVERWRITTEN = describe_column("discarded_writes")
WHOLE = """<p>The table shows the results with {said}. Each value is a mean over seeds, with its 95%
confidence interval below it if the seeds differ. A dash means that there is no value. Requests that
neither succeeded nor timed out were rejected.{growth}</p>{seen}{others}"""
LINEARIZABLE = TableCell(html="<a href='#def-linearizable'>linearizable</a>")
OTHERS = "<details><summary>{count} more metrics</summary>{table}</details>"


def render_summary_table(rows: Sequence[Row], summary: PartitionSummary) -> str:
    """Return the summary table as HTML. `rows` are the trials that `summary` summarizes."""
    columns = [*select_measure_columns(rows), OVERWRITTEN]
    main_columns = [column for column in columns if column.column in SEEN]
    main_columns.sort(key=lambda column: SEEN.index(column.column))
    others = [column for column in columns if column not in main_columns]
    more = OTHERS.format(count=len(others), table=_table(rows, summary, others, truth=False))
    points = [[row for row in rows if row["label"] == it.label] for it in summary.configurations]
    readings = (read_point(point, it.column) for point in points for it in columns)
    return WHOLE.format(
        said=escape(describe_summarized_faults(summary)),
        growth="".join(f" {note}" for note in explain_bounds(readings)),
        seen=_table(rows, summary, main_columns, truth=True),
        others=more if others else "",
    )


def _table(
    rows: Sequence[Row], summary: PartitionSummary, columns: Sequence[MeasureColumn], truth: bool
) -> str:
    """Return an HTML table of `columns` by configuration.

    With `truth`, a further column says how many trials were linearizable.
    """
    head: list[str | TableCell] = ["configuration", *([LINEARIZABLE] if truth else [])]
    head += [TableCell(html=_heading(column)) for column in columns]
    lines = []
    for configuration in summary.configurations:
        trials = [row for row in rows if row["label"] == configuration.label]
        cells = [_truth(configuration, summary, trials)] if truth else []
        cells += [_cell(configuration, column, trials) for column in columns]
        exact = (
            f"<small>{escape(configuration.label)}</small>"
            if configuration.label != configuration.name
            else ""
        )
        name = TableCell(html=escape(configuration.name) + exact, attributes={"class": "w"})
        lines.append([name, *(TableCell(html=cell) for cell in cells)])
    return DisplayTable(lines, [head], align="<>").html("summary")


def _heading(column: MeasureColumn) -> str:
    """Return a column's title as HTML, linked to the metric's definition if there is one."""
    definition = definition_of(column.column)
    if definition is None:
        return escape(column.title)
    return f"<a href='#def-{definition.measure}'>{escape(column.title)}</a>"


def _truth(configuration: DatabaseSummary, summary: PartitionSummary, trials: Sequence[Row]) -> str:
    """Return an HTML link whose text says how many of the checked trials were linearizable.

    The text is, for example, `8 of 8 trials`, or `not checked` if no trial has a verdict. The link
    leads to these trials in the table of all trials.
    """
    verdicts = list_linearizability_verdicts(trials)
    valid, checked = verdicts.count("valid"), verdicts.count("valid") + verdicts.count("invalid")
    text = f"{valid:,} of {format_count(checked, 'trial')}" if checked else "not checked"
    if 0 < checked < len(trials):
        text += f", {len(trials) - checked} unknown"
    place = {"nodes": summary.nodes, "duration": trials[0]["duration"]}
    return link_to("trials", text, label=configuration.label, **place)


def _cell(configuration: DatabaseSummary, column: MeasureColumn, rows: Sequence[Row]) -> str:
    """Return the HTML of the cell for one configuration and metric, which is normally a mean.

    If a zero would mislead, the cell has the bar figure's text instead, such as `not measured`.
    """
    metric = definition_of(column.column)
    is_stale = anomaly_kind_of(column.column) is Anomaly.STALE_READS and column.how == "share"
    if is_stale and not stale_reads_apply(rows):
        return escape(format_stale_reads(configuration))
    if column == OVERWRITTEN and configuration.overwrites and not configuration.discarded_counts:
        return escape(format_overwritten_count(configuration))
    is_loss = metric and metric.kind is Anomaly.LOST_WRITES
    if is_loss and not any(map(is_loss_measurable, rows)):
        return NOT_MEASURED
    return _estimated(column, rows)


def _estimated(column: MeasureColumn, rows: Sequence[Row]) -> str:
    """Return the HTML of a cell with a mean, and with its confidence interval if seeds differ.

    If some trials have no value, the cell says how many the mean covers. If the measured time never
    ended in some trial, the cell has no mean, because the mean of the other trials would be too
    low.
    """
    estimate, missing = best_estimate(rows, column.column), count_missing(rows, column.column)
    if missing.censored:
        return escape(missing.note(column.column, separator="\n")).replace("\n", "<br>")
    if estimate is None:
        return "\N{EN DASH}"
    is_loss = column.column in ("lost_writes", OVERWRITTEN.column)
    mean = format_mean_count(estimate.mean) if is_loss else show_value(estimate.mean, column.how)
    mean = mark_bound(mean, read_point(rows, column.column).kind)
    below = []
    if estimate.low is not None and estimate.high is not None and estimate.low < estimate.high:
        below.append(
            f"[{show_value(estimate.low, column.how)}, {show_value(estimate.high, column.how)}]"
        )
    below += [f"in {format_trial_coverage(estimate, rows)}"] if missing.omitted else []
    return escape(mean) + "".join(f"<br><span class=ci>{escape(text)}</span>" for text in below)
