"""Render the table of a sweep's points and its notes for the report."""

from __future__ import annotations

from html import escape

from capray.common.display_table import DisplayTable, TableCell, TableRow
from capray.common.theme import make_units_nonbreaking
from capray.plotting.data.point_table import PointCell, PointColumn
from capray.plotting.data.sweep_summary import SweepSummary
from capray.sweep.notebook_notes import render_replays


def render_point_table(summary: SweepSummary, figure: str = "") -> str:
    """Return the table as HTML, followed by the summary's findings, conditions and command.

    `figure` is the HTML above the table. The conditions in its caption are not repeated.
    """
    table = summary.table
    columns = [*table.axes, *table.results]
    rows: list[TableRow] = []
    for name, indexes in table.sections():
        rows.append(
            [TableCell(name, tag="th", attributes={"class": "", "colspan": str(len(columns))})]
        )
        rows += [[_render_cell(column.cells[index]) for column in columns] for index in indexes]
    drawn = DisplayTable(rows, [list(map(_heading, columns))], align=">").html("points")
    findings = "".join(f"<p>{escape(sentence)}</p>" for sentence in summary.findings)
    unstated = [it for it in summary.conditions if escape(make_units_nonbreaking(it)) not in figure]
    conditions = escape(" ".join([*unstated, summary.workload]))
    notes = f"{findings}<p class=hint>{conditions}</p>{render_replays(summary.replays)}"
    return f"<div id=points>{drawn}{notes}</div>"


def _heading(column: PointColumn) -> str:
    """Join the two lines of a heading, which may divide a word."""
    return f"{column.above} {column.below}".replace("- ", "").strip()


def _render_cell(cell: PointCell) -> TableCell:
    text = escape(f"{cell.text} {cell.scope}".strip())
    return TableCell(
        html=f"<strong>{text}</strong>" if cell.is_bad else text,
        attributes={"title": cell.spread and f"Range of the trials: {cell.spread}"},
    )
