"""Render the table of a sweep's points and its notes for the report."""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from itertools import groupby

from capray.common.display_table import DisplayTable, TableCell, TableRow
from capray.common.theme import make_units_nonbreaking
from capray.plotting.sweep_summary.point_table import PointCell, PointColumn, PointTable
from capray.plotting.sweep_summary.summary import SweepSummary
from capray.sweep.notes.notebook_notes import render_replays


def render_point_table(summary: SweepSummary, figure: str = "") -> str:
    """Return the table as HTML, followed by the summary's findings, conditions and command.

    `figure` is the HTML above the table. The conditions in its caption are not repeated.
    """
    drawn = _render_table(summary.table, [list(map(_heading, summary.table.columns))])
    findings = "".join(f"<p>{escape(sentence)}</p>" for sentence in summary.findings)
    unstated = [it for it in summary.conditions if escape(make_units_nonbreaking(it)) not in figure]
    conditions = escape(" ".join([*unstated, summary.workload]))
    notes = f"{findings}<p class=hint>{conditions}</p>{render_replays(summary.replays)}"
    return f"<div id=points>{drawn}{notes}</div>"


def render_opening(summary: SweepSummary) -> str:
    """Return the lines and the tables that open a summary, apart from the report's heading."""
    parts = []
    blocks = (block for block in summary.opening if block != summary.heading)
    for is_text, run in groupby(blocks, lambda block: isinstance(block, str)):
        own = [escape(it.strip()) if isinstance(it, str) else _render_effects(it) for it in run]
        parts.append(f"<p class=lead>{'<br>'.join(own)}</p>" if is_text else "".join(own))
    return "".join(parts)


def _render_effects(table: PointTable) -> str:
    """Render what an axis changed, with the axis's title above the columns of its values."""
    span = {"colspan": str(len(table.results))}
    above: TableRow = [*[""] * len(table.axes), TableCell(table.results[0].above, attributes=span)]
    return _render_table(table, [above, [column.below for column in table.columns]])


def _render_table(table: PointTable, head: Sequence[TableRow]) -> str:
    columns = table.columns
    rows: list[TableRow] = []
    for name, indexes in table.sections():
        rows.append(
            [TableCell(name, tag="th", attributes={"class": "", "colspan": str(len(columns))})]
        )
        rows += [
            [_render_cell(column.cells[index], column.is_text) for column in columns]
            for index in indexes
        ]
    align = "".join("<" if column.is_text else ">" for column in columns)
    return DisplayTable(rows, head, align).html("points")


def _heading(column: PointColumn) -> str:
    """Join the two lines of a heading, which may divide a word."""
    return f"{column.above} {column.below}".replace("- ", "").strip()


def _render_cell(cell: PointCell, may_wrap: bool) -> TableCell:
    text = escape(f"{cell.text} {cell.scope}".strip())
    return TableCell(
        html=f"<strong>{text}</strong>" if cell.is_bad else text,
        attributes={
            "title": cell.spread and f"Range of the trials: {cell.spread}",
            "style": "white-space:normal" if may_wrap else "",
        },
    )
