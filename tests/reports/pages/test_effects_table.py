"""The report's table of a `--grid` axis has the terminal's headings."""

from capray.reports.pages.report_sections.point_table_html import render_opening
from capray.summaries.sweep_summary.point_table import PointColumn, PointTable
from capray.summaries.sweep_summary.summary import SweepSummary


def test_a_heading_of_two_lines_is_shown_whole():
    axes = [PointColumn("Points with", "this effect", [])]
    table = PointTable([], {}, axes, [PointColumn("tick_time", "2 s", [])])
    opening = render_opening(SweepSummary("", [table], table, [], [], "", []))
    assert ">Points with this effect</th>" in opening
